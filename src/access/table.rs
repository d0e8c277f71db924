//! The minimum role for each request. Unlisted requests require the admin role.

use swarmr_spec::remote::ClientRole::{self, Admin, Operator, Viewer};

/// The additional check for callers who are not admins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyCheck {
    /// None: the method and path are sufficient.
    Nothing,
    /// Check the proposed operation.
    Proposal,
    /// Check the target container and the request's content.
    Container,
    /// Check the container of the target exec.
    Exec,
    /// Check the container to be created.
    NewContainer,
    /// Check the volume to be created.
    NewVolume,
    /// Check the volumes to be removed.
    Volume,
    /// Check the source of the image, and the services that use its name.
    Image,
    /// Check the arguments for `ps`.
    Processes,
}

use BodyCheck::{
    Container, Exec, Image, NewContainer, NewVolume, Nothing, Processes, Proposal, Volume,
};

/// One rule: method, path, minimum role and additional check. `{}` matches one path segment, and
/// `{..}` one or more.
pub type Rule = (&'static str, &'static str, ClientRole, BodyCheck);

#[rustfmt::skip]
const TABLE: &[Rule] = &[
    ("GET",    "/_ping",                             Viewer,   Nothing),
    ("HEAD",   "/_ping",                             Viewer,   Nothing),
    ("GET",    "/version",                           Viewer,   Nothing),
    ("GET",    "/info",                              Viewer,   Nothing),
    ("GET",    "/events",                            Viewer,   Nothing),
    ("GET",    "/metrics",                           Viewer,   Nothing),
    ("GET",    "/system/df",                         Viewer,   Nothing),
    ("POST",   "/auth",                              Operator, Nothing),

    // Only admins see the join tokens.
    ("GET",    "/swarm",                             Viewer,   Nothing),
    ("POST",   "/swarm/init",                        Admin,    Nothing),
    ("POST",   "/swarm/join",                        Admin,    Nothing),
    ("POST",   "/swarm/leave",                       Admin,    Nothing),
    ("POST",   "/swarm/update",                      Admin,    Nothing),
    ("GET",    "/swarm/unlockkey",                   Admin,    Nothing),
    ("POST",   "/swarm/unlock",                      Admin,    Nothing),
    ("GET",    "/swarmr/v1/clients",                 Admin,    Nothing),
    ("POST",   "/swarmr/v1/clients",                 Admin,    Nothing),
    ("DELETE", "/swarmr/v1/clients/{}",              Admin,    Nothing),
    ("GET",    "/swarmr/v1/tokens",                  Admin,    Nothing),
    ("POST",   "/swarmr/v1/tokens",                  Admin,    Nothing),
    ("DELETE", "/swarmr/v1/tokens/{}",               Admin,    Nothing),
    ("GET",    "/swarmr/v1/registries",              Admin,    Nothing),
    ("POST",   "/swarmr/v1/registries",              Admin,    Nothing),
    ("DELETE", "/swarmr/v1/registries/{}",           Admin,    Nothing),
    ("GET",    "/swarmr/v1/webhooks",                Admin,    Nothing),
    ("POST",   "/swarmr/v1/webhooks",                Admin,    Nothing),
    ("DELETE", "/swarmr/v1/webhooks/{}",             Admin,    Nothing),
    ("POST",   "/swarmr/v1/webhooks/{}/test",        Admin,    Nothing),
    ("GET",    "/swarmr/v1/users",                   Admin,    Nothing),
    ("POST",   "/swarmr/v1/users/create",            Admin,    Nothing),
    ("POST",   "/swarmr/v1/users/{}/update",         Admin,    Nothing),
    ("DELETE", "/swarmr/v1/users/{}",                Admin,    Nothing),

    ("GET",    "/nodes",                             Viewer,   Nothing),
    ("GET",    "/nodes/{}",                          Viewer,   Nothing),
    // Operators may change labels and availability, but nothing that selects managers.
    ("POST",   "/nodes/{}/update",                   Operator, Proposal),
    ("DELETE", "/nodes/{}",                          Admin,    Nothing),
    ("POST",   "/swarmr/v1/nodes/{}/lead",           Admin,    Nothing),
    ("POST",   "/swarmr/v1/backup",                  Admin,    Nothing),
    ("POST",   "/swarmr/v1/backup/check",            Admin,    Nothing),
    ("POST",   "/swarmr/v1/restore",                 Admin,    Nothing),
    ("GET",    "/swarmr/v1/operations/{}",           Viewer,   Nothing),
    ("GET",    "/swarmr/v1/audit",                   Admin,    Nothing),
    ("GET",    "/swarmr/v1/audit/check",             Admin,    Nothing),
    ("GET",    "/swarmr/v1/status",                  Viewer,   Nothing),
    // Creates a login link for the web UI. The link cannot grant a higher role than the caller's.
    ("POST",   "/swarmr/v1/page",                    Viewer,   Nothing),
    ("GET",    "/swarmr/v1/load",                    Viewer,   Nothing),
    ("GET",    "/swarmr/v1/openapi.json",            Viewer,   Nothing),
    ("POST",   "/swarmr/v1/network/doctor",          Operator, Nothing),

    ("GET",    "/services",                          Viewer,   Nothing),
    ("GET",    "/services/{}",                       Viewer,   Nothing),
    ("GET",    "/services/{}/logs",                  Viewer,   Nothing),
    ("POST",   "/services/create",                   Operator, Proposal),
    ("POST",   "/services/{}/update",                Operator, Proposal),
    ("POST",   "/services/{}/rebalance",             Operator, Proposal),
    ("POST",   "/services/{}/run",                   Operator, Proposal),
    ("DELETE", "/services/{}",                       Operator, Proposal),
    ("GET",    "/swarmr/v1/services/{}/revisions",   Viewer,   Nothing),
    ("GET",    "/swarmr/v1/services/{}/revisions/{}", Viewer,  Nothing),
    ("GET",    "/swarmr/v1/services/{}/explain",     Viewer,   Nothing),
    ("POST",   "/swarmr/v1/services/plan",           Viewer,   Nothing),
    ("POST",   "/swarmr/v1/services/{}/plan",        Viewer,   Nothing),
    ("POST",   "/swarmr/v1/services/{}/{}",          Operator, Proposal),
    ("GET",    "/tasks",                             Viewer,   Nothing),
    ("GET",    "/tasks/{}",                          Viewer,   Nothing),
    ("GET",    "/tasks/{}/logs",                     Viewer,   Nothing),
    ("GET",    "/swarmr/v1/logs",                    Viewer,   Nothing),
    ("GET",    "/swarmr/v1/routes",                  Viewer,   Nothing),
    ("GET",    "/swarmr/v1/routes/ca",               Viewer,   Nothing),
    ("POST",   "/swarmr/v1/routes/{}/renew",         Admin,    Proposal),

    ("GET",    "/swarmr/v1/namespaces",                   Viewer,   Nothing),
    ("GET",    "/swarmr/v1/namespaces/{}",                Viewer,   Nothing),
    ("POST",   "/swarmr/v1/namespaces/create",            Admin,    Nothing),
    ("POST",   "/swarmr/v1/namespaces/{}/update",         Admin,    Nothing),
    ("DELETE", "/swarmr/v1/namespaces/{}",                Admin,    Nothing),
    ("GET",    "/swarmr/v1/selector-services",            Viewer,   Nothing),
    ("GET",    "/swarmr/v1/selector-services/{}",         Viewer,   Nothing),
    ("POST",   "/swarmr/v1/selector-services/create",     Operator, Proposal),
    ("POST",   "/swarmr/v1/selector-services/{}/update",  Operator, Proposal),
    ("DELETE", "/swarmr/v1/selector-services/{}",         Operator, Proposal),
    ("GET",    "/swarmr/v1/network-policies",             Viewer,   Nothing),
    ("GET",    "/swarmr/v1/network-policies/{}",          Viewer,   Nothing),
    ("POST",   "/swarmr/v1/network-policies/create",      Operator, Proposal),
    ("POST",   "/swarmr/v1/network-policies/{}/update",   Operator, Proposal),
    ("DELETE", "/swarmr/v1/network-policies/{}",          Operator, Proposal),

    // The handlers additionally require the admin role for changes to the local engine's own
    // networks.
    ("GET",    "/networks",                          Viewer,   Nothing),
    ("GET",    "/networks/{}",                       Viewer,   Nothing),
    ("POST",   "/networks/create",                   Operator, Proposal),
    ("POST",   "/networks/prune",                    Operator, Proposal),
    ("DELETE", "/networks/{}",                       Operator, Proposal),
    ("POST",   "/networks/{}/connect",               Admin,    Nothing),
    ("POST",   "/networks/{}/disconnect",            Admin,    Nothing),

    ("GET",    "/configs",                           Viewer,   Nothing),
    ("GET",    "/configs/{}",                        Viewer,   Nothing),
    ("POST",   "/configs/create",                    Operator, Proposal),
    ("POST",   "/configs/{}/update",                 Operator, Proposal),
    ("POST",   "/swarmr/v1/configs/{}/renew",        Operator, Proposal),
    ("DELETE", "/configs/{}",                        Operator, Proposal),
    // No response contains a secret's payload.
    ("GET",    "/secrets",                           Viewer,   Nothing),
    ("GET",    "/secrets/{}",                        Viewer,   Nothing),
    ("POST",   "/secrets/create",                    Operator, Proposal),
    ("POST",   "/secrets/{}/update",                 Operator, Proposal),
    ("POST",   "/swarmr/v1/secrets/{}/renew",        Operator, Proposal),
    ("DELETE", "/secrets/{}",                        Operator, Proposal),

    ("GET",    "/containers/json",                   Viewer,   Nothing),
    ("GET",    "/containers/{}/json",                Viewer,   Nothing),
    ("GET",    "/containers/{}/logs",                Viewer,   Nothing),
    ("GET",    "/containers/{}/top",                 Viewer,   Processes),
    ("GET",    "/containers/{}/stats",               Viewer,   Nothing),
    ("GET",    "/containers/{}/changes",             Viewer,   Nothing),
    ("POST",   "/containers/{}/wait",                Viewer,   Nothing),
    ("GET",    "/exec/{}/json",                      Viewer,   Nothing),
    ("POST",   "/containers/create",                 Operator, NewContainer),
    ("POST",   "/containers/{}/start",               Operator, Container),
    ("POST",   "/containers/{}/stop",                Operator, Container),
    ("POST",   "/containers/{}/restart",             Operator, Container),
    ("POST",   "/containers/{}/kill",                Operator, Container),
    ("POST",   "/containers/{}/pause",               Operator, Container),
    ("POST",   "/containers/{}/unpause",             Operator, Container),
    ("POST",   "/containers/{}/resize",              Operator, Container),
    ("POST",   "/containers/{}/attach",              Operator, Container),
    ("POST",   "/containers/{}/exec",                Operator, Container),
    ("HEAD",   "/containers/{}/archive",             Operator, Container),
    ("GET",    "/containers/{}/archive",             Operator, Container),
    ("PUT",    "/containers/{}/archive",             Operator, Container),
    ("GET",    "/containers/{}/export",              Operator, Container),
    ("DELETE", "/containers/{}",                     Operator, Container),
    ("POST",   "/swarmr/v1/containers/{}/connect",   Operator, Container),
    ("POST",   "/exec/{}/start",                     Operator, Exec),
    ("POST",   "/exec/{}/resize",                    Operator, Exec),

    // These two make the node connect to a registry of the caller's choice.
    ("GET",    "/distribution/{..}/json",            Operator, Nothing),
    ("GET",    "/images/search",                     Operator, Nothing),
    ("GET",    "/images/json",                       Viewer,   Nothing),
    ("GET",    "/images/{..}/json",                  Viewer,   Nothing),
    ("GET",    "/images/{..}/history",               Viewer,   Nothing),
    ("GET",    "/images/get",                        Operator, Nothing),
    ("GET",    "/images/{..}/get",                   Operator, Nothing),
    ("POST",   "/images/create",                     Operator, Image),
    ("POST",   "/images/load",                       Operator, Image),
    ("POST",   "/images/prune",                      Operator, Nothing),
    ("POST",   "/images/{..}/push",                  Operator, Nothing),
    ("POST",   "/images/{..}/tag",                   Operator, Image),
    ("DELETE", "/images/{..}",                       Operator, Image),
    ("GET",    "/swarmr/v1/images",                  Viewer,   Nothing),
    ("POST",   "/swarmr/v1/images/prune",            Operator, Nothing),
    ("DELETE", "/swarmr/v1/images/{}",               Operator, Image),
    // A build's effects on its node cannot be determined from the request.
    ("POST",   "/build",                             Admin,    Nothing),

    ("GET",    "/volumes",                           Viewer,   Nothing),
    ("GET",    "/volumes/{}",                        Viewer,   Nothing),
    ("POST",   "/volumes/create",                    Operator, NewVolume),
    ("POST",   "/volumes/prune",                     Operator, Volume),
    ("DELETE", "/volumes/{}",                        Operator, Volume),
    ("GET",    "/swarmr/v1/volumes",                 Viewer,   Nothing),
    ("GET",    "/swarmr/v1/volumes/{}",              Viewer,   Nothing),
    ("DELETE", "/swarmr/v1/volumes/{}",              Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/bind",         Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/release",      Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/move",         Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/cancel-move",  Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/backup",       Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/restore",      Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/undelete",     Operator, Proposal),
    ("POST",   "/swarmr/v1/volumes/{}/purge",        Operator, Proposal),
    ("GET",    "/swarmr/v1/deleted-volumes",         Viewer,   Nothing),
    ("GET",    "/plugins",                           Viewer,   Nothing),
    ("GET",    "/plugins/{..}/json",                 Viewer,   Nothing),
];

/// Returns all rules, for the API description.
pub fn rules() -> impl Iterator<Item = &'static Rule> {
    TABLE.iter()
}

/// Finds the rule for a request from its decoded path segments, without the version. `None` means
/// that the admin role is required.
pub fn rule(method: &str, path: &[&str]) -> Option<&'static Rule> {
    // Require the admin role for ambiguous segments, because a later parser could interpret them as
    // a different path. swarmr's own routes for images are not forwarded, and its client encodes
    // the slashes in an image's name.
    let is_image = matches!(
        (method, path),
        ("GET", ["distribution", _, "json"]) | ("DELETE", ["swarmr", "v1", "images", _])
    );
    let is_plain = |part: &&str| {
        !matches!(*part, "" | "." | "..")
            && !part.contains(['\\', '\0'])
            && (is_image || !part.contains('/'))
    };
    if !path.iter().all(is_plain) {
        return None;
    }
    TABLE
        .iter()
        .find(|(allowed, pattern, ..)| *allowed == method && fits(pattern, path))
}

fn fits(pattern: &str, path: &[&str]) -> bool {
    let (pattern, part, left) = match (pattern.strip_prefix('/'), path) {
        (None, []) => return true,
        (Some(pattern), [part, left @ ..]) => (pattern, part, left),
        _ => return false,
    };
    let end = pattern.find('/').unwrap_or(pattern.len());
    let (word, rest) = pattern.split_at(end);
    match word {
        "{..}" => (0..=left.len()).any(|taken| fits(rest, &left[taken..])),
        "{}" => fits(rest, left),
        _ => word == *part && fits(rest, left),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn least(method: &str, path: &str) -> ClientRole {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        rule(method, &parts).map_or(Admin, |(_, _, role, _)| *role)
    }

    #[test]
    fn paths_find_their_lines() {
        for (method, path, role) in [
            ("GET", "/services/web", Viewer),
            ("POST", "/services/create", Operator),
            ("POST", "/swarmr/v1/services/web/plan", Viewer),
            ("POST", "/swarmr/v1/services/web/rollback", Operator),
            ("GET", "/images/host:1/a/b:c/json", Viewer),
            ("DELETE", "/images/a/b", Operator),
            ("GET", "/swarmr/v1/routes", Viewer),
            ("GET", "/swarmr/v1/routes/ca", Viewer),
            ("GET", "/swarmr/v1/users", Admin),
            ("POST", "/swarmr/v1/users/alice/update", Admin),
            ("POST", "/plugins/pull", Admin),
            ("POST", "/session", Admin),
            ("POST", "/grpc", Admin),
            ("POST", "/commit", Admin),
            ("POST", "/containers/web/update", Admin),
            ("GET", "/containers/web/attach/ws", Admin),
            ("PATCH", "/services/web", Admin),
            ("GET", "/containers/../json", Admin),
            ("GET", "/", Admin),
            ("GET", "/no/such/page", Admin),
        ] {
            assert_eq!(least(method, path), role, "{method} {path}");
        }
    }

    #[test]
    fn no_line_hides_another_with_a_different_answer() {
        for (place, (method, path, role, look)) in TABLE.iter().enumerate() {
            let example = path.replace("{..}", "a/b").replace("{}", "a");
            let parts: Vec<&str> = example.split('/').skip(1).collect();
            let found = rule(method, &parts).unwrap();
            assert_eq!(
                (found.2, found.3),
                (*role, *look),
                "line {place}: {method} {path}"
            );
        }
    }

    #[test]
    fn viewers_change_nothing() {
        let harmless = ["/wait", "/plan", "/page"];
        for (method, path, role, _) in TABLE {
            let reads = matches!(*method, "GET" | "HEAD");
            let is_harmless = harmless.iter().any(|end| path.ends_with(end));
            assert!(*role > Viewer || reads || is_harmless, "{method} {path}");
        }
    }

    proptest! {
        /// A path with an ambiguous segment requires the admin role.
        #[test]
        fn no_path_is_read_in_two_ways(before in "[a-z]{0,3}", odd in "[/\\\\\0]", after in "[a-z.]{0,3}") {
            let part = format!("{before}{odd}{after}");
            prop_assert!(rule("GET", &["containers", &part, "json"]).is_none());
            prop_assert!(rule("GET", &["images", "a", &part, "json"]).is_none());
        }
    }
}
