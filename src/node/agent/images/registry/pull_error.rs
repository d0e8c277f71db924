//! Adds context and advice to the engine's pull errors.

use swarmr_runtime::RuntimeError;
use swarmr_spec::image;

/// Lower-case substrings of engine errors, with the advice for each. The first match wins.
const HELP: [(&[&str], &str); 4] = [
    (
        &["http response to https client"],
        "enable TLS on the registry, or add it to insecure-registries in /etc/docker/daemon.json on each node",
    ),
    (
        &["x509", "certificate", "tls: "],
        "install the registry's CA certificate as /etc/docker/certs.d/REGISTRY/ca.crt on each node",
    ),
    (
        &[
            "no matching manifest",
            "does not match the specified platform",
        ],
        "the image is not built for this node's architecture: restrict the service with --constraint \
         node.platform.arch==NAME",
    ),
    (
        &[
            "denied",
            "unauthorized",
            "authentication required",
            "no basic auth",
        ],
        "if the image exists, log in with \"swarmr registry login REGISTRY\"",
    ),
];

/// Adds advice and the registry's name to an error. Engines omit the name of their default
/// registry.
pub(super) fn with_advice(reference: &str, error: RuntimeError) -> RuntimeError {
    let (kind, message): (fn(String) -> RuntimeError, String) = match error {
        RuntimeError::NoSuchImage(message) => (RuntimeError::NoSuchImage, message),
        RuntimeError::Refused(message) => (RuntimeError::Refused, message),
        transient => return transient,
    };
    let registry = image::registry(reference);
    let message = without_repeats(&message);
    let lower = message.to_lowercase();
    let fits = |(parts, _): &&(&[&str], &str)| parts.iter().any(|part| lower.contains(part));
    let help = HELP.iter().find(fits).map(|(_, help)| *help);
    let help = help.map(|help| format!("; {}", help.replace("REGISTRY", registry)));
    kind(format!(
        "registry {registry}: {message}{}",
        help.unwrap_or_default()
    ))
}

/// Collapses repeated causes. Engines print a registry's error code and its message, which are
/// often equal, as in `manifest unknown: manifest unknown`.
fn without_repeats(message: &str) -> String {
    let mut causes: Vec<&str> = message.trim_end().split(": ").collect();
    causes.dedup_by(|next, previous| next.eq_ignore_ascii_case(previous));
    causes.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_causes_are_reported_once() {
        let error = RuntimeError::NoSuchImage("manifest unknown: manifest unknown".to_owned());
        assert_eq!(
            with_advice("reg.example/web:2", error).to_string(),
            "registry reg.example: manifest unknown"
        );
    }

    #[test]
    fn pull_errors_name_the_registry_and_a_fix() {
        for (text, help) in [
            ("manifest for web:2 not found: manifest unknown", ""),
            (
                "pull access denied for web, repository does not exist or may require 'docker login'",
                "swarmr registry login reg.example:5000",
            ),
            (
                "Get \"https://reg.example:5000/v2/\": x509: certificate signed by unknown authority",
                "/etc/docker/certs.d/reg.example:5000/ca.crt",
            ),
            (
                "Get \"https://reg.example:5000/v2/\": http: server gave HTTP response to HTTPS client",
                "insecure-registries",
            ),
            (
                "no matching manifest for linux/arm64/v8 in the manifest list entries",
                "node.platform.arch",
            ),
            ("received unexpected HTTP status: 502 Bad Gateway", ""),
            ("unexpected end of JSON input", ""),
        ] {
            let refused = RuntimeError::Refused(text.to_owned());
            let message = with_advice("reg.example:5000/web:2", refused).to_string();
            let prefix = format!("registry reg.example:5000: {text}");
            let rest = message.strip_prefix(&prefix).unwrap();
            assert!(
                rest.contains(help) && rest.is_empty() == help.is_empty(),
                "{message}"
            );
        }
        let transient = RuntimeError::Unavailable("gone".to_owned());
        assert_eq!(with_advice("web", transient.clone()), transient);
    }
}
