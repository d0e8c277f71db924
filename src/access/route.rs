//! HTTP routes. A host belongs to all services that have routes for it, because browsers send its
//! cookies and credentials to every path.

use swarmr_spec::routing::ANY_HOST;
use swarmr_state::Op;

use crate::{Denied, Policy};

impl Policy<'_> {
    /// Authorizes the routes that an operation adds or changes. Routes that a service already has
    /// are not checked, so an admin can share a host with a service that operators manage.
    pub(crate) fn added_routes(&self, op: &Op) -> Result<(), Denied> {
        let Some((id, routes)) = self.state.added_routes(op) else {
            return Ok(());
        };
        for route in &routes {
            let address = route.address();
            if route.host == ANY_HOST {
                self.cluster_wide("a route for all hosts")?;
            }
            let sharing = self.state.services_sharing_host(&route.host);
            for other in sharing.into_iter().filter(|other| other.id != id) {
                self.existing_service(other).map_err(|it| {
                    it.about(format_args!("route {address} is on another service's host"))
                })?;
            }
            for name in route.secrets() {
                self.secret(name)
                    .map_err(|it| it.about(format_args!("route {address} uses secret {name}")))?;
            }
        }
        Ok(())
    }
}
