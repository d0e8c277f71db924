//! Lists every place that tasks write to, and the built images, with their last backups and replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarmr_api_types::coverage::{Coverage, DataKind};
use swarmr_api_types::protection::render_backups;
use swarmr_protocol::image::copies::{ImageUse, is_published};
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::protection::Setting;
use swarmr_spec::volume::NameScope;
use swarmr_spec::{NodeId, Timestamp, build};
use swarmr_state::objects::volume::{BindProgress, VolumeUse};
use swarmr_state::{Service, State, Task};

use crate::daemon::Control;

/// Paths of a host that hold no data.
const SYSTEM_PATHS: [&str; 7] = [
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/var/run",
    "/etc/localtime",
    "/etc/timezone",
];

/// Returns one row for each volume or path on each node.
pub fn of_mounts(state: &State) -> Vec<Coverage> {
    let mut rows = Rows {
        state,
        all: BTreeMap::new(),
    };
    for volume in state.volumes() {
        if let Some(binding) = volume
            .binding
            .as_ref()
            .filter(|it| it.progress != BindProgress::Reserved)
        {
            rows.volume(DataKind::Volume, &volume.name, Some(binding.node));
        }
    }
    for record in state
        .protections()
        .filter_map(|it| state.unbound_protection(&it.name))
    {
        for node in record.copies.keys().filter(|_| record.host_path.is_none()) {
            rows.volume(DataKind::UnboundVolume, &record.name, Some(*node));
        }
    }
    for service in state
        .services()
        .filter(|it| it.spec.mounts().next().is_some() && !it.spec.is_temporary())
    {
        rows.add_service(service);
    }
    for node in state.nodes() {
        for (id, target) in &node.description.anonymous_volumes {
            // The spec's own mounts are listed already, and a pod expects to keep only what is in them.
            let service = state.service(*id).filter(|it| {
                (!it.spec.is_workload() || it.spec.mounts().any(|mount| should_keep(mount, target)))
                    && !it.spec.is_temporary()
                    && it.spec.mounts().all(|mount| mount.target != *target)
            });
            if let Some(service) = service {
                rows.path(DataKind::AnonymousVolume, service, target, Some(node.id));
            }
        }
    }
    rows.all.into_values().collect()
}

/// Returns the row of an image, unless a registry has it. `state` is unrestricted.
pub async fn of_image(control: &dyn Control, state: &State, image: ImageUse) -> Option<Coverage> {
    let holders = control.image_holders(&image.reference).await;
    let last_backup = image_backup_time(state, &image.reference);
    let is_local =
        !holders.is_empty() && !holders.iter().any(|it| is_published(&image.reference, it));
    (is_local || last_backup.is_some() || build::is_internal(&image.reference)).then(|| Coverage {
        kind: DataKind::Image,
        name: image.reference,
        services: vec![image.service],
        nodes: Vec::from_iter(BTreeSet::from_iter(
            holders.into_iter().map(|it| it.hostname),
        )),
        last_backup,
        ..Coverage::default()
    })
}

fn image_backup_time(state: &State, reference: &str) -> Option<Timestamp> {
    let backups = state.image_backups(reference);
    backups.filter_map(|(_, backup)| backup.stored_at).max()
}

struct Rows<'a> {
    state: &'a State,
    all: BTreeMap<(DataKind, String, Option<NodeId>), Coverage>,
}

impl Rows<'_> {
    fn add_service(&mut self, service: &Service) {
        let state = self.state;
        // A stopped service or a finished job has left its data where it ran.
        let placed = || {
            state
                .tasks_of(service.id)
                .filter(|task| task.node.is_some_and(|it| state.node(it).is_some()))
        };
        let is_live = |task: &Task| task.is_wanted() && !task.has_ended();
        let is_running = placed().any(|task| is_live(task));
        let mut nodes = BTreeSet::new();
        for task in placed().filter(|task| !is_running || is_live(task)) {
            nodes.insert(task.node);
            for used in state
                .task_volumes(task)
                .iter()
                .filter(|it| it.writable || it.is_local())
            {
                self.add_volume(service, used, task.node);
            }
        }
        if nodes.is_empty() {
            nodes.insert(None);
        }
        for mount in service.spec.mounts() {
            let is_declared = || service.spec.path_backup(&mount.target).is_some();
            let Some(kind) = path_kind(mount).filter(|_| !mount.read_only || is_declared()) else {
                continue;
            };
            for node in &nodes {
                self.path(kind, service, &mount.target, *node).disposable |= is_disposable(mount);
            }
        }
    }

    fn add_volume(&mut self, service: &Service, used: &VolumeUse, node: Option<NodeId>) {
        let state = self.state;
        let name = &used.name;
        let mount = service.spec.named_volumes().find(|it| it.source == *name);
        let is_external = state.is_network_volume(name)
            || mount.is_some_and(Mount::keeps_no_local_data)
            || state
                .claim_of(name)
                .is_some_and(|it| it.content.storage.is_some());
        let (kind, node) = match state
            .volume_binding(name)
            .filter(|it| used.bound_node().or(node) == Some(it.node))
        {
            Some(binding) if binding.progress == BindProgress::Reserved => return,
            Some(binding) => (DataKind::Volume, Some(binding.node)),
            None if is_external => (DataKind::ExternalVolume, None),
            None => (DataKind::UnboundVolume, node),
        };
        let row = self.volume(kind, name, node);
        row.disposable |= row.backups.is_none()
            && (mount.is_some_and(is_disposable)
                || mount
                    .is_some_and(|it| service.spec.path_backup(&it.target) == Some(Setting::Off)));
        // Services are added one after another.
        if row
            .services
            .last()
            .is_none_or(|last| last != service.name())
        {
            row.services.push(service.name().to_owned());
        }
    }

    fn path(
        &mut self,
        kind: DataKind,
        service: &Service,
        target: &str,
        node: Option<NodeId>,
    ) -> &mut Coverage {
        let name = service.spec.bind_backup_name(target);
        let mount = service.spec.mounts().find(|it| it.target == target);
        let record = self.state.protection(&name);
        let is_backed_up = record
            .zip(mount)
            .is_some_and(|(record, mount)| record.host_path.as_ref() == Some(&mount.source));
        let row = Coverage {
            name: target.to_owned(),
            stack: service.spec.stack().unwrap_or_default().to_owned(),
            services: vec![service.name().to_owned()],
            disposable: service.spec.path_backup(target) == Some(Setting::Off),
            ..row(
                self.state,
                kind,
                if is_backed_up { &name } else { "" },
                node,
            )
        };
        self.all
            .entry((kind, format!("{} {target}", service.name()), node))
            .or_insert(row)
    }

    fn volume(&mut self, kind: DataKind, name: &str, node: Option<NodeId>) -> &mut Coverage {
        let entry = self.all.entry((kind, name.to_owned(), node));
        entry.or_insert_with(|| row(self.state, kind, name, node))
    }
}

/// A policy alone does not count as a backup, and neither does a backup of another copy or of replaced content.
fn row(state: &State, kind: DataKind, name: &str, node: Option<NodeId>) -> Coverage {
    let mut row = Coverage {
        kind,
        name: name.to_owned(),
        nodes: node
            .map(|it| state.volume_host(name, it))
            .into_iter()
            .collect(),
        ..Coverage::default()
    };
    let Some(record) = state.protection(name) else {
        return row;
    };
    row.disposable = record.settings().backup == Some(Setting::Off);
    row.awaits_restore = record.awaits_restore || !record.abandoned_copies.is_empty();
    if kind == DataKind::Volume || state.volume_binding(name).is_none() {
        row.backups = render_backups(name, state);
    }
    if row.backups.is_some() {
        name.clone_into(&mut row.backup_name);
        row.last_backup = match kind {
            DataKind::Volume => record.backed_up_at(),
            _ => node.and_then(|node| record.copies.get(&node)?.last_success),
        };
    }
    row.last_replica = record
        .newest_snapshot()
        .filter(|_| kind == DataKind::Volume);
    row
}

/// Returns the kind of a mount that can hold data, unless it is a lasting named volume.
fn path_kind(mount: &Mount) -> Option<DataKind> {
    if mount.is_bind() {
        let source = Path::new(&mount.source);
        let is_system = SYSTEM_PATHS.iter().any(|it| source.starts_with(it))
            || source.extension().is_some_and(|it| it == "sock");
        return (!is_system).then_some(DataKind::BindMount);
    }
    let is_volume = matches!(mount.kind.as_deref(), None | Some("" | "volume"));
    (is_volume && (mount.source.is_empty() || mount.name_scope() == NameScope::Task))
        .then_some(DataKind::AnonymousVolume)
}

fn is_disposable(mount: &Mount) -> bool {
    mount.protection().backup == Some(Setting::Off)
        || mount
            .option_map(MountOption::DriverOptions)
            .get("type")
            .is_some_and(|it| it == "tmpfs")
}

/// Returns whether a container's author would expect the data at `path` to be stored in `mount`.
fn should_keep(mount: &Mount, path: &str) -> bool {
    let holds_data = mount.is_named_volume() || path_kind(mount).is_some();
    holds_data && !mount.read_only && Path::new(path).starts_with(&mount.target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writable_mount_of_data_should_keep_the_paths_below_it() {
        let bind = |source: &str, read_only| Mount {
            kind: Some("bind".to_owned()),
            source: source.to_owned(),
            target: "/data".to_owned(),
            read_only,
            ..Mount::default()
        };
        assert!(should_keep(&bind("/srv", false), "/data/rows"));
        assert!(!should_keep(&bind("/srv", false), "/database"));
        assert!(!should_keep(&bind("/srv", true), "/data/rows"));
        assert!(!should_keep(&bind("/run", false), "/data/rows"));
    }
}
