//! Determines which node-local data a service's containers have.

use std::collections::BTreeSet;

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::template::{TemplateFields, expand};
use swarmr_spec::volume::NameScope;

use super::swarm::{Service, Swarm, Task};

/// Returns the local named volumes that the service writes to.
pub(super) fn volumes(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    let written = spec.named_volumes().filter(|mount| is_written(mount));
    written.filter(|mount| !mount.keeps_no_local_data() && mount.name_scope() != NameScope::Task)
}

/// Returns the volumes that tie a slot of the service to a node, as pairs of volume name and host
/// name. Returns `None` if a volume is on several nodes, or if another service has different data
/// under the same name.
pub(super) fn bindings(
    docker_swarm: &Swarm,
    service: &Service,
    spec: &ServiceSpec,
) -> Option<Vec<(String, String)>> {
    let own = locations(docker_swarm, service, spec);
    let others = docker_swarm
        .services
        .iter()
        .filter(|other| other.id != service.id);
    let all: BTreeSet<_> = others
        .flat_map(|it| locations(docker_swarm, it, &it.spec))
        .chain(own.clone())
        .collect();
    let is_unique =
        |(name, _): &(String, String)| all.iter().filter(|(other, _)| other == name).count() == 1;
    let binds = |mount: &Mount| match mount.name_scope() {
        NameScope::Service => spec.is_single(),
        NameScope::Slot => !spec.is_global(),
        NameScope::Node | NameScope::Task => false,
    };
    (volumes(spec).all(binds) && own.iter().all(is_unique)).then(|| own.into_iter().collect())
}

/// Returns a slot number that has its own volume but exceeds the replica count. The imported
/// service would not have that slot.
pub(super) fn slot_beyond_replicas(
    docker_swarm: &Swarm,
    service: &Service,
    spec: &ServiceSpec,
) -> Option<u64> {
    let replicas = spec
        .replicas()
        .filter(|_| volumes(spec).any(|it| it.name_scope() == NameScope::Slot))?;
    let current = tasks(docker_swarm, service)
        .into_iter()
        .filter(|task| task.is_there());
    current.map(|task| task.slot).find(|slot| *slot > replicas)
}

/// Returns the names of the local volumes of the service's tasks, with the host names of their
/// nodes.
fn locations(
    docker_swarm: &Swarm,
    service: &Service,
    spec: &ServiceSpec,
) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    for task in tasks(docker_swarm, service) {
        let fields = TemplateFields {
            service_id: service.id.clone(),
            service_name: spec.name.clone(),
            service_labels: spec.labels.clone(),
            task_slot: task.slot.to_string(),
            ..TemplateFields::default()
        };
        let names = volumes(spec).filter_map(|mount| expand(&mount.source, &fields).ok());
        found.extend(
            names.filter_map(|name| Some((name, docker_swarm.hostname(&task.node_id)?.to_owned()))),
        );
    }
    found
}

/// Returns the mounts that an old and a new container would both write to: volumes of any kind, and
/// host directories.
pub(super) fn shared(spec: &ServiceSpec) -> Vec<&str> {
    let mounts = spec.task_template.container_spec.mounts.iter();
    let shared = mounts.filter(|mount| {
        let is_socket = mount.source.ends_with(".sock");
        let is_kernels = ["/proc", "/sys", "/dev"].iter().any(|folder| {
            mount.source == *folder || mount.source.starts_with(&format!("{folder}/"))
        });
        is_written(mount) && mount.kind.as_deref() != Some("tmpfs") && !is_socket && !is_kernels
    });
    shared.map(|mount| mount.source.as_str()).collect()
}

/// Returns the targets of the volumes that another service of Docker Swarm writes to as well.
pub(super) fn with_other_writers(docker_swarm: &Swarm, service: &Service) -> Vec<String> {
    let others = docker_swarm.services.iter();
    let written: BTreeSet<&str> = others
        .filter(|other| other.id != service.id)
        .flat_map(|other| shared(&other.spec))
        .collect();
    let mounts = service.spec.named_volumes();
    mounts
        .filter(|mount| is_written(mount) && written.contains(mount.source.as_str()))
        .map(|mount| mount.target.clone())
        .collect()
}

/// Returns the service's current tasks, or its earlier ones if it has none.
fn tasks<'a>(docker_swarm: &'a Swarm, service: &Service) -> Vec<&'a Task> {
    let tasks = docker_swarm
        .tasks
        .iter()
        .filter(|task| task.service_id == service.id);
    let (current, ended): (Vec<_>, Vec<_>) = tasks.partition(|task| task.is_there());
    if current.is_empty() { ended } else { current }
}

/// Returns the host names of the nodes of the service's current tasks, or of its earlier tasks if
/// it has none.
pub(super) fn nodes<'a>(docker_swarm: &'a Swarm, service: &Service) -> Vec<&'a str> {
    let nodes = tasks(docker_swarm, service)
        .into_iter()
        .filter_map(|it| docker_swarm.hostname(&it.node_id));
    nodes.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns whether the service already has a constraint that selects a host name.
pub(super) fn is_pinned(spec: &ServiceSpec) -> bool {
    let mut constraints = spec.task_template.constraints().iter();
    constraints.any(|it| selects_hostname(it))
}

pub(super) fn selects_hostname(constraint: &str) -> bool {
    constraint.trim_start().starts_with("node.hostname") && constraint.contains("==")
}

fn is_written(mount: &Mount) -> bool {
    !mount.read_only && !mount.source.is_empty()
}
