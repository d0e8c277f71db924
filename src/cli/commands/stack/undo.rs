//! Rolls back a stack after a failed deployment.

use std::collections::BTreeMap;

use swarmr_api_types::{Network, Service};
use swarmr_client::deploy::{
    ChangeLog, DeployedService, StackObjects, deploy_services, remove_services,
    restore_stack_objects, stack_services,
};
use swarmr_spec::ServiceSpec;

use crate::connect::context::Context;
use crate::output::failure::Failure;

/// Restores the specs in `previous`, recreates removed services and removes new ones, and does the same
/// for selector services and network policies. New secrets, configs and networks are left in place, unused.
pub(super) async fn undo(
    context: &Context,
    stack: &str,
    previous: &[Service],
    previous_objects: &StackObjects,
    change_log: &mut ChangeLog<'_>,
) -> Result<Vec<DeployedService>, Failure> {
    let client = &context.client;
    let current = stack_services(client, stack).await?;
    let networks: Vec<Network> = context.get(&["networks"], &[]).await?;
    let networks: BTreeMap<String, String> = networks
        .into_iter()
        .map(|network| (network.id, network.name))
        .collect();
    let is_new = |service: &&Service| !previous.iter().any(|it| it.spec.name == service.spec.name);
    let new = current.iter().filter(is_new).cloned().collect();
    remove_services(client, new, None, change_log).await?;
    restore_stack_objects(client, stack, previous_objects, change_log).await?;
    let mut specs = Vec::new();
    for service in previous {
        let mut spec = ServiceSpec::clone(&service.spec);
        for network in &mut spec.task_template.networks {
            if let Some(name) = networks.get(&network.target) {
                network.target.clone_from(name);
            }
        }
        specs.push((spec, client));
    }
    // They are restored together, because a route may have moved between them.
    Ok(deploy_services(specs, &current, &[], &networks, change_log).await?)
}
