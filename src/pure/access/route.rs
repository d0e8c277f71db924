//! HTTP routes. A host belongs to all services that have routes for it, because browsers send its
//! cookies and credentials to every path.

use swarmr_spec::TaskId;
use swarmr_spec::routing::ANY_HOST;
use swarmr_state::Op;
use swarmr_state::objects::pod::TaskMetadata;

use crate::{Denied, Policy};

impl Policy<'_> {
    /// Refuses labels with which a task would join a reserved authentication service.
    pub(crate) fn relabelled_task(
        &self,
        id: TaskId,
        metadata: &TaskMetadata,
    ) -> Result<(), Denied> {
        let state = self.state;
        let Some(task) = state.task(id) else {
            return Ok(());
        };
        self.authentication(state.namespace_of_service(task.service), |name| {
            state
                .task_selector(name)
                .is_some_and(|selector| state.would_select(selector, task, metadata))
        })
    }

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
