//! The volume bindings of services that change between Docker Swarm and swarmr.

use std::collections::BTreeSet;

use swarmr_api_types::volume::{CopyStatus, Volume};
use swarmr_client::api;
use swarmr_compose::import::{Item, Note};

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

async fn list(context: &Context, key: &str, value: &str) -> Result<Vec<Volume>, Failure> {
    let filters = serde_json::json!({ key: [value] }).to_string();
    let request = api::volumes::list().query(&[("filters", &filters)]);
    let list = context.call(request).await?;
    Ok(list.volumes)
}

/// Binds the volumes of a service that is about to be created to the nodes that have their data.
pub(super) async fn bind(context: &Context, item: &Item) -> Result<(), Failure> {
    for note in &item.notes {
        let Note::Bound { volume, node } = note else {
            continue;
        };
        let known = list(context, "name", volume).await?;
        let other = known
            .iter()
            .find(|it| it.name == *volume && it.node_id.is_some() && it.node != *node);
        if let Some((other, user)) = other.and_then(|it| Some((&it.node, it.services.first()?))) {
            let text = format!(
                "service {} has its volume {volume} on node {node}, but service {user} uses a volume of that name on node {other}",
                item.name
            );
            return Err(Failure::new(Exit::Conflict, text)
                .next("Give one of the two volumes another name."));
        }
        let request = api::volumes::bind(volume).query(&[("node", node)]);
        context.client.execute(request).await?;
    }
    Ok(())
}

/// Returns the node that has all of a service's volumes, so that Docker Swarm can start the service
/// there. Returns `None` if it has no volumes, or has them on several nodes.
pub(super) async fn bound_node(
    context: &Context,
    service: &str,
) -> Result<Option<String>, Failure> {
    let volumes = list(context, "service", service).await?;
    if let Some(moving) = volumes.iter().find(|it| it.moving.is_some()) {
        let failure = Failure::new(
            Exit::Conflict,
            format!("volume {} is being moved", moving.name),
        );
        return Err(failure.next(
            "Wait until the move has finished, or cancel it with \"swarmr volume move --cancel\".",
        ));
    }
    let copies = volumes.iter().flat_map(|it| {
        it.copies
            .iter()
            .filter(|copy| Some(copy.node_id) == it.node_id)
    });
    let bound = copies.filter(|copy| copy.status == CopyStatus::Bound);
    let mut nodes: BTreeSet<&str> = bound.map(|copy| copy.node.as_str()).collect();
    if nodes.len() > 1 {
        let locations: Vec<String> = volumes
            .iter()
            .map(|it| format!("{} on {}", it.name, it.node))
            .collect();
        context.say(&format!(
            "warning: Docker Swarm cannot keep each task of {service} with its volume, and may start them on empty \
             ones. The data stays where it is: {}",
            locations.join(", ")
        ));
        return Ok(None);
    }
    Ok(nodes.pop_first().map(str::to_owned))
}
