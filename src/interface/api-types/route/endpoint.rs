//! The declaration of an endpoint, and the lookup of a request's endpoint and minimum role.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use swarmr_spec::remote::ClientRole;

use super::operation::Operation;
use super::{Route, table};

static ENDPOINTS: LazyLock<Vec<Endpoint>> = LazyLock::new(table::all);

/// The endpoints by the first segment of their path, in the order of the table.
static BY_FIRST_SEGMENT: LazyLock<BTreeMap<&str, Vec<&Endpoint>>> = LazyLock::new(|| {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for endpoint in endpoints() {
        let first = endpoint.rule.1.split('/').nth(1).unwrap_or_default();
        groups.entry(first).or_default().push(endpoint);
    }
    groups
});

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

/// One rule: method, path, minimum role and additional check. `{}` matches one path segment, and
/// `{..}` one or more.
pub type Rule = (&'static str, &'static str, ClientRole, BodyCheck);

#[derive(Debug)]
pub struct Endpoint {
    pub rule: Rule,
    /// Whether it confines itself to the caller's namespaces.
    is_namespaced: bool,
    route: fn(&mut PathParameters) -> Route,
    describe: fn() -> Operation,
}

/// The segments of a path that match the placeholders of its endpoint.
#[derive(Debug)]
pub(super) struct PathParameters(std::vec::IntoIter<String>);

impl PathParameters {
    /// Takes the next parameter.
    pub(super) fn name(&mut self) -> String {
        self.0.next().unwrap_or_default()
    }
}

macro_rules! methods {
    ($($function:ident $method:literal)*) => {$(
        pub(super) const fn $function(path: &'static str, role: ClientRole) -> Endpoint {
            Endpoint {
                rule: ($method, path, role, BodyCheck::Nothing),
                is_namespaced: false,
                route: |_| Route::Engine,
                describe: Operation::of_engine,
            }
        }
    )*};
}

methods!(get "GET" head "HEAD" post "POST" put "PUT" delete "DELETE");

impl Endpoint {
    pub(super) const fn check(mut self, check: BodyCheck) -> Self {
        self.rule.3 = check;
        self
    }

    /// Opens the endpoint to callers whose roles are limited to namespaces.
    pub(super) const fn namespaced(mut self) -> Self {
        self.is_namespaced = true;
        self
    }

    /// Has swarmr handle the endpoint instead of the engine.
    pub(super) const fn to(
        self,
        route: fn(&mut PathParameters) -> Route,
        describe: fn() -> Operation,
    ) -> Self {
        Self {
            route,
            describe,
            ..self
        }
    }

    pub(super) const fn without_route(mut self) -> Self {
        self.route = |_| Route::Unknown;
        self
    }

    pub fn describe(&self) -> Operation {
        (self.describe)()
    }

    /// Returns the route with empty names.
    pub fn example_route(&self) -> Route {
        (self.route)(&mut PathParameters(Vec::new().into_iter()))
    }

    /// Returns the route of a request, if the request is for this endpoint.
    pub(super) fn route(&self, method: &str, path: &[&str]) -> Option<Route> {
        let parameters = self.parameters(method, path)?;
        let route = (self.route)(&mut PathParameters(parameters.into_iter()));
        (route != Route::Unknown).then_some(route)
    }

    fn parameters(&self, method: &str, mut path: &[&str]) -> Option<Vec<String>> {
        let (own_method, pattern, ..) = self.rule;
        if own_method != method {
            return None;
        }
        let mut parameters = Vec::new();
        let mut words = pattern[1..].split('/');
        while let Some(word) = words.next() {
            let length = match word {
                "{..}" => path.len().checked_sub(words.clone().count())?.max(1),
                _ => 1,
            };
            let (segments, rest) = path.split_at_checked(length)?;
            if word.starts_with('{') {
                parameters.push(segments.join("/"));
            } else if segments != [word] {
                return None;
            }
            path = rest;
        }
        path.is_empty().then_some(parameters)
    }
}

pub fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    ENDPOINTS.iter()
}

/// Returns the endpoints that may match a path.
pub(super) fn candidates(path: &[&str]) -> &'static [&'static Endpoint] {
    let group = path.first().and_then(|first| BY_FIRST_SEGMENT.get(*first));
    group.map_or(&[], Vec::as_slice)
}

/// Returns the rules of all endpoints.
pub fn rules() -> impl Iterator<Item = &'static Rule> {
    endpoints().map(|endpoint| &endpoint.rule)
}

/// Returns whether the requests of a rule are open to callers whose roles are limited to namespaces.
pub fn is_namespace_aware((method, path, ..): &Rule) -> bool {
    endpoints().any(|it| it.is_namespaced && it.rule.0 == *method && it.rule.1 == *path)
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
    let mut candidates = candidates(path).iter();
    let endpoint = candidates.find(|it| it.parameters(method, path).is_some())?;
    Some(&endpoint.rule)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use swarmr_spec::remote::ClientRole::{Admin, Operator, Viewer};

    use super::*;

    fn min_role(method: &str, path: &str) -> ClientRole {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        rule(method, &parts).map_or(Admin, |(_, _, role, _)| *role)
    }

    #[test]
    fn paths_resolve_to_their_required_role() {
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
            assert_eq!(min_role(method, path), role, "{method} {path}");
        }
    }

    #[test]
    fn no_rule_shadows_a_different_rule() {
        for (index, (method, path, role, body_check)) in rules().enumerate() {
            let example = path.replace("{..}", "a/b").replace("{}", "a");
            let parts: Vec<&str> = example.split('/').skip(1).collect();
            let found = rule(method, &parts).unwrap();
            assert_eq!(
                (found.2, found.3),
                (*role, *body_check),
                "line {index}: {method} {path}"
            );
        }
    }

    #[test]
    fn viewers_change_nothing() {
        let harmless = ["/wait", "/plan", "/page"];
        for (method, path, role, _) in rules() {
            let reads = matches!(*method, "GET" | "HEAD");
            let is_harmless = harmless.iter().any(|end| path.ends_with(end));
            assert!(*role > Viewer || reads || is_harmless, "{method} {path}");
        }
    }

    #[test]
    fn namespaced_endpoints_do_not_require_the_admin_role() {
        for endpoint in endpoints().filter(|it| it.is_namespaced) {
            assert!(endpoint.rule.2 < Admin, "{:?}", endpoint.rule);
        }
    }

    proptest! {
        /// A path with an ambiguous segment requires the admin role.
        #[test]
        fn ambiguous_path_segments_match_no_rule(before in "[a-z]{0,3}", odd in "[/\\\\\0]", after in "[a-z.]{0,3}") {
            let part = format!("{before}{odd}{after}");
            prop_assert!(rule("GET", &["containers", &part, "json"]).is_none());
            prop_assert!(rule("GET", &["images", "a", &part, "json"]).is_none());
        }
    }
}
