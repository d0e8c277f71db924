//! Classifies the engine's errors.

use bollard::errors::Error;
use swarmr_net::error_chain;
use swarmr_runtime::RuntimeError;

/// The call that failed, which determines the meaning of a status code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    CreateContainer,
    Container,
    Pull,
    Image,
    CreateNetwork,
    Network,
    Other,
}

/// The engine's error text for a bind mount whose source is missing.
const NO_SOURCE: &str = "bind source path does not exist";

pub(crate) fn runtime_error(call: Call, error: Error) -> RuntimeError {
    match error {
        Error::DockerResponseServerError {
            status_code,
            message,
        } => classify_response(call, status_code, message),
        Error::DockerStreamError { error } if call == Call::Pull => pull_failure(error),
        Error::DockerStreamError { error } if call == Call::Image => RuntimeError::Refused(error),
        Error::HyperLegacyError { .. }
        | Error::HyperResponseError { .. }
        | Error::IOError { .. }
        | Error::SocketNotFoundError(_) => RuntimeError::Unavailable(error_chain(&error)),
        error => RuntimeError::Refused(error_chain(&error)),
    }
}

fn classify_response(call: Call, status: u16, message: String) -> RuntimeError {
    let lower = message.to_lowercase();
    let about_network = lower.contains("network");
    match (call, status) {
        // The engine passes on the registry's status, including 503.
        (Call::Pull, _) => pull_failure(message),
        // An engine that is shutting down.
        (_, 503) => RuntimeError::Unavailable(message),
        (Call::CreateContainer, 404) if lower.contains("no such image") => {
            RuntimeError::NoSuchImage(message)
        }
        (Call::CreateContainer | Call::Container, 404) if about_network => {
            RuntimeError::NoSuchNetwork(message)
        }
        // Check the message, because starting a container also fails with 404 if a volume's subpath
        // is missing.
        (Call::Container, 404) if lower.contains("no such container") => {
            RuntimeError::NoSuchContainer(message)
        }
        (Call::CreateContainer, 409) => RuntimeError::NameInUse(message),
        (Call::CreateContainer, _) if lower.contains(NO_SOURCE) => {
            let path = message.rsplit(": ").next().unwrap_or_default();
            RuntimeError::Refused(format!(
                "bind mount source {path} does not exist on this node: create it, restrict the service to nodes \
                 that have it (--constraint), or set the mount option bind-create-src"
            ))
        }
        (Call::Image, 404) => RuntimeError::NoSuchImage(message),
        (Call::Network, 404) => RuntimeError::NoSuchNetwork(message),
        (Call::Network, _) if lower.contains("active endpoints") => {
            RuntimeError::NetworkInUse(message)
        }
        (Call::CreateNetwork, _) => RuntimeError::NetworkConflict(message),
        _ => RuntimeError::Refused(message),
    }
}

fn pull_failure(message: String) -> RuntimeError {
    let lower = message.to_lowercase();
    let absent = ["not found", "manifest unknown", "access denied"];
    if absent.iter().any(|phrase| lower.contains(phrase)) {
        RuntimeError::NoSuchImage(message)
    } else {
        RuntimeError::Refused(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_errors_are_classified_by_call() {
        use Call::*;
        let rows = [
            (
                CreateContainer,
                404,
                "No such image: nope:latest",
                RuntimeError::NoSuchImage as fn(String) -> RuntimeError,
            ),
            (
                CreateContainer,
                404,
                "network swarmr-app not found",
                RuntimeError::NoSuchNetwork,
            ),
            (
                CreateContainer,
                409,
                "Conflict. The container name \"/a\" is already in use",
                RuntimeError::NameInUse,
            ),
            (
                Container,
                404,
                "No such container: a",
                RuntimeError::NoSuchContainer,
            ),
            (
                Container,
                404,
                "cannot access path /v/sub: no such file or directory",
                RuntimeError::Refused,
            ),
            (
                Container,
                404,
                "network abc not found",
                RuntimeError::NoSuchNetwork,
            ),
            (
                Network,
                403,
                "error while removing network: network a has active endpoints",
                RuntimeError::NetworkInUse,
            ),
            (
                CreateNetwork,
                403,
                "Pool overlaps with other one on this address space",
                RuntimeError::NetworkConflict,
            ),
            (
                CreateContainer,
                400,
                "invalid mount config",
                RuntimeError::Refused,
            ),
            (Pull, 503, "unavailable: maintenance", RuntimeError::Refused),
            (Container, 503, "shutting down", RuntimeError::Unavailable),
        ];
        for (call, status_code, message, expected) in rows {
            let error = Error::DockerResponseServerError {
                status_code,
                message: message.to_owned(),
            };
            assert_eq!(
                runtime_error(call, error),
                expected(message.to_owned()),
                "{call:?} {status_code}"
            );
        }
    }
}
