//! `stack rm --volumes`: finds and deletes a stack's own volumes.

use swarmr_api_types::Service;
use swarmr_api_types::volume::Volume;
use swarmr_client::api;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::service::{Labels, STACK_LABEL};
use swarmr_spec::volume_name::NamePattern;

use crate::connect::context::Context;
use crate::output::failure::Failure;

/// Deletes the volumes of a stack whose `services` have been removed. Returns their number.
///
/// A volume without the stack's prefix stays, because every stack from the same file mounts it.
pub(super) async fn remove(
    context: &Context,
    stack: &str,
    services: &[Service],
) -> Result<usize, Failure> {
    let prefix = format!("{stack}_");
    let list = context.call(api::volumes::list()).await?;
    let mut removed = 0;
    let mut failures = Vec::new();
    for Volume { name, .. } in &list.volumes {
        let is_own = match (
            is_declared(stack, services, name),
            name.starts_with(&prefix),
        ) {
            (None, false) => continue,
            (None, true) => is_labelled(context, stack, name).await,
            (Some(is_declared), has_prefix) => Ok(is_declared && has_prefix),
        };
        match is_own {
            Ok(true) => {}
            Ok(false) => {
                context.say(&format!("Keeping volume {name}: it is not the stack's own"));
                continue;
            }
            Err(failure) => {
                failures.push(failure);
                continue;
            }
        }
        let request = api::volumes::remove(name.as_str());
        match context.client.execute(request).await {
            Ok(()) => {
                removed += 1;
                context.print(&format!("Removed volume {name}\n"))?;
            }
            Err(error) => failures.push(error.into()),
        }
    }
    if removed > 0 {
        context.say("\"swarmr volume undelete VOLUME\" brings one back, by default for 7 days.");
    }
    Failure::join(failures).map(|()| removed)
}

/// Returns whether the services mount a volume as the stack's and not as external, or `None` if they
/// do not mount it.
fn is_declared(stack: &str, services: &[Service], volume: &str) -> Option<bool> {
    let mounts = services.iter().flat_map(|service| {
        let mounts = service.spec.named_volumes();
        mounts.filter(move |mount| NamePattern::of(mount, &service.spec).matches(volume))
    });
    mounts
        .map(|mount| has_label(&mount.option_map(MountOption::VolumeLabels), stack))
        .min()
}

/// Asks the nodes, for a volume of an earlier release or of a stack that is already removed.
async fn is_labelled(context: &Context, stack: &str, name: &str) -> Result<bool, Failure> {
    let filters = serde_json::json!({"name": [name]}).to_string();
    let query = [("size", "1"), ("filters", filters.as_str())];
    let list = context.call(api::volumes::list().query(&query)).await?;
    let volumes = list.volumes.iter().filter(|volume| volume.name == name);
    let mut copies = volumes.flat_map(|volume| &volume.copies);
    if copies.any(|copy| has_label(&copy.labels, stack)) {
        return Ok(true);
    }
    list.errors.first().map_or(Ok(false), |node| {
        let message = format!(
            "cannot inspect volume {name} on {}: {}",
            node.hostname, node.error
        );
        Err(Failure::error(message).next("Run the command again when the node is back."))
    })
}

fn has_label(labels: &Labels, stack: &str) -> bool {
    labels.get(STACK_LABEL).is_some_and(|owner| owner == stack)
}
