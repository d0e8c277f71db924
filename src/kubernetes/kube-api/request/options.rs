//! The options of lists, writes and deletions.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{FieldError, Kind, Resource, Status, prune};
use swarmr_kube_view::PageRange;

use super::{ContinueToken, Params};
use crate::error::invalid_option;
use crate::object::parse_version;

const MAX_MANAGER_BYTES: usize = 128;

/// The options of list, watch and deletecollection.
pub(crate) struct ListOptions {
    pub(crate) filter: Filter,
    pub(crate) version: Option<u64>,
    pub(crate) is_exact: bool,
    pub(crate) range: PageRange,
    pub(crate) wants_bookmarks: bool,
    pub(crate) wants_initial_events: Option<bool>,
}

impl ListOptions {
    /// `name` is the object that the path of a watch names, if any.
    pub(crate) fn parse(
        resource: &Resource,
        (verb, name): (&str, &str),
        params: &mut Params,
    ) -> Result<Self, Status> {
        let mut fields = params.text("fieldSelector");
        if !name.is_empty() {
            let separator = if fields.is_empty() { "" } else { "," };
            fields = format!("metadata.name={name}{separator}{fields}");
        }
        let filter = Filter::parse(resource, &params.text("labelSelector"), &fields)?;
        let version = parse_version(&params.text("resourceVersion"))?;
        let matching = params.text("resourceVersionMatch");
        let wants_initial_events = params.flag("sendInitialEvents")?;
        check_matching(verb == "watch", version, &matching, wants_initial_events)
            .map_err(|error| invalid_option("ListOptions", &error))?;
        let limit = params
            .number("limit")?
            .and_then(|it| usize::try_from(it).ok());
        let token = ContinueToken::parse(&params.text("continue"))?;
        if token.is_some() && (verb == "watch" || version.is_some_and(|it| it != 0)) {
            return Err(Status::bad_request(
                "specifying resource version is not allowed when using continue, and neither is a watch",
            ));
        }
        // Like Kubernetes' cache, this answers the first list of an informer whole.
        let limit = limit.filter(|it| *it > 0 && (version != Some(0) || token.is_some()));
        Ok(Self {
            filter,
            version: token.as_ref().map(|it| it.version).or(version),
            is_exact: token.is_some() || matching == "Exact",
            range: PageRange {
                after: token.map(|it| (it.namespace, it.name)).unwrap_or_default(),
                limit,
            },
            wants_bookmarks: params.flag("allowWatchBookmarks")? == Some(true),
            wants_initial_events,
        })
    }
}

fn check_matching(
    is_watch: bool,
    version: Option<u64>,
    matching: &str,
    initial_events: Option<bool>,
) -> Result<(), FieldError> {
    const FIELD: &str = "resourceVersionMatch";
    let why = match (is_watch, initial_events, matching, version) {
        (false, Some(_), ..) => {
            let why = "sendInitialEvents is forbidden for list";
            return Err(FieldError::forbidden("sendInitialEvents", why));
        }
        (_, None, "", _) | (true, Some(_), "NotOlderThan", _) => return Ok(()),
        (true, Some(_), ..) => {
            "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        }
        (true, None, ..) => {
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
        }
        (false, None, _, None) => {
            "resourceVersionMatch is forbidden unless resourceVersion is provided"
        }
        (false, None, "Exact", Some(0)) => {
            "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\""
        }
        (false, None, "Exact" | "NotOlderThan", _) => return Ok(()),
        (false, None, other, _) => {
            let supported = ["Exact", "NotOlderThan", ""];
            return Err(FieldError::unsupported(FIELD, &json!(other), &supported));
        }
    };
    Err(FieldError::forbidden(FIELD, why))
}

/// The reaction to unknown and duplicate fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FieldValidation {
    Ignore,
    Warn,
    Strict,
}

/// The options of create, update and patch.
#[derive(Debug)]
pub(crate) struct WriteOptions {
    pub(crate) is_dry_run: bool,
    pub(crate) manager: String,
    pub(crate) force: bool,
    validation: FieldValidation,
    /// The parameters `fieldManager` and `fieldValidation`, as they were sent.
    sent: [String; 2],
}

impl WriteOptions {
    pub(crate) fn parse(
        verb: &str,
        is_apply: bool,
        user_agent: &str,
        params: &mut Params,
    ) -> Result<Self, Status> {
        let kind = match verb {
            "create" => "CreateOptions",
            "update" => "UpdateOptions",
            _ => "PatchOptions",
        };
        let invalid = |error: FieldError| invalid_option(kind, &error);
        let validation = match params.text("fieldValidation").as_str() {
            "" | "Warn" => FieldValidation::Warn,
            "Ignore" => FieldValidation::Ignore,
            "Strict" => FieldValidation::Strict,
            other => {
                let supported = ["", "Ignore", "Strict", "Warn"];
                let error = FieldError::unsupported("fieldValidation", &json!(other), &supported);
                return Err(invalid(error));
            }
        };
        let force = match verb {
            "patch" => params.flag("force")?,
            _ => None,
        };
        if force.is_some() && !is_apply {
            let why = "may not be specified for non-apply patch";
            return Err(invalid(FieldError::forbidden("force", why)));
        }
        Ok(Self {
            is_dry_run: is_dry_run(&params.all("dryRun")).map_err(invalid)?,
            manager: manager(params.text("fieldManager"), is_apply, user_agent).map_err(invalid)?,
            force: force == Some(true),
            validation,
            sent: ["fieldManager", "fieldValidation"].map(|it| params.text(it)),
        })
    }

    /// Returns them as an object of this kind, for admission webhooks.
    pub(crate) fn to_json(&self, kind: &str) -> Value {
        let [manager, validation] = &self.sent;
        options_object(json!({
            "kind": kind,
            "dryRun": self.is_dry_run.then_some(["All"]),
            "fieldManager": manager,
            "fieldValidation": validation,
        }))
    }

    /// Removes unknown fields from an object, and returns the warnings about them and about the
    /// `duplicates` that decoding found.
    pub(crate) fn prune(
        &self,
        resource: &Resource,
        object: &mut Value,
        duplicates: &[String],
    ) -> Result<Vec<String>, Status> {
        let unknown = prune(resource, object)?;
        let unknown = unknown.iter().map(|it| format!("unknown field {it:?}"));
        let duplicates = duplicates
            .iter()
            .map(|it| format!("duplicate field {it:?}"));
        let problems: Vec<String> = unknown.chain(duplicates).collect();
        match self.validation {
            FieldValidation::Strict if !problems.is_empty() => {
                let kind = &resource.kind_name;
                let version = &resource.version;
                Err(Status::bad_request(format!(
                    "{kind} in version {version:?} cannot be handled as a {kind}: strict decoding error: {}",
                    problems.join(", ")
                )))
            }
            FieldValidation::Warn => Ok(problems),
            FieldValidation::Strict | FieldValidation::Ignore => Ok(Vec::new()),
        }
    }
}

fn options_object(mut options: Value) -> Value {
    k8s::Object::edit(&mut options)
        .api_version()
        .set("meta.k8s.io/v1");
    if let Value::Object(fields) = &mut options {
        fields.retain(|_, value| !value.is_null() && *value != "");
    }
    options
}

fn manager(name: String, is_apply: bool, user_agent: &str) -> Result<String, FieldError> {
    const FIELD: &str = "fieldManager";
    if name.len() > MAX_MANAGER_BYTES {
        return Err(FieldError::too_long(FIELD, MAX_MANAGER_BYTES));
    }
    if name.contains(char::is_control) {
        let why = "must have only printable characters";
        return Err(FieldError::invalid(FIELD, &json!(name), why));
    }
    match (name.is_empty(), is_apply) {
        (false, _) => Ok(name),
        (true, true) => Err(FieldError::required(FIELD, "is required for apply patch")),
        (true, false) => {
            let program = user_agent.chars().take_while(|it| *it != '/');
            let printable = program.filter(|it| it.is_ascii() && !it.is_control());
            let program: String = printable.take(MAX_MANAGER_BYTES).collect();
            Ok(Some(program)
                .filter(|it| !it.is_empty())
                .unwrap_or_else(|| "unknown".to_owned()))
        }
    }
}

fn is_dry_run(values: &[String]) -> Result<bool, FieldError> {
    if values.iter().all(|it| it == "All") {
        Ok(!values.is_empty())
    } else {
        Err(FieldError::unsupported("dryRun", &json!(values), &["All"]))
    }
}

/// What happens to an object's dependents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Propagation {
    Background,
    Foreground,
    Orphan,
}

#[derive(Debug, Default)]
pub(crate) struct DeleteOptions {
    pub(crate) is_dry_run: bool,
    pub(crate) propagation: Option<Propagation>,
    pub(crate) grace_period_s: Option<i64>,
    /// A precondition, if it is not empty.
    pub(crate) uid: String,
    pub(crate) version: Option<u64>,
    pub(crate) is_eviction: bool,
}

impl DeleteOptions {
    /// Returns them as admission webhooks see them.
    pub(crate) fn to_json(&self) -> Value {
        options_object(json!({
            "kind": "DeleteOptions",
            "dryRun": self.is_dry_run.then_some(["All"]),
            "gracePeriodSeconds": self.grace_period_s,
            "propagationPolicy": self.propagation.map(|it| format!("{it:?}")),
            "preconditions": (!self.uid.is_empty()).then(|| json!({"uid": self.uid})),
        }))
    }

    /// Reads the options from a body, which may be null, and from the parameters.
    pub(crate) fn parse(mut body: Value, params: &mut Params) -> Result<Self, Status> {
        const UNSAFE: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
        let invalid = |error: FieldError| invalid_option("DeleteOptions", &error);
        if !body.is_null()
            && let Some(field) = prune(Kind::DeleteOptions.resource(), &mut body)?.first()
        {
            return Err(invalid(FieldError::forbidden(field, "unknown field")));
        }
        let body = k8s::DeleteOptions::new(&body);
        if body.ignore_store_read_error_with_cluster_breaking_potential() == Some(true)
            || params.flag(UNSAFE)? == Some(true)
        {
            return Err(invalid(FieldError::forbidden(UNSAFE, "is not supported")));
        }
        let policy = params.text("propagationPolicy");
        let policy = body.propagation_policy().unwrap_or(&policy);
        let orphans = params.flag("orphanDependents")?;
        let propagation = match (policy, body.orphan_dependents().or(orphans)) {
            ("", None) => None,
            ("Background", None) | ("", Some(false)) => Some(Propagation::Background),
            ("Foreground", None) => Some(Propagation::Foreground),
            ("Orphan", None) | ("", Some(true)) => Some(Propagation::Orphan),
            (other, None) => {
                let supported = ["Foreground", "Background", "Orphan", "nil"];
                let error = FieldError::unsupported("propagationPolicy", &json!(other), &supported);
                return Err(invalid(error));
            }
            (other, Some(_)) => {
                let why = "orphanDependents and deletionPropagation cannot be both set";
                let error = FieldError::invalid("propagationPolicy", &json!(other), why);
                return Err(invalid(error));
            }
        };
        let dry_run = [body.dry_run().to_strings(), params.all("dryRun")].concat();
        let grace_period_s = params.number("gracePeriodSeconds")?;
        Ok(Self {
            is_dry_run: is_dry_run(&dry_run).map_err(invalid)?,
            propagation,
            grace_period_s: body.grace_period_seconds().or(grace_period_s),
            uid: body.preconditions().uid().unwrap_or_default().to_owned(),
            version: parse_version(body.preconditions().resource_version().unwrap_or_default())?,
            is_eviction: false,
        })
    }
}
