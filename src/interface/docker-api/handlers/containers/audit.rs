//! Records shells, commands, copies and forwarded ports in the audit log.
//!
//! Every interface reaches containers through these requests. A record names the container, and the
//! program, path or port. It has no arguments, variables or data, which may be confidential.

use hyper::{Method, Request, StatusCode};
use serde_json::Value;
use swarmr_api_types::task;
use swarmr_api_types::uri::segments;
use swarmr_control::request::access::AccessKind;
use swarmr_control::status;
use swarmr_engine_client::Engine;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::upload::Upload;
use swarmr_spec::NodeId;

use super::guard::AuthorizedRequest;
use super::location;
use crate::HandlerResult;
use crate::context::Api;
use crate::engine::connect::connect as connect_locally;

/// A parameter of the engine's own endpoint, which is passed on as it is.
const ARCHIVE_PATH: &str = "path";

/// Sends a request to the engine of `node`, and records it if it enters a container.
pub(super) async fn send(
    api: &Api,
    engine: &Engine,
    node: Option<NodeId>,
    mut request: AuthorizedRequest,
    version: ApiVersion,
) -> HandlerResult {
    let Some(mut access) = Access::of(&request) else {
        return Ok(request.send(engine, version).await?);
    };
    if access.kind == AccessKind::Exec {
        let buffered = request.into_buffered(version).await?;
        access.detail = program(&buffered.body);
        request = AuthorizedRequest::Read(buffered);
    }
    let record = PendingRecord::new(api, node, &access);
    record.finish(request.send(engine, version).await.map_err(Into::into))
}

/// Connects to a port of a local container, and records that.
pub(super) async fn connect(api: &Api, container: &str, request: Request<Upload>) -> HandlerResult {
    let access = Access::new(AccessKind::PortForward, container, request.uri().query());
    let record = PendingRecord::new(api, api.here(), &access);
    record.finish(connect_locally(&api.engine, container, request).await)
}

#[derive(Debug, PartialEq, Eq)]
struct Access {
    kind: AccessKind,
    container: String,
    /// The program, path or port, if there is one.
    detail: String,
}

impl Access {
    fn new(kind: AccessKind, container: &str, query: Option<&str>) -> Self {
        let query = Query::parse(query);
        let detail = match kind {
            AccessKind::CopyFrom | AccessKind::CopyTo => query.get(ARCHIVE_PATH),
            AccessKind::PortForward => query.get("port"),
            AccessKind::Exec | AccessKind::Attach | AccessKind::Export => None,
        };
        Self {
            kind,
            container: container.to_owned(),
            detail: detail.unwrap_or_default().to_owned(),
        }
    }

    fn of(request: &AuthorizedRequest) -> Option<Self> {
        match request {
            AuthorizedRequest::Streamed(request, path) => {
                Self::parse(request.method(), path, request.uri().query())
            }
            AuthorizedRequest::Read(request) => match request.target.split_once('?') {
                Some((path, query)) => Self::parse(&request.method, path, Some(query)),
                None => Self::parse(&request.method, &request.target, None),
            },
        }
    }

    fn parse(method: &Method, path: &str, query: Option<&str>) -> Option<Self> {
        // An engine decodes slashes before it routes, and accepts them in a container's name.
        let decoded = segments(path).join("/");
        let rest = decoded.strip_prefix("containers/")?;
        let (container, endpoint) = rest.strip_suffix("/ws").unwrap_or(rest).rsplit_once('/')?;
        let kind = match (method.as_str(), endpoint) {
            ("POST", "exec") => AccessKind::Exec,
            ("POST" | "GET", "attach") => AccessKind::Attach,
            ("GET", "archive") => AccessKind::CopyFrom,
            ("PUT", "archive") => AccessKind::CopyTo,
            ("GET", "export") => AccessKind::Export,
            ("POST", "connect") => AccessKind::PortForward,
            _ => return None,
        };
        Some(Self::new(kind, container, query))
    }
}

/// Returns the program in the body of an exec. A command line or an assignment that is given in its
/// place by mistake is cut short.
fn program(body: &[u8]) -> String {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let first = body["Cmd"][0].as_str().unwrap_or_default();
    let mut words = first.split(|it: char| it.is_whitespace() || it == '=');
    words.next().unwrap_or_default().to_owned()
}

/// Writes its record when it is dropped, so that a client cannot avoid it by disconnecting.
struct PendingRecord<'a> {
    api: &'a Api,
    kind: AccessKind,
    /// `None` if the request has not reached a container.
    name: Option<String>,
}

impl<'a> PendingRecord<'a> {
    fn new(api: &'a Api, node: Option<NodeId>, access: &Access) -> Self {
        let state = api.control.local_state();
        let task = node.and_then(|node| location::task_with_id(&state, node, &access.container));
        let mut name = task.map_or_else(|| access.container.clone(), |it| task::name(it, &state));
        if let Some(node) = node.and_then(|id| state.node(id)) {
            name = format!("{name} on {}", status::name(node));
        }
        if !access.detail.is_empty() {
            name = format!("{name}: {}", access.detail);
        }
        Self {
            api,
            kind: access.kind,
            name: Some(name),
        }
    }

    fn finish(mut self, response: HandlerResult) -> HandlerResult {
        let status = match &response {
            Ok(response) => response.status(),
            Err(error) => error.status,
        };
        // The container is missing, or does not run.
        if matches!(status, StatusCode::NOT_FOUND | StatusCode::CONFLICT) {
            self.name = None;
        }
        response
    }
}

impl Drop for PendingRecord<'_> {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            self.api.record_access(self.kind, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_enter_a_container_are_recorded() {
        let kind = |method: Method, path: &str| Some(Access::parse(&method, path, None)?.kind);
        for (method, path, expected) in [
            (Method::POST, "/containers/a/exec", AccessKind::Exec),
            (Method::POST, "/containers/a%2Fexec", AccessKind::Exec),
            (Method::GET, "/containers/a/attach/ws", AccessKind::Attach),
            (Method::PUT, "/containers/a/archive", AccessKind::CopyTo),
        ] {
            assert_eq!(kind(method, path), Some(expected), "{path}");
        }
        assert_eq!(kind(Method::HEAD, "/containers/a/archive"), None);
        assert_eq!(kind(Method::GET, "/containers/attach/json"), None);
    }

    #[test]
    fn of_a_command_only_the_program_is_recorded() {
        for (body, expected) in [
            (r#"{"Cmd": ["mysql", "-phunter2"]}"#, "mysql"),
            (r#"{"Cmd": ["mysql -phunter2"]}"#, "mysql"),
            (r#"{"Cmd": ["KEY=hunter2", "mysql"]}"#, "KEY"),
            ("{", ""),
        ] {
            assert_eq!(program(body.as_bytes()), expected);
        }
    }
}
