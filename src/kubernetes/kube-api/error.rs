//! The `Status` of errors that arise in the server, and of failed writes.

use hyper::StatusCode;
use serde_json::json;
use swarmr_control::request::WriteError;
use swarmr_http_server::ApiError;
use swarmr_kube_model::quota::Demand;
use swarmr_kube_model::{FieldError, Resource, Status};
use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_state::Rejected;
use swarmr_state::objects::rejected::Kind;

use crate::object::set;

pub(crate) fn unauthorized(why: &str) -> Status {
    Status::new(401, "Unauthorized", format!("Unauthorized: {why}"))
}

pub(crate) fn forbidden(message: String) -> Status {
    Status::new(403, "Forbidden", message)
}

pub(crate) fn unknown_path() -> Status {
    let message = "the server could not find the requested resource";
    with_empty_details(Status::new(404, "NotFound", message))
}

pub(crate) fn method_not_allowed() -> Status {
    let message = "the server does not allow this method on the requested resource";
    with_empty_details(Status::new(405, "MethodNotAllowed", message))
}

/// Go clients read the details of these errors without checking that there are any.
pub(crate) fn with_empty_details(status: Status) -> Status {
    Status {
        details: json!({}),
        ..status
    }
}

pub(crate) fn expired(version: u64) -> Status {
    let message = format!("too old resource version: {version}; list the objects again");
    Status::new(410, "Expired", message)
}

pub(crate) fn too_many_requests(message: String, retry_after_s: u64) -> Status {
    let mut status = Status::new(429, "TooManyRequests", message);
    status.details = json!({"retryAfterSeconds": retry_after_s});
    status
}

pub(crate) fn budget_exhausted(why: &str) -> Status {
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let mut status = Status::new(429, "TooManyRequests", message);
    status.details = json!({"causes": [{"reason": "DisruptionBudget", "message": why}]});
    status
}

pub(crate) fn internal(message: String) -> Status {
    let mut status = Status::new(500, "InternalError", message);
    status.details = json!({"causes": [{"message": status.message}]});
    status
}

pub(crate) fn service_unavailable(message: String) -> Status {
    Status::new(503, "ServiceUnavailable", message)
}

pub(crate) fn unavailable(error: Unavailable) -> Status {
    service_unavailable(error.to_string())
}

pub(crate) fn timeout(why: &str) -> Status {
    with_empty_details(Status::new(504, "Timeout", format!("Timeout: {why}")))
}

/// Clients recognize this error by its cause, and then list without a version.
pub(crate) fn future_version(version: u64, current: u64) -> Status {
    let mut status = timeout(&format!(
        "Too large resource version: {version}, current: {current}"
    ));
    status.details = json!({
        "causes": [{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}],
        "retryAfterSeconds": 1,
    });
    status
}

/// Returns the error for a request's options. `kind` is their type, such as `ListOptions`.
pub(crate) fn invalid_option(kind: &str, error: &FieldError) -> Status {
    let message = format!("{kind}.meta.k8s.io \"\" is invalid: {error}");
    let mut status = Status::new(422, "Invalid", message);
    let causes = [json!({"reason": error.reason, "message": error.message, "field": error.path})];
    status.details = json!({"group": "meta.k8s.io", "kind": kind, "causes": causes});
    status
}

/// Converts an error of the shared listener.
pub(crate) fn from_listener_error(error: ApiError) -> Status {
    let message = error.body.message;
    match error.status {
        StatusCode::PAYLOAD_TOO_LARGE => Status::new(413, "RequestEntityTooLarge", message),
        StatusCode::REQUEST_TIMEOUT => Status::new(408, "Timeout", message),
        StatusCode::SERVICE_UNAVAILABLE => too_many_requests(message, 1),
        _ => Status::bad_request(message),
    }
}

pub(crate) fn from_write_error(resource: &Resource, name: &str, error: WriteError) -> Status {
    let why = error.to_string();
    match error {
        WriteError::Forbidden(_) | WriteError::Rejected(Rejected::Denied { .. }) => {
            Status::forbidden(resource, name, why)
        }
        WriteError::Rejected(Rejected::QuotaExceeded(wait)) => {
            let demand = Demand {
                resource: wait.resource,
                requested: wait.needed,
                used: wait.used,
            };
            Status::forbidden(resource, name, demand.exceeded(&wait.namespace, wait.limit))
        }
        WriteError::Rejected(Rejected::NotFound {
            kind: Kind::Namespace,
            name,
        }) => Status::not_found(swarmr_kube_model::Kind::Namespace.resource(), &name),
        WriteError::Rejected(Rejected::Budget { .. }) => budget_exhausted(&why),
        WriteError::Rejected(rejected) if is_lost_race(&rejected) => {
            Status::conflict(resource, name, why)
        }
        WriteError::Rejected(Rejected::NoCluster | Rejected::LevelTooLow { .. }) => {
            service_unavailable(why)
        }
        // Not 409, which clients answer by reading the object and sending the same change again.
        WriteError::Inadmissible(_) | WriteError::Rejected(_) => {
            let message = format!("{} {name:?} is invalid: {why}", resource.kind_name);
            let mut status = Status::new(422, "Invalid", message);
            status = status.with_details(resource, &resource.kind_name, name);
            // kubectl prints only the causes of an invalid object that has details.
            let cause = json!({"reason": "FieldValueInvalid", "message": why, "field": "spec"});
            set(&mut status.details, &["causes"], json!([cause]));
            status
        }
        WriteError::Failed { error, .. } => match error {
            ProposeError::Unavailable(_) => service_unavailable(why),
            ProposeError::Unknown(_) => timeout(&why),
            ProposeError::TooLarge(_) => Status::new(413, "RequestEntityTooLarge", why),
        },
    }
}

/// Returns whether a write was rejected only because another one came first.
pub(crate) const fn is_lost_race(rejected: &Rejected) -> bool {
    matches!(
        rejected,
        Rejected::DocumentChanged { .. }
            | Rejected::Stale { .. }
            | Rejected::ConditionFailed { .. }
    )
}
