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
pub(crate) fn add_headers(headers: &mut HeaderMap, node_state: &LocalNodeState, id: HeaderValue) {
    let swarm_state = match node_state {
        LocalNodeState::Inactive => "inactive",
        LocalNodeState::Pending => "pending",
        LocalNodeState::Locked => "locked",
        LocalNodeState::Twin { .. } => "error",
        LocalNodeState::Member { role, .. } => match role {
            Role::Manager => "active/manager",
            Role::Worker => "active/worker",
        },
    };
    headers.insert(
        "api-version",
        HeaderValue::from_static(ApiVersion::OURS_TEXT),
    );
    headers.insert("ostype", HeaderValue::from_static("linux"));
    headers.insert("docker-experimental", HeaderValue::from_static("false"));
    headers.insert("swarm", HeaderValue::from_static(swarm_state));
    headers.insert(
        header::SERVER,
        HeaderValue::from_static(concat!("swarmr/", env!("CARGO_PKG_VERSION"), " (linux)")),
    );
    headers.insert(REQUEST_ID, id);
}
