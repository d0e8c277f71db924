//! Maps all errors to HTTP statuses and bodies.

use http_body_util::{BodyExt, Full};
use hyper::{Method, Response, StatusCode};
use serde_json::Value;
use swarmr_api_types::{ErrorBody, ErrorCode};
use swarmr_control::admission::AdmissionError;
use swarmr_control::backups::{BackupError, BackupErrorKind};
use swarmr_control::daemon::LifecycleError;
use swarmr_control::request::caller::Forbidden;
use swarmr_control::request::{RequestError, WriteError};
use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_spec::budget::{ERROR_MESSAGE_BYTES, shorten};
use swarmr_spec::validate::Problem;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::{FindError, Rejected};

use crate::Body;

/// Limits on the problems that one response lists, and on each of their texts.
const PROBLEMS_MAX: usize = 100;
const PROBLEM_TEXT_BYTES: usize = 2 << 10;

/// A response with a status of 400 or above.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub status: StatusCode,
    pub body: ErrorBody,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            body: ErrorBody {
                message: message.into(),
                ..ErrorBody::default()
            },
        }
    }

    fn coded(status: StatusCode, code: ErrorCode, message: impl Into<String>) -> Self {
        let mut error = Self::new(status, message);
        error.body.code = Some(code);
        error
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// Returns Docker's response to an unknown path.
    pub fn page_not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "page not found")
    }

    /// Like `page_not_found`, but lists the methods that the path supports.
    pub fn no_such_request(method: &Method, others: &[Method]) -> Self {
        let mut error = Self::page_not_found();
        if !others.is_empty() {
            let others: Vec<&str> = others.iter().map(Method::as_str).collect();
            let others = others.join(" and ");
            let more = format!(": this path does not support {method}, only {others}");
            error.body.message.push_str(&more);
        }
        error
    }

    /// Returns the error for a Docker feature that swarmr does not implement yet.
    pub fn not_built(what: &str) -> Self {
        Self::coded(
            StatusCode::NOT_IMPLEMENTED,
            ErrorCode::NotBuilt,
            format!("swarmr does not support this yet: {what}"),
        )
    }

    pub fn engine_unreachable(message: impl Into<String>) -> Self {
        Self::coded(
            StatusCode::SERVICE_UNAVAILABLE,
            ErrorCode::EngineUnreachable,
            message,
        )
    }

    /// Returns one error that lists all validation problems of a spec.
    pub fn invalid(kind: &'static str, problems: Vec<Problem>) -> Self {
        AdmissionError::Invalid { kind, problems }.into()
    }

    pub fn into_response(mut self) -> Response<Body> {
        shorten(&mut self.body.message, ERROR_MESSAGE_BYTES);
        self.body.problems.truncate(PROBLEMS_MAX);
        for problem in &mut self.body.problems {
            for text in [
                &mut problem.field,
                &mut problem.got,
                &mut problem.allowed,
                &mut problem.fix,
            ] {
                shorten(text, PROBLEM_TEXT_BYTES);
            }
        }
        let json = serde_json::to_vec(&self.body).unwrap_or_default();
        let mut response = Response::new(
            Full::from(json)
                .map_err(|never| match never {})
                .boxed_unsync(),
        );
        *response.status_mut() = self.status;
        response.headers_mut().insert(
            hyper::header::CONTENT_TYPE,
            hyper::header::HeaderValue::from_static("application/json"),
        );
        response
    }
}

impl From<Forbidden> for ApiError {
    fn from(error: Forbidden) -> Self {
        Self::coded(StatusCode::FORBIDDEN, ErrorCode::Denied, error.to_string())
    }
}

impl From<AdmissionError> for ApiError {
    fn from(error: AdmissionError) -> Self {
        let mut response = Self::bad_request(error.to_string());
        match error {
            AdmissionError::Invalid { problems, .. } => response.body.problems = problems,
            AdmissionError::Refused(_) => {}
            AdmissionError::Reference(error) => return error.into(),
        }
        response
    }
}

impl From<WriteError> for ApiError {
    fn from(error: WriteError) -> Self {
        let message = error.with_advice();
        match error {
            WriteError::Forbidden(error) => error.into(),
            WriteError::Inadmissible(error) => error.into(),
            WriteError::Rejected(error) => error.into(),
            WriteError::Failed { error, operation } => {
                let is_unknown = matches!(error, ProposeError::Unknown(_));
                let mut error = Self::from(error);
                if is_unknown {
                    error.body.message = message;
                    error.body.operation = Some(operation);
                }
                error
            }
        }
    }
}

impl From<FindError> for ApiError {
    fn from(error: FindError) -> Self {
        let status = match error {
            FindError::NotFound { .. } => StatusCode::NOT_FOUND,
            FindError::Ambiguous { .. } => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}

impl From<Unavailable> for ApiError {
    fn from(error: Unavailable) -> Self {
        let code = match error {
            Unavailable::Locked => ErrorCode::Locked,
            Unavailable::NotInCluster => ErrorCode::NotInCluster,
            Unavailable::NotManager => ErrorCode::NotManager,
            Unavailable::NoQuorum(_) => ErrorCode::NoQuorum,
        };
        Self::coded(StatusCode::SERVICE_UNAVAILABLE, code, error.to_string())
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Unavailable(unavailable) => unavailable.into(),
            ProposeError::Unknown(_) => Self::coded(
                StatusCode::INTERNAL_SERVER_ERROR,
                ErrorCode::OutcomeUnknown,
                error.to_string(),
            ),
            ProposeError::TooLarge(message) => Self::new(StatusCode::PAYLOAD_TOO_LARGE, message),
        }
    }
}

impl From<Rejected> for ApiError {
    fn from(rejected: Rejected) -> Self {
        let status = match &rejected {
            Rejected::NoCluster | Rejected::ClusterExists | Rejected::OldTerm { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Rejected::NotFound { .. } | Rejected::NoSuchRevision { .. } => StatusCode::NOT_FOUND,
            Rejected::Denied { .. } => StatusCode::FORBIDDEN,
            Rejected::NameTaken { .. }
            | Rejected::KeyInUse { .. }
            | Rejected::DoneBefore { .. }
            | Rejected::Stale { .. }
            | Rejected::ConditionFailed { .. }
            | Rejected::NotNow { .. }
            | Rejected::RunGoesOn { .. }
            | Rejected::IngressPresent { .. }
            | Rejected::LevelTooLow { .. }
            | Rejected::Volume { .. }
            | Rejected::RouteConflict { .. }
            | Rejected::DocumentChanged { .. }
            | Rejected::OwnedByDocument { .. }
            | Rejected::Budget { .. }
            | Rejected::Conflict { .. }
            | Rejected::QuotaExceeded(_)
            | Rejected::InUse {
                kind: Kind::Namespace,
                ..
            }
            | Rejected::ManagerTooOld { .. } => StatusCode::CONFLICT,
            Rejected::InUse {
                kind: Kind::Network,
                ..
            } => StatusCode::FORBIDDEN,
            Rejected::Unchangeable { .. } => StatusCode::NOT_IMPLEMENTED,
            Rejected::InUse { .. }
            | Rejected::FileInUse { .. }
            | Rejected::PortTaken { .. }
            | Rejected::PortsExhausted { .. }
            | Rejected::SubnetOverlaps { .. }
            | Rejected::Subnet6Overlaps { .. }
            | Rejected::PoolExhausted { .. }
            | Rejected::PoolOverlapsHosts { .. }
            | Rejected::AddressesExhausted { .. }
            | Rejected::LastManager { .. }
            | Rejected::StillManager { .. }
            | Rejected::NodeNotDown { .. }
            | Rejected::NodeNotFenced { .. }
            | Rejected::DependencyCircle { .. }
            | Rejected::NoPreviousSpec { .. }
            | Rejected::NotAJob { .. }
            | Rejected::Immutable { .. }
            | Rejected::TokenSpent { .. }
            | Rejected::Invalid { .. } => StatusCode::BAD_REQUEST,
        };
        let mut error = Self::new(status, rejected.to_string());
        error.body.code = match rejected {
            Rejected::Stale { .. }
            | Rejected::ConditionFailed { .. }
            | Rejected::DocumentChanged { .. } => Some(ErrorCode::Stale),
            Rejected::NoCluster => Some(ErrorCode::NotInCluster),
            Rejected::ClusterExists => Some(ErrorCode::AlreadyInCluster),
            Rejected::Denied { .. } => Some(ErrorCode::Denied),
            Rejected::InUse { .. }
            | Rejected::FileInUse { .. }
            | Rejected::NotNow { .. }
            | Rejected::KeyInUse { .. }
            | Rejected::DoneBefore { .. }
            | Rejected::RunGoesOn { .. }
            | Rejected::IngressPresent { .. }
            | Rejected::PortTaken { .. }
            | Rejected::SubnetOverlaps { .. }
            | Rejected::Subnet6Overlaps { .. }
            | Rejected::LastManager { .. }
            | Rejected::StillManager { .. }
            | Rejected::NodeNotDown { .. }
            | Rejected::NodeNotFenced { .. }
            | Rejected::LevelTooLow { .. }
            | Rejected::Volume { .. }
            | Rejected::RouteConflict { .. }
            | Rejected::Conflict { .. }
            | Rejected::QuotaExceeded(_)
            | Rejected::OwnedByDocument { .. }
            | Rejected::Budget { .. }
            | Rejected::ManagerTooOld { .. } => Some(ErrorCode::Conflict),
            _ => None,
        };
        error
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Invalid(message) => Self::bad_request(message),
            RequestError::NotFound(message) => Self::new(StatusCode::NOT_FOUND, message),
            RequestError::Conflict(message) => Self::new(StatusCode::CONFLICT, message),
            RequestError::NodeUnreachable(message) => Self::engine_unreachable(message),
            RequestError::Failed(message) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, message),
            RequestError::Backup { kind, message } => Self::of_backup(kind, message),
            RequestError::Unavailable(error) => error.into(),
            RequestError::Write(error) => error.into(),
            RequestError::FrontEnd { status, body } => Self {
                status,
                body: *body,
            },
        }
    }
}

impl From<ApiError> for RequestError {
    fn from(ApiError { status, body }: ApiError) -> Self {
        let body = Box::new(body);
        Self::FrontEnd { status, body }
    }
}

impl From<BackupError> for ApiError {
    fn from(error: BackupError) -> Self {
        Self::of_backup(error.kind(), error.to_string())
    }
}

impl ApiError {
    fn of_backup(kind: BackupErrorKind, message: String) -> Self {
        match kind {
            BackupErrorKind::Invalid => Self::bad_request(message),
            BackupErrorKind::NotFound => Self::new(StatusCode::NOT_FOUND, message),
            BackupErrorKind::Unavailable => Self::coded(
                StatusCode::SERVICE_UNAVAILABLE,
                ErrorCode::Unreachable,
                message,
            ),
            BackupErrorKind::Failed => Self::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        }
    }
}

impl From<LifecycleError> for ApiError {
    fn from(error: LifecycleError) -> Self {
        let (status, code) = match error {
            LifecycleError::AlreadyMember => (
                StatusCode::SERVICE_UNAVAILABLE,
                Some(ErrorCode::AlreadyInCluster),
            ),
            LifecycleError::NotMember => (
                StatusCode::SERVICE_UNAVAILABLE,
                Some(ErrorCode::NotInCluster),
            ),
            LifecycleError::NotLocked => (StatusCode::CONFLICT, None),
            LifecycleError::WrongKey => (StatusCode::UNAUTHORIZED, Some(ErrorCode::Denied)),
            LifecycleError::Invalid(_) => (StatusCode::BAD_REQUEST, None),
            LifecycleError::Denied(_) => (StatusCode::FORBIDDEN, Some(ErrorCode::Denied)),
            LifecycleError::Unreachable(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                Some(ErrorCode::Unreachable),
            ),
            LifecycleError::Unsafe(_) => (StatusCode::SERVICE_UNAVAILABLE, Some(ErrorCode::Unsafe)),
            LifecycleError::Failed(_) => (StatusCode::INTERNAL_SERVER_ERROR, None),
        };
        let mut api_error = Self::new(status, error.to_string());
        api_error.body.code = code;
        api_error
    }
}

/// Converts an engine's error response.
pub fn engine_message(status: StatusCode, value: &Value) -> ApiError {
    let message = value
        .get("message")
        .and_then(Value::as_str)
        .unwrap_or("the Docker engine gave no reason");
    ApiError::new(status, message)
}
