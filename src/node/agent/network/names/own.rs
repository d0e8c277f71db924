//! The names that lead a starting task to itself, so that its health check does not reach another task.
//!
//! The resolver looks first at the names of a client's stack. Such a task gets a scope of its own in that
//! place, with a copy of them.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_net::dns::Table;
use swarmr_spec::TaskId;
use swarmr_state::assignment::{Assignment, DesiredPhase};

use super::records::{Naming, Records};

/// Adds the scopes to `table`, whose clients must be complete and whose networks are those of
/// `assignment`.
pub(crate) fn add_own_names(table: &mut Table, assignment: &Assignment) {
    // A held task counts too, because it may start before this table is replaced.
    let tasks = assignment.tasks.iter();
    let wanted = tasks.filter(|it| matches!(it.want, DesiredPhase::Ready | DesiredPhase::Running));
    let wanted: BTreeSet<TaskId> = wanted.map(|task| task.id).collect();
    let mut keys = BTreeMap::new();
    for (network, dns) in assignment.networks.iter().zip(&mut table.networks) {
        for service in network.services.iter().filter(|it| it.reaches_starting) {
            let endpoints = service.endpoints.iter();
            for endpoint in endpoints.filter(|it| !it.serving && wanted.contains(&it.task)) {
                let mut own = Records::default();
                for name in Naming::All.names(&service.name, &service.namespace, &service.aliases) {
                    own.add(&name, &[endpoint.address]);
                }
                let client = table.clients.get(&endpoint.address);
                let stack = client.and_then(|it| dns.stacks.get(it.stack.as_ref()?));
                let mut scope = stack.cloned().unwrap_or_default();
                scope.names.extend(own.into_scope(network).names);
                // No stack has this key, because no namespace has such a name.
                let key = format!("#/{}", endpoint.task);
                dns.stacks.insert(key.clone(), scope);
                keys.insert(endpoint.address, key);
            }
        }
    }
    for (address, key) in keys {
        table.clients.entry(address).or_default().stack = Some(key);
    }
}
