//! Label selectors, with the meaning and syntax that they have in Kubernetes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::parse::ParseError;
use crate::service::Labels;

/// Describes what [`is_label_text`] accepts.
pub(crate) const LABEL_CHARACTERS: &str =
    "at most 317 characters, without spaces and , ; = ! ( ) < >";

/// Conditions on labels, all of which must hold. An empty selector matches everything.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct LabelSelector {
    /// Labels that must have exactly these values.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub match_labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub match_expressions: Vec<Requirement>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// A condition on one label.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "LabelRequirement")]
pub struct Requirement {
    #[serde(deserialize_with = "nullable")]
    pub key: String,
    #[serde(deserialize_with = "nullable")]
    pub operator: Operator,
    /// At least one value for `In` and `NotIn`, and none otherwise.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub values: Vec<String>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LabelOperator")]
pub enum Operator {
    #[default]
    In,
    /// Also holds if the label is missing.
    NotIn,
    Exists,
    DoesNotExist,
}

impl LabelSelector {
    pub fn is_empty(&self) -> bool {
        self.match_labels.is_empty() && self.match_expressions.is_empty()
    }

    /// Returns whether the selector matches the labels whose values `get` returns.
    pub fn matches<'a>(&self, get: impl Fn(&str) -> Option<&'a str>) -> bool {
        let mut labels = self.match_labels.iter();
        labels.all(|(key, value)| get(key) == Some(value.as_str()))
            && self
                .match_expressions
                .iter()
                .all(|it| it.holds(get(&it.key)))
    }

    pub fn matches_labels(&self, labels: &Labels) -> bool {
        self.matches(|key| labels.get(key).map(String::as_str))
    }
}

impl Requirement {
    pub(crate) fn holds(&self, value: Option<&str>) -> bool {
        let is_listed = || value.is_some_and(|value| self.values.iter().any(|it| it == value));
        match self.operator {
            Operator::In => is_listed(),
            Operator::NotIn => !is_listed(),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
        }
    }

    /// Parses one term of a selector. Also returns whether it has the form `KEY=VALUE`.
    fn parse(term: &str) -> Option<(Self, bool)> {
        let (key, operator, values) = if let Some((head, list)) = term.split_once('(') {
            let (key, word) = head.trim_end().rsplit_once(char::is_whitespace)?;
            let operator = match word {
                "in" => Operator::In,
                "notin" => Operator::NotIn,
                _ => return None,
            };
            let list = list.strip_suffix(')').filter(|it| !it.trim().is_empty())?;
            (key, operator, list.split(',').collect())
        } else if let Some((key, value)) = term.split_once("!=") {
            (key, Operator::NotIn, vec![value])
        } else if let Some((key, value)) = term.split_once('=') {
            (
                key,
                Operator::In,
                vec![value.strip_prefix('=').unwrap_or(value)],
            )
        } else if let Some(key) = term.strip_prefix('!') {
            (key, Operator::DoesNotExist, Vec::new())
        } else {
            (term, Operator::Exists, Vec::new())
        };
        let requirement = Self {
            key: key.trim().to_owned(),
            operator,
            values: values.iter().map(|it| it.trim().to_owned()).collect(),
            ..Self::default()
        };
        let is_valid = !requirement.key.is_empty()
            && is_label_text(&requirement.key)
            && requirement.values.iter().all(|it| is_label_text(it));
        is_valid.then(|| (requirement, operator == Operator::In && !term.contains('(')))
    }
}

/// Returns whether `text` can be a key or value in the text form of a selector. The length is that of
/// the longest key in Kubernetes.
pub(crate) fn is_label_text(text: &str) -> bool {
    let is_reserved =
        |char: char| char.is_whitespace() || char.is_control() || ",;=!()<>".contains(char);
    text.len() <= 317 && !text.contains(is_reserved)
}

impl FromStr for LabelSelector {
    type Err = ParseError;

    /// Parses `a=b,c!=d,e in (f,g),h notin (i),j,!k`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut selector = Self::default();
        if text.trim().is_empty() {
            return Ok(selector);
        }
        let mut is_in_list = false;
        let terms = text.split(|char| {
            is_in_list = char == '(' || (is_in_list && char != ')');
            char == ',' && !is_in_list
        });
        for term in terms {
            let allowed = "terms such as app=web, tier!=db, zone in (a,b), zone notin (c), canary or \
                           !canary, separated by commas";
            let (mut requirement, is_equality) = Requirement::parse(term.trim())
                .ok_or_else(|| ParseError::new("selector", text, allowed))?;
            if is_equality && !selector.match_labels.contains_key(&requirement.key) {
                let value = requirement.values.pop().unwrap_or_default();
                selector.match_labels.insert(requirement.key, value);
            } else {
                selector.match_expressions.push(requirement);
            }
        }
        Ok(selector)
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match (self.operator, self.values.as_slice()) {
            (Operator::Exists, _) => f.write_str(key),
            (Operator::DoesNotExist, _) => write!(f, "!{key}"),
            (Operator::In, [value]) if value.is_empty() => write!(f, "{key}="),
            (Operator::In, values) => write!(f, "{key} in ({})", values.join(",")),
            (Operator::NotIn, [value]) => write!(f, "{key}!={value}"),
            (Operator::NotIn, values) => write!(f, "{key} notin ({})", values.join(",")),
        }
    }
}

impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels = self
            .match_labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        let expressions = self.match_expressions.iter().map(Requirement::to_string);
        f.write_str(&Vec::from_iter(labels.chain(expressions)).join(","))
    }
}
