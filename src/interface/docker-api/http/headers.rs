//! Headers that every response carries.

use hyper::Request;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use swarmr_control::daemon::Control;
use swarmr_http_server::query::ApiVersion;
use swarmr_protocol::status::LocalNodeState;
use swarmr_spec::Role;

/// Identifies a request in all log lines that it causes, on every node.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-swarmr-request");
const MAX_REQUEST_ID_BYTES: usize = 128;

const API_VERSION: HeaderName = HeaderName::from_static("api-version");
const OS_TYPE: HeaderName = HeaderName::from_static("ostype");
const EXPERIMENTAL: HeaderName = HeaderName::from_static("docker-experimental");
const SWARM: HeaderName = HeaderName::from_static("swarm");

/// Returns the client's request ID if it is valid, or else a new one.
pub(crate) fn request_id<B>(request: &Request<B>, control: &dyn Control) -> HeaderValue {
    let given = request.headers().get(&REQUEST_ID).filter(|id| {
        !id.is_empty()
            && id.len() <= MAX_REQUEST_ID_BYTES
            && id.as_bytes().iter().all(u8::is_ascii_graphic)
    });
    given.cloned().unwrap_or_else(|| {
        HeaderValue::from_str(&format!("{:032x}", control.fresh_id()))
            .expect("hex digits are a header value")
    })
}

/// Adds the common headers. Responses from the engine get them too.
pub(crate) fn add_headers(headers: &mut HeaderMap, control: &dyn Control, id: HeaderValue) {
    headers.reserve(8);
    headers.insert(API_VERSION, HeaderValue::from_static(ApiVersion::OURS_TEXT));
    headers.insert(OS_TYPE, HeaderValue::from_static("linux"));
    headers.insert(EXPERIMENTAL, HeaderValue::from_static("false"));
    headers.insert(SWARM, HeaderValue::from_static(swarm_state(control)));
    headers.insert(
        header::SERVER,
        HeaderValue::from_static(concat!("swarmr/", env!("CARGO_PKG_VERSION"), " (linux)")),
    );
    headers.insert(REQUEST_ID, id);
}

fn swarm_state(control: &dyn Control) -> &'static str {
    let active = |role| match role {
        Role::Manager => "active/manager",
        Role::Worker => "active/worker",
    };
    if let Some((_, role)) = control.member() {
        return active(role);
    }
    match control.standing() {
        LocalNodeState::Inactive => "inactive",
        LocalNodeState::Pending => "pending",
        LocalNodeState::Locked => "locked",
        LocalNodeState::Twin { .. } => "error",
        LocalNodeState::Member { role, .. } => active(role),
    }
}
