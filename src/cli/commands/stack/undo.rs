//! Brings a stack back to what it was before a deployment that failed.

use std::collections::BTreeMap;

use swarmr_api_types::{Network, Service};
use swarmr_client::deploy::{Journal, Settled, members, place_service, remove_services};
use swarmr_spec::ServiceSpec;

use crate::connect::context::Context;
use crate::output::failure::Failure;

/// Gives the services of `former` the specs that they had, makes those again that were removed, and
/// removes those that are new. Secrets, configs and networks stay: nothing uses them then.
pub(super) async fn undo(
    context: &Context,
    stack: &str,
    former: &[Service],
    journal: &mut Journal<'_>,
) -> Result<Vec<Settled>, Failure> {
    let client = &context.client;
    let now = members(client, stack).await?;
    let networks: Vec<Network> = context.get(&["networks"], &[]).await?;
    let networks: BTreeMap<String, String> = networks
        .into_iter()
        .map(|network| (network.id, network.name))
        .collect();
    let is_new = |service: &&Service| !former.iter().any(|it| it.spec.name == service.spec.name);
    let new = now.iter().filter(is_new).cloned().collect();
    remove_services(client, new, None, journal).await?;
    let mut settled = Vec::new();
    for service in former {
        let mut spec = ServiceSpec::clone(&service.spec);
        for network in &mut spec.task_template.networks {
            if let Some(name) = networks.get(&network.target) {
                network.target.clone_from(name);
            }
        }
        let there = now.iter().find(|it| it.spec.name == spec.name);
        settled.push(place_service(client, spec, there, &networks, journal).await?);
    }
    Ok(settled)
}
