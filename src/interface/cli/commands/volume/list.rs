//! `swarmr volume ls`.

use swarmr_api_types::format::protection::{backup_age, replica_age};
use swarmr_api_types::format::{natural, word};
use swarmr_api_types::image::NodeError;
use swarmr_api_types::volume::{Volume, VolumeCopy};
use swarmr_client::{api, filters};
use swarmr_spec::Timestamp;

use crate::commands::volume_names::VolumeNames;
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::size_or_unknown;

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Driver}}\t{{.Node}}\t{{.Status}}\t{{.Size}}\t{{.Tasks}}\t{{.Reason}}\t{{.Replica}}\t{{.Backup}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("Node", "NODE"),
        ("Status", "STATUS"),
        ("Size", "SIZE"),
        ("Tasks", "TASKS"),
        ("Services", "SERVICES"),
        ("Reason", "REASON"),
        ("Replica", "REPLICA"),
        ("Backup", "BACKUP"),
    ],
};

pub(super) async fn run(
    context: &Context,
    args: &ListArgs,
    names: &VolumeNames<'_>,
) -> Result<(), Failure> {
    // The name filter matches any part of a name, so it needs no prefix.
    let all = args.filters.iter().cloned();
    let (mut filter_pairs, others): (Vec<_>, Vec<_>) = all.partition(|(key, _)| key == "name");
    filter_pairs.extend(context.scoped_filters(&others).await?);
    let filters = filters(&filter_pairs).unwrap_or_default();
    let query = [
        ("size", if args.quiet { "0" } else { "1" }),
        ("filters", &filters),
    ];
    let mut list = context.call(api::volumes::list().query(&query)).await?;
    list.volumes.retain(|it| names.is_selected(&it.name));
    context
        .scope
        .retain_and_shorten(&mut list.volumes, |it| &mut it.name);
    for volume in &mut list.volumes {
        let tasks = volume.copies.iter_mut().flat_map(|copy| &mut copy.tasks);
        context.scope.shorten(tasks.chain(&mut volume.services));
    }
    list.volumes
        .sort_by(|left, right| natural::compare(&left.name, &right.name));
    // With --quiet each name appears once, so that the output can be passed to other commands.
    let per_volume = if args.quiet { 1 } else { usize::MAX };
    let now = context.now();
    let rows: Vec<Data> = list
        .volumes
        .iter()
        .flat_map(|volume| {
            volume
                .copies
                .iter()
                .take(per_volume)
                .map(move |copy| row(volume, copy, now))
        })
        .collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)?;
    for NodeError { hostname, error } in &list.errors {
        context.say(&format!(
            "warning: the sizes on node {hostname} are unknown: {error}"
        ));
    }
    Ok(())
}

fn row(volume: &Volume, copy: &VolumeCopy, now: Timestamp) -> Data {
    // Replicas and backups are of the bound copy. An unbound volume has backups of the copies in use.
    let bound = Some(volume).filter(|it| it.node_id == Some(copy.node_id));
    let replica = bound.map(|volume| replica_age(volume, now));
    let in_use = Some(volume).filter(|it| it.node_id.is_none() && !copy.tasks.is_empty());
    let backup = bound.or(in_use).map(|volume| backup_age(volume, now));
    format::row([
        ("Name", volume.name.clone().into()),
        ("Driver", copy.driver.clone().into()),
        ("Node", copy.node.clone().into()),
        ("Status", word(&copy.status).into()),
        ("Size", size_or_unknown(copy.size).into()),
        ("Tasks", copy.tasks.join(", ").into()),
        ("Services", volume.services.join(", ").into()),
        (
            "Reason",
            copy.reason.as_ref().map(word).unwrap_or_default().into(),
        ),
        ("Replica", replica.unwrap_or_default().into()),
        ("Backup", backup.unwrap_or_default().into()),
    ])
}
