//! Authorization of callers whose roles are limited to namespaces.
//!
//! Such a caller is subject to the rules for operators, without the allowed host paths. In addition,
//! an object must be in one of its namespaces, and may refer only to objects of the same namespace.

mod conceal;
mod delegation;
mod references;

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::command::ServiceChange;
use swarmr_state::{Op, State};

pub use self::conceal::{conceal, conceal_rejection};
pub use self::delegation::delegate;
pub(crate) use self::references::{References, is_anonymous_volume};
use crate::{Denied, Policy};

/// Authorizes the dry run of a change to a service. It needs no more than the viewer role, but its
/// result must not depend on objects that the caller cannot see.
pub fn dry_run(roles: &NamespaceRoles, op: &Op, state: &State) -> Result<(), Denied> {
    for service in state.affected_services(op) {
        require(roles, ClientRole::Viewer, state, "service", service.name())?;
    }
    let spec = match op {
        Op::CreateService { spec, .. } => &**spec,
        Op::UpdateService { change, .. } => match &**change {
            ServiceChange::Spec(spec) => spec,
            ServiceChange::RollBack => return Ok(()),
        },
        _ => return Ok(()),
    };
    let namespace = require(roles, ClientRole::Viewer, state, "service", &spec.name)?;
    References::new(state, namespace).service(spec)
}

/// Returns the namespace of the object with this kind and name, if the caller has the role `needs`
/// in it. The result does not depend on whether the object exists.
fn require<'a>(
    roles: &NamespaceRoles,
    needs: ClientRole,
    state: &'a State,
    kind: &str,
    name: &'a str,
) -> Result<&'a str, Denied> {
    let namespace = state.namespace_of(name);
    let why = match roles.role_in(namespace) {
        Some(role) if role >= needs => return Ok(namespace),
        Some(_) => format!("{kind} {name} is in namespace {namespace}"),
        None => format!(
            "{kind} {name} is outside your namespaces; the names in a namespace start with \
             NAMESPACE_, which swarmr --namespace adds"
        ),
    };
    Err(Denied { needs, why })
}

impl Policy<'_> {
    /// Checks that the caller may change an object with this name. If its roles are limited to
    /// namespaces, also returns the checks for what the object refers to.
    pub(crate) fn own<'a>(
        &'a self,
        kind: &str,
        name: &'a str,
    ) -> Result<Option<References<'a>>, Denied> {
        let Some(roles) = self.namespaces else {
            return Ok(None);
        };
        let namespace = require(roles, ClientRole::Operator, self.state, kind, name)?;
        Ok(Some(References::new(self.state, namespace)))
    }

    /// Denies a request that affects an object which the caller cannot see, without naming it.
    pub(crate) fn visible(&self, kind: &str, name: &str) -> Result<(), Denied> {
        let namespace = self.state.namespace_of(name);
        if self
            .namespaces
            .is_some_and(|it| it.role_in(namespace).is_none())
        {
            Err(Denied::admin_required(format!(
                "it affects a {kind} of another namespace"
            )))
        } else {
            Ok(())
        }
    }

    /// Denies a request that concerns the cluster as a whole, if the caller's roles are limited to
    /// namespaces.
    pub(crate) fn cluster_wide(&self, what: &str) -> Result<(), Denied> {
        self.namespaces.map_or(Ok(()), |_| {
            Err(Denied::outside_namespaces(ClientRole::Operator, what))
        })
    }
}
