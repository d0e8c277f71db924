//! Returns a stack to earlier specs, for `stack rollback` and after a failed `stack deploy --rollback`.

use std::collections::BTreeMap;

use swarmr_api_types::Service;
use swarmr_api_types::release::ReleaseSpecs;
use swarmr_compose::compare::with_network_names;
use swarmr_compose::order;
use swarmr_spec::ServiceSpec;

use super::objects::{self, StackObjects};
use super::services::shares_a_port;
use super::{
    ChangeLog, DeployError, DeployedService, Deployment, deploy_services, remove_services,
    stack_services,
};
use crate::{Client, api};

/// Returns the stack to what it was before a deployment. New secrets, configs and networks are left in
/// place, unused.
pub async fn undo(
    client: &Client,
    stack: &str,
    deployment: &Deployment,
    change_log: &mut ChangeLog<'_>,
) -> Result<Vec<DeployedService>, DeployError> {
    let objects = &deployment.previous_objects;
    let services = deployment.previous.iter();
    let specs = ReleaseSpecs {
        services: services.map(|it| ServiceSpec::clone(&it.spec)).collect(),
        selector_services: objects::specs(&objects.selectors),
        network_policies: objects::specs(&objects.policies),
    };
    restore(client, stack, &specs, change_log).await
}

/// Restores `specs`, and removes the stack's other services, selector services and network policies. The
/// order is that of a deployment with `--prune`.
pub(super) async fn restore(
    client: &Client,
    stack: &str,
    specs: &ReleaseSpecs,
    change_log: &mut ChangeLog<'_>,
) -> Result<Vec<DeployedService>, DeployError> {
    let current = stack_services(client, stack).await?;
    let networks = client.call(api::networks::list()).await?;
    let networks: BTreeMap<String, String> = networks
        .into_iter()
        .map(|network| (network.id, network.name))
        .collect();
    let StackObjects {
        selectors,
        policies,
    } = StackObjects::of(client, stack).await?;
    objects::ensure(client, &specs.network_policies, &policies, change_log).await?;
    objects::prune(client, &specs.selector_services, &selectors, change_log).await?;

    let mut services = Vec::new();
    for spec in &specs.services {
        let mut spec = with_network_names(spec, &networks);
        // Without the field, the daemon would keep the extensions of the current spec.
        spec.swarmr.get_or_insert_default();
        services.push(spec);
    }
    order::volume_owners_first(&mut services);
    // A release leaves out a service that has only the stack's label, and not its prefix.
    let prefix = format!("{stack}_");
    let is_obsolete = |service: &&Service| {
        let name = &service.spec.name;
        name.starts_with(&prefix) && services.iter().all(|it| it.name != *name)
    };
    let obsolete: Vec<Service> = current.iter().filter(is_obsolete).cloned().collect();
    // Those that hold a port are removed earlier.
    let mut removed_last = obsolete.clone();
    removed_last.retain(|old| !services.iter().any(|spec| shares_a_port(&old.spec, spec)));
    let services = services.into_iter().map(|spec| (spec, client)).collect();
    let deployed = deploy_services(services, &current, &obsolete, &networks, change_log).await?;
    remove_services(client, removed_last, None, change_log).await?;

    objects::ensure(client, &specs.selector_services, &selectors, change_log).await?;
    objects::prune(client, &specs.network_policies, &policies, change_log).await?;
    Ok(deployed)
}
