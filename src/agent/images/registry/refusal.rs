//! Adds context and advice to the engine's pull errors. Pure.

use swarmr_runtime::RuntimeError;
use swarmr_spec::image;

/// Lower-case substrings of engine errors, with the advice for each. The first match wins.
const HELP: [(&[&str], &str); 4] = [
    (
        &["http response to https client"],
        "give the registry a certificate, or name it among insecure-registries in /etc/docker/daemon.json of each node",
    ),
    (
        &["x509", "certificate", "tls: "],
        "have the nodes' engines trust it: its authority belongs into /etc/docker/certs.d/REGISTRY/ca.crt",
    ),
    (
        &[
            "no matching manifest",
            "does not match the specified platform",
        ],
        "it is not made for this node's processor: keep the service to others with --constraint node.platform.arch==NAME",
    ),
    (
        &[
            "denied",
            "unauthorized",
            "authentication required",
            "no basic auth",
        ],
        "if it is there, log in with \"swarmr registry login REGISTRY\"",
    ),
];

/// Adds advice and the registry's name to an error. Engines omit the name of their default
/// registry.
pub(super) fn explained(reference: &str, error: RuntimeError) -> RuntimeError {
    let (kind, said): (fn(String) -> RuntimeError, String) = match error {
        RuntimeError::NoSuchImage(said) => (RuntimeError::NoSuchImage, said),
        RuntimeError::Refused(said) => (RuntimeError::Refused, said),
        passing => return passing,
    };
    let registry = image::registry(reference);
    let lower = said.to_lowercase();
    let fits = |(parts, _): &&(&[&str], &str)| parts.iter().any(|part| lower.contains(part));
    let help = HELP.iter().find(fits).map(|(_, help)| *help);
    let help = help.map(|help| format!("; {}", help.replace("REGISTRY", registry)));
    kind(format!(
        "registry {registry}: {said}{}",
        help.unwrap_or_default()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_names_the_registry_and_what_helps() {
        for (said, help) in [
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
            let refused = RuntimeError::Refused(said.to_owned());
            let told = explained("reg.example:5000/web:2", refused).to_string();
            let begins = format!("registry reg.example:5000: {said}");
            let rest = told.strip_prefix(&begins).unwrap();
            assert!(
                rest.contains(help) && rest.is_empty() == help.is_empty(),
                "{told}"
            );
        }
        let passing = RuntimeError::Unavailable("gone".to_owned());
        assert_eq!(explained("web", passing.clone()), passing);
    }
}
