//! The routes of a service, from `Swarmr.Routes` and from its labels.

use std::collections::BTreeSet;

use super::HttpRoute;
use crate::ServiceSpec;

/// The service label for clients that cannot set `Swarmr.Routes`. It holds one route in the
/// command-line syntax. Further routes go in labels named `swarmr.route.NAME`.
pub const LABEL: &str = "swarmr.route";

fn is_route_label(key: &str) -> bool {
    let rest = key.strip_prefix(LABEL);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

impl ServiceSpec {
    /// Returns the routes of `Swarmr.Routes`, followed by those of well-formed route labels.
    pub fn routes(&self) -> Vec<HttpRoute> {
        let listed = self.listed_routes().iter().cloned();
        listed.chain(self.routes_from_labels()).collect()
    }

    /// Returns whether a route forwards to a port to which none of `older` does.
    pub fn adds_route_port(&self, older: &Self) -> bool {
        let ports = |spec: &Self| -> BTreeSet<u16> {
            let routes = spec.routes().into_iter();
            routes
                .filter(|it| it.redirect_to.is_none())
                .map(|it| it.port)
                .collect()
        };
        !ports(self).is_subset(&ports(older))
    }

    pub fn has_routes(&self) -> bool {
        !self.listed_routes().is_empty() || self.routes_from_labels().next().is_some()
    }

    /// Removes the routes for which `keep` returns false, including their labels.
    pub fn retain_routes(&mut self, keep: impl Fn(&HttpRoute) -> bool) {
        if let Some(extension) = &mut self.swarmr {
            extension.routes.retain(&keep);
        }
        self.labels.retain(|key, text| {
            let is_removed = || text.parse::<HttpRoute>().is_ok_and(|route| !keep(&route));
            !(is_route_label(key) && is_removed())
        });
    }

    /// Replaces each secret name in the routes for which `rename` returns a new one.
    pub fn rename_route_secrets(&mut self, rename: impl Fn(&str) -> Option<String>) {
        self.change_routes(&|route| route.rename_secrets(&rename));
    }

    /// Like [`Self::rename_route_secrets`], for the names of authentication services.
    pub fn rename_auth_services(&mut self, rename: impl Fn(&str) -> Option<String>) {
        self.change_routes(&|route| route.rename_auth_service(&rename));
    }

    /// A label is rewritten only if its route changes.
    fn change_routes(&mut self, change: &dyn Fn(&mut HttpRoute)) {
        for route in self.swarmr.iter_mut().flat_map(|it| &mut it.routes) {
            change(route);
        }
        let labels = self.labels.iter_mut();
        for (_, text) in labels.filter(|(key, _)| is_route_label(key)) {
            let Ok(written) = text.parse::<HttpRoute>() else {
                continue;
            };
            let mut route = written.clone();
            change(&mut route);
            if route != written {
                *text = route.to_string();
            }
        }
    }

    /// Returns the routes of `Swarmr.Routes`.
    pub fn listed_routes(&self) -> &[HttpRoute] {
        self.swarmr.as_ref().map_or(&[], |it| &it.routes)
    }

    /// Returns the names and values of the route labels.
    pub fn route_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        self.labels.iter().filter(|(key, _)| is_route_label(key))
    }

    fn routes_from_labels(&self) -> impl Iterator<Item = HttpRoute> {
        self.route_labels()
            .filter_map(|(_, text)| text.parse().ok())
    }
}
