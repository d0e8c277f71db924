//! The requests that a manager may send to another node's engine, limited to builds and the
//! containers of tasks. Both sides parse requests with this one table. The receiving node checks that
//! a container belongs to a task, and serves resource usage itself, without the engine.

/// A request that may be forwarded to another node's engine. Names and IDs are as the client wrote
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EngineRequest<'a> {
    /// Lists the containers of tasks.
    List,
    /// Streams the events of those containers.
    Events,
    /// Returns the current resource usage of the node and its tasks.
    Load,
    /// Returns the resource usage history of the node or its tasks.
    LoadHistory,
    /// An action on one container.
    Container {
        container: &'a str,
        action: &'static str,
    },
    /// An action on an exec instance.
    Exec { exec: &'a str, action: &'static str },
    /// Builds an image. The node makes the engine's calls itself.
    Build,
}

/// The methods and actions allowed on a container.
const CONTAINER_ACTIONS: [(&str, &str); 16] = [
    ("GET", "json"),
    ("GET", "logs"),
    ("GET", "stats"),
    ("GET", "top"),
    ("HEAD", "archive"),
    ("GET", "archive"),
    ("PUT", "archive"),
    ("POST", "attach"),
    // Connects to one of the container's ports. The node serves this itself, because engines have
    // no such endpoint.
    ("POST", "connect"),
    ("POST", "exec"),
    ("POST", "resize"),
    ("POST", "wait"),
    ("POST", "kill"),
    ("POST", "start"),
    ("POST", "stop"),
    ("POST", "restart"),
];

/// The methods and actions allowed on an exec instance.
const EXEC_ACTIONS: [(&str, &str); 3] = [("GET", "json"), ("POST", "start"), ("POST", "resize")];

impl<'a> EngineRequest<'a> {
    /// Parses a request whose path has no version prefix. Returns `None` if it is not allowed.
    pub fn read(method: &str, path: &'a str) -> Option<Self> {
        let find = |table: &[(&str, &'static str)], action: &str| {
            let mut allowed = table.iter();
            let found = allowed.find(|allowed| **allowed == (method, action));
            found.map(|(_, action)| *action)
        };
        let parts: Vec<&str> = path.strip_prefix('/')?.split('/').collect();
        match parts.as_slice() {
            ["events"] => (method == "GET").then_some(Self::Events),
            ["builds"] => (method == "POST").then_some(Self::Build),
            ["load"] => (method == "GET").then_some(Self::Load),
            ["load", "history"] => (method == "GET").then_some(Self::LoadHistory),
            ["containers", "json"] => (method == "GET").then_some(Self::List),
            ["containers", container, action] if is_reference(container) => Some(Self::Container {
                container,
                action: find(&CONTAINER_ACTIONS, action)?,
            }),
            ["exec", exec, action] if is_reference(exec) => Some(Self::Exec {
                exec,
                action: find(&EXEC_ACTIONS, action)?,
            }),
            _ => None,
        }
    }

    /// Returns whether the response starts immediately, however long it lasts. Other requests
    /// respond only on completion, such as when a container has stopped or an upload has finished.
    pub fn begins_at_once(self) -> bool {
        match self {
            Self::List
            | Self::Events
            | Self::Load
            | Self::LoadHistory
            | Self::Exec { .. }
            | Self::Build => true,
            Self::Container { action, .. } => {
                !matches!(action, "wait" | "start" | "stop" | "restart" | "archive")
            }
        }
    }
}

/// Returns whether `text` is a valid container name or ID. Other characters could be interpreted as
/// a different path downstream.
fn is_reference(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-');
    text.starts_with(|first: char| first.is_ascii_alphanumeric()) && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_container_requests_are_allowed() {
        let container = |container, action| Some(EngineRequest::Container { container, action });
        for (method, path, expected) in [
            ("GET", "/containers/json", Some(EngineRequest::List)),
            ("GET", "/events", Some(EngineRequest::Events)),
            ("GET", "/load", Some(EngineRequest::Load)),
            ("GET", "/load/history", Some(EngineRequest::LoadHistory)),
            (
                "GET",
                "/containers/web.1.x/logs",
                container("web.1.x", "logs"),
            ),
            (
                "PUT",
                "/containers/4af/archive",
                container("4af", "archive"),
            ),
            ("POST", "/containers/4af/exec", container("4af", "exec")),
            (
                "POST",
                "/exec/e1/start",
                Some(EngineRequest::Exec {
                    exec: "e1",
                    action: "start",
                }),
            ),
        ] {
            assert_eq!(
                EngineRequest::read(method, path),
                expected,
                "{method} {path}"
            );
        }
    }

    #[test]
    fn other_engine_requests_are_denied() {
        for (method, path) in [
            ("POST", "/containers/create"),
            ("POST", "/containers/prune"),
            ("DELETE", "/containers/4af"),
            ("POST", "/containers/4af/update"),
            ("POST", "/containers/4af/rename"),
            ("GET", "/containers/4af/export"),
            ("POST", "/containers/4af/logs"),
            ("GET", "/containers/4af/exec"),
            ("POST", "/containers/json"),
            ("GET", "/containers/../json"),
            ("GET", "/containers/%2e%2e/json"),
            ("GET", "/containers//json"),
            ("GET", "/containers/a/b/json"),
            ("GET", "/containers/a?b/json"),
            ("GET", "containers/a/json"),
            ("POST", "/images/create"),
            ("GET", "/images/json"),
            ("POST", "/events"),
            ("POST", "/load"),
            ("GET", "/load/x"),
            ("GET", "/info"),
            ("POST", "/build"),
            ("DELETE", "/exec/e1"),
            ("GET", "/"),
            ("GET", ""),
        ] {
            assert_eq!(EngineRequest::read(method, path), None, "{method} {path}");
        }
    }

    #[test]
    fn only_blocking_requests_may_respond_late() {
        let begins = |method, path| EngineRequest::read(method, path).unwrap().begins_at_once();
        assert!(begins("GET", "/containers/a/logs"));
        assert!(begins("POST", "/exec/e/start"));
        assert!(!begins("POST", "/containers/a/wait"));
        assert!(!begins("POST", "/containers/a/stop"));
    }
}
