//! Label selectors in objects, and the label and field selectors of requests.

use serde_json::Value;
use swarmr_spec::selector::{LabelSelector, Operator, Requirement};
use swarmr_spec::service::Labels;

use crate::json::lookup;
use crate::k8s;
use crate::validation::names;
use crate::{Kind, Resource, Status};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSelector {
    #[error("{0:?} is not a valid label selector operator")]
    UnknownOperator(String),
    #[error("the operator {0} needs at least one value")]
    MissingValues(String),
    #[error("the operator {0} takes no values")]
    UnexpectedValues(String),
}

/// Reads `matchLabels` and `matchExpressions`. Null is read as the empty selector, which matches
/// everything, so a caller for which it matches nothing must check that first.
pub fn from_json(value: k8s::LabelSelector<'_>) -> Result<LabelSelector, InvalidSelector> {
    let mut selector = LabelSelector {
        match_labels: value.match_labels().to_labels(),
        ..LabelSelector::default()
    };
    for expression in value.match_expressions() {
        let name = expression.operator();
        let values = expression.values().to_strings();
        let operator = match name {
            "In" => Operator::In,
            "NotIn" => Operator::NotIn,
            "Exists" => Operator::Exists,
            "DoesNotExist" => Operator::DoesNotExist,
            _ => return Err(InvalidSelector::UnknownOperator(name.to_owned())),
        };
        match (operator, values.is_empty()) {
            (Operator::In | Operator::NotIn, true) => {
                return Err(InvalidSelector::MissingValues(name.to_owned()));
            }
            (Operator::Exists | Operator::DoesNotExist, false) => {
                return Err(InvalidSelector::UnexpectedValues(name.to_owned()));
            }
            _ => {}
        }
        selector.match_expressions.push(Requirement {
            key: expression.key().to_owned(),
            operator,
            values,
            ..Requirement::default()
        });
    }
    Ok(selector)
}

/// Formats a selector as Kubernetes does, with sorted keys and values.
pub fn to_text(selector: &LabelSelector) -> String {
    let labels = selector.match_labels.iter();
    let mut terms = Vec::from_iter(labels.map(|(key, value)| (key, format!("{key}={value}"))));
    for requirement in &selector.match_expressions {
        let key = &requirement.key;
        let mut values = requirement.values.clone();
        values.sort();
        let term = match requirement.operator {
            Operator::In => format!("{key} in ({})", values.join(",")),
            Operator::NotIn => format!("{key} notin ({})", values.join(",")),
            Operator::Exists => key.clone(),
            Operator::DoesNotExist => format!("!{key}"),
        };
        terms.push((key, term));
    }
    terms.sort_by_key(|(key, _)| *key);
    Vec::from_iter(terms.into_iter().map(|(_, term)| term)).join(",")
}

/// The `labelSelector` and `fieldSelector` of a request. It matches objects in their stored version.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    labels: LabelSelector,
    bounds: Vec<Bound>,
    fields: Vec<FieldTerm>,
}

/// `KEY<NUMBER` or `KEY>NUMBER`, which only the selector of a request can have.
#[derive(Debug, Clone)]
struct Bound {
    key: String,
    side: std::cmp::Ordering,
    limit: i64,
}

impl Bound {
    fn parse(term: &str) -> Option<Self> {
        let (key, limit) = term.split_once(['<', '>'])?;
        let key = key.trim();
        let limit = limit.trim();
        let is_valid =
            names::qualified_name(key).is_empty() && names::label_value(limit).is_empty();
        Some(Self {
            key: key.to_owned(),
            side: term.contains('>').cmp(&term.contains('<')),
            limit: limit.parse().ok().filter(|_| is_valid)?,
        })
    }

    fn holds(&self, value: Option<&str>) -> bool {
        let number = value.and_then(|it| it.parse::<i64>().ok());
        number.is_some_and(|it| it.cmp(&self.limit) == self.side)
    }
}

#[derive(Debug, Clone)]
struct FieldTerm {
    path: String,
    value: String,
    is_equal: bool,
    /// The text that an absent field is compared as.
    absent: &'static str,
}

impl Filter {
    pub fn parse(resource: &Resource, labels: &str, fields: &str) -> Result<Self, Status> {
        let invalid = |why| Status::bad_request(format!("unable to parse requirement: {why}"));
        let bounds = labels.split(',').filter_map(Bound::parse).collect();
        let others = labels.split(',').filter(|it| Bound::parse(it).is_none());
        let labels = Vec::from_iter(others).join(",");
        let labels: LabelSelector = labels.parse().map_err(|it| invalid(format!("{it}")))?;
        let equalities = labels.match_labels.iter();
        let expressions = labels.match_expressions.iter();
        for (key, values) in equalities
            .map(|(key, value)| (key, std::slice::from_ref(value)))
            .chain(expressions.map(|it| (&it.key, it.values.as_slice())))
        {
            if let Some(why) = names::qualified_name(key).first() {
                return Err(invalid(format!("invalid label key {key:?}: {why}")));
            }
            for value in values {
                if let Some(why) = names::label_value(value).first() {
                    return Err(invalid(format!("invalid label value {value:?}: {why}")));
                }
            }
        }
        let fields = split_terms(fields)
            .map(|term| FieldTerm::parse(resource, term, fields))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            labels,
            bounds,
            fields,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.bounds.is_empty() && self.fields.is_empty()
    }

    pub fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Returns the filter without the fields that differ between API versions.
    #[must_use]
    pub fn of_metadata(&self) -> Self {
        let mut filter = self.clone();
        filter.fields.retain(|it| it.path.starts_with("metadata."));
        filter
    }

    /// Returns the name that an object must have.
    pub fn name(&self) -> Option<&str> {
        self.field("metadata.name")
    }

    /// Returns the value that a field must have.
    pub fn field(&self, path: &str) -> Option<&str> {
        let term = self.fields.iter().find(|it| it.is_equal && it.path == path);
        term.map(|it| it.value.as_str())
    }

    pub fn matches_labels(&self, labels: &Labels) -> bool {
        self.accepts_labels(|key| labels.get(key).map(String::as_str))
    }

    fn accepts_labels<'a>(&self, get: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.labels.matches(&get) && self.bounds.iter().all(|it| it.holds(get(&it.key)))
    }

    pub fn matches(&self, object: &Value) -> bool {
        let labels = k8s::metadata(object).labels();
        self.accepts_labels(|key| labels.find(key))
            && self.fields.iter().all(|term| term.matches(object))
    }
}

/// Splits at the commas that no backslash escapes.
fn split_terms(fields: &str) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    let terms = fields.split(move |char| {
        let is_separator = char == ',' && !is_escaped;
        is_escaped = char == '\\' && !is_escaped;
        is_separator
    });
    terms.filter(|term| !term.is_empty())
}

fn unescape(value: &str) -> Option<String> {
    let mut chars = value.chars();
    let mut plain = String::new();
    while let Some(char) = chars.next() {
        plain.push(match char {
            '\\' => chars.next().filter(|it| "\\,=".contains(*it))?,
            '=' => return None,
            _ => char,
        });
    }
    Some(plain)
}

impl FieldTerm {
    fn parse(resource: &Resource, term: &str, whole: &str) -> Result<Self, Status> {
        let malformed = || {
            Status::bad_request(format!(
                "invalid selector: '{whole}'; can't understand '{term}'"
            ))
        };
        let (label, value) = term.split_once('=').ok_or_else(malformed)?;
        let (label, value, is_equal) = match label.strip_suffix('!') {
            Some(label) => (label, value, false),
            None => (label, value.strip_prefix('=').unwrap_or(value), true),
        };
        let path = field_path(resource, label)
            .ok_or_else(|| Status::bad_request(format!("field label not supported: {label}")))?;
        let absent = match (resource.kind, path.as_str()) {
            (Kind::Custom, _) => "",
            (_, "spec.hostNetwork" | "spec.unschedulable") => "false",
            (_, "status.replicas" | "status.succeeded") => "0",
            _ => "",
        };
        Ok(Self {
            path,
            value: unescape(value).ok_or_else(malformed)?,
            is_equal,
            absent,
        })
    }

    fn matches(&self, object: &Value) -> bool {
        let is_equal = match lookup(object, &self.path) {
            Value::String(text) => *text == self.value,
            Value::Bool(flag) => self.value.parse() == Ok(*flag),
            Value::Number(number) => self.value.parse().ok() == number.as_i64(),
            _ => self.value == self.absent,
        };
        is_equal == self.is_equal
    }
}

/// Returns the path in the stored object that a field label selects by.
fn field_path(resource: &Resource, label: &str) -> Option<String> {
    let is_listed = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    let labels = match (resource.kind, label) {
        (_, "metadata.name" | "metadata.namespace") => label,
        (Kind::Job, "status.successful") => return Some("status.succeeded".into()),
        (Kind::Event, "source") => return Some("source.component".into()),
        (Kind::Event, "reportingController") => return Some("reportingComponent".into()),
        (Kind::Event, "reason" | "type" | "reportingComponent") => label,
        (Kind::Event, _) => {
            let (object, name) = label.split_once('.')?;
            let names = "kind namespace name uid apiVersion resourceVersion fieldPath";
            return (is_listed("involvedObject regarding", object) && is_listed(names, name))
                .then(|| format!("involvedObject.{name}"));
        }
        (Kind::Pod, _) => {
            "spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName \
             spec.hostNetwork status.phase status.podIP status.nominatedNodeName"
        }
        (Kind::Service, _) => "spec.clusterIP spec.type",
        (Kind::Secret, _) => "type",
        (Kind::Namespace, _) => "status.phase",
        (Kind::Node, _) => "spec.unschedulable",
        (Kind::ReplicaSet | Kind::ReplicationController, _) => "status.replicas",
        _ => {
            let mut selectable = resource.custom.as_ref()?.selectable_fields.iter();
            return selectable.find(|it| *it == label).cloned();
        }
    };
    is_listed(labels, label).then(|| label.to_owned())
}
