//! The requests that confine themselves to the caller's namespaces. All others are denied to a
//! caller whose roles are limited to namespaces.

use crate::Rule;

/// Methods and paths, as in the table of rules.
#[rustfmt::skip]
const AWARE: &[(&str, &[&str])] = &[
    ("HEAD", &["/_ping", "/containers/{}/archive"]),
    ("PUT", &["/containers/{}/archive"]),
    ("GET", &[
        "/_ping", "/version", "/info", "/events", "/nodes", "/nodes/{}", "/distribution/{..}/json",
        "/swarmr/v1/status", "/swarmr/v1/load", "/swarmr/v1/openapi.json", "/swarmr/v1/operations/{}",
        "/services", "/services/{}", "/services/{}/logs", "/swarmr/v1/services/{}/explain",
        "/swarmr/v1/services/{}/revisions", "/swarmr/v1/services/{}/revisions/{}",
        "/tasks", "/tasks/{}", "/tasks/{}/logs", "/swarmr/v1/logs", "/swarmr/v1/routes", "/swarmr/v1/routes/ca",
        "/networks", "/networks/{}", "/configs", "/configs/{}", "/secrets", "/secrets/{}",
        "/swarmr/v1/volumes", "/swarmr/v1/volumes/{}", "/swarmr/v1/deleted-volumes",
        "/swarmr/v1/namespaces", "/swarmr/v1/namespaces/{}",
        "/swarmr/v1/selector-services", "/swarmr/v1/selector-services/{}",
        "/swarmr/v1/network-policies", "/swarmr/v1/network-policies/{}",
        "/containers/json", "/containers/{}/json", "/containers/{}/logs", "/containers/{}/top",
        "/containers/{}/stats", "/containers/{}/archive", "/exec/{}/json",
    ]),
    ("POST", &[
        "/swarmr/v1/page",
        "/services/create", "/services/{}/update", "/services/{}/rebalance", "/services/{}/run",
        "/swarmr/v1/services/plan", "/swarmr/v1/services/{}/plan", "/swarmr/v1/services/{}/{}",
        "/networks/create", "/networks/prune",
        "/configs/create", "/configs/{}/update", "/swarmr/v1/configs/{}/renew",
        "/secrets/create", "/secrets/{}/update", "/swarmr/v1/secrets/{}/renew",
        "/swarmr/v1/volumes/{}/bind", "/swarmr/v1/volumes/{}/release", "/swarmr/v1/volumes/{}/move",
        "/swarmr/v1/volumes/{}/cancel-move", "/swarmr/v1/volumes/{}/backup", "/swarmr/v1/volumes/{}/restore",
        "/swarmr/v1/volumes/{}/undelete", "/swarmr/v1/volumes/{}/purge",
        "/swarmr/v1/selector-services/create", "/swarmr/v1/selector-services/{}/update",
        "/swarmr/v1/network-policies/create", "/swarmr/v1/network-policies/{}/update",
        "/containers/{}/exec", "/exec/{}/start", "/exec/{}/resize", "/swarmr/v1/containers/{}/connect",
        // `docker attach` also resizes the terminal, forwards signals and waits for the exit.
        "/containers/{}/attach", "/containers/{}/resize", "/containers/{}/kill", "/containers/{}/wait",
    ]),
    ("DELETE", &[
        "/services/{}", "/networks/{}", "/configs/{}", "/secrets/{}", "/swarmr/v1/volumes/{}",
        "/swarmr/v1/selector-services/{}", "/swarmr/v1/network-policies/{}",
    ]),
];

/// Returns whether the requests of a rule are open to callers whose roles are limited to namespaces.
pub fn is_namespace_aware((method, path, ..): &Rule) -> bool {
    let mut aware = AWARE.iter();
    aware.any(|(listed, paths)| listed == method && paths.contains(path))
}

#[cfg(test)]
mod tests {
    use swarmr_spec::remote::ClientRole;

    use super::*;

    #[test]
    fn every_listed_request_has_a_rule_below_admin() {
        for (method, paths) in AWARE {
            for path in *paths {
                let rule = crate::rules().find(|it| (it.0, it.1) == (*method, *path));
                assert!(
                    rule.is_some_and(|it| it.2 < ClientRole::Admin),
                    "{method} {path}"
                );
            }
        }
    }
}
