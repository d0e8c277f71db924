//! Decides which volumes a drill restores, which services it starts, and on which nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_api_types::coverage::DataKind;
use swarmr_protocol::load::Loads;
use swarmr_spec::drill::BackupTest;
use swarmr_spec::protection::Setting;
use swarmr_spec::taint::TaintEffect;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::{Node, Service, State};

use super::DrillError;
use crate::coverage;

/// A service that has backed-up volumes, or of which a copy starts.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) service: Arc<Service>,
    pub(super) test: BackupTest,
    /// Those that are restored.
    pub(super) volumes: BTreeSet<String>,
    pub(super) starts: bool,
}

/// Services that share volumes, and therefore a node.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) members: Vec<Member>,
    pub(super) volumes: BTreeSet<String>,
}

/// Returns the groups of a stack, and adds what they leave out to `warnings`.
pub(super) fn groups(
    state: &State,
    stack: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<Group>, DrillError> {
    let mut groups: Vec<Group> = Vec::new();
    for service in state.stack_services(stack) {
        let member = Member::of(state, service, warnings)?;
        if !member.starts && member.volumes.is_empty() {
            continue;
        }
        let mut group = Group {
            volumes: member.volumes.clone(),
            members: Vec::new(),
        };
        for other in groups.extract_if(.., |it| !it.volumes.is_disjoint(&member.volumes)) {
            group.volumes.extend(other.volumes);
            group.members.extend(other.members);
        }
        group.members.push(member);
        groups.push(group);
    }
    for row in coverage::of_mounts(state) {
        // An image's volume is in no spec.
        let is_undeclared = |service: &Arc<Service>| {
            row.services == [service.name()]
                && service.spec.mounts().all(|it| it.target != row.name)
        };
        if row.kind == DataKind::AnonymousVolume
            && row.lacks_backup()
            && state.stack_services(stack).any(is_undeclared)
        {
            warnings.push(format!("{row} is not tested: it is not backed up"));
        }
    }
    for group in &groups {
        for volume in &group.volumes {
            if state
                .unbound_protection(volume)
                .is_some_and(|it| it.copies.len() > 1)
            {
                warnings.push(format!(
                    "volume {volume} is on several nodes, and the backup of only one copy is tested"
                ));
            }
            if !group.started().any(|it| it.volumes.contains(volume)) {
                warnings.push(format!(
                    "volume {volume} is only restored: no service is started on it"
                ));
            }
        }
    }
    Ok(groups)
}

impl Member {
    fn of(
        state: &State,
        service: &Arc<Service>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, DrillError> {
        let spec = &*service.spec;
        let name = service.name();
        let mut volumes = BTreeSet::new();
        let mut is_stateful = false;
        for used in state.slot_volumes(service.id, spec).concat() {
            let volume = &used.name;
            let is_off = state
                .protection(volume)
                .is_some_and(|it| it.settings().backup == Some(Setting::Off));
            let reason = if state.namespace_of(volume) != state.namespace_of(name) {
                // The clients of the stack's namespace could read the copy.
                "it belongs to another namespace"
            } else if state.backup_policy(volume).is_some() {
                is_stateful |= used.writable;
                volumes.insert(used.name);
                continue;
            } else if is_off {
                continue;
            } else if !used.writable || !used.is_local() || !state.has_volume_data(volume) {
                "it is not backed up"
            } else {
                return Err(DrillError::NoPolicy(used.name));
            };
            warnings.push(format!("volume {volume} is not tested: {reason}"));
        }
        for (mount, _) in spec.backed_up_binds() {
            is_stateful |= !mount.read_only;
            volumes.insert(spec.bind_backup_name(&mount.target));
        }
        let test = spec.backup_test().cloned().unwrap_or_default();
        let is_job = spec.mode.is_job() || state.runs_once(service);
        let is_wanted = test
            .start
            .unwrap_or(is_stateful || !test.command.is_empty());
        if is_job && !test.command.is_empty() {
            warnings.push(format!(
                "the check command of service {name} is not run, because a drill runs no jobs"
            ));
        }
        let starts = is_wanted && !is_job;
        for mount in spec
            .mounts()
            .filter(|it| !it.is_named_volume() && (starts || !it.read_only))
        {
            if !matches!(mount.kind.as_deref(), Some("tmpfs" | "image"))
                && spec.path_backup(&mount.target).is_none()
            {
                warnings.push(format!(
                    "mount {} of service {name} is not tested: it is not backed up",
                    mount.target
                ));
            }
        }
        Ok(Self {
            service: service.clone(),
            test,
            volumes,
            starts,
        })
    }

    pub(super) fn error(&self, problem: String) -> DrillError {
        let service = self.service.name().to_owned();
        DrillError::Service { service, problem }
    }
}

impl Group {
    pub(super) fn started(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| it.starts)
    }

    /// Chooses among the nodes on which the originals may run, because constraints can restrict where data goes.
    pub(super) fn choose_node(
        &self,
        state: &State,
        loads: &Loads,
        bytes: u64,
    ) -> Result<NodeId, DrillError> {
        let free_bytes = |node: &Node| {
            let disk = loads.nodes.get(&node.id)?.engine_disk?;
            Some(disk.total_bytes.saturating_sub(disk.used_bytes))
        };
        // The margin is for what production and the copies write meanwhile.
        let needed = bytes.saturating_add(bytes / 4);
        let eligible = state.nodes().filter(|node| {
            node.takes_tasks()
                && free_bytes(node).is_none_or(|free| free >= needed)
                && self
                    .members
                    .iter()
                    .all(|it| may_run(node, &it.service.spec))
        });
        let best = eligible.max_by_key(|node| {
            let has_answered = loads.nodes.contains_key(&node.id);
            (has_answered, self.fits(state, node), free_bytes(node))
        });
        best.map(|node| node.id).ok_or_else(|| DrillError::NoNode {
            services: Vec::from_iter(self.members.iter().map(|it| it.service.name())).join(", "),
            mebibytes: needed.div_ceil(1 << 20),
        })
    }

    fn fits(&self, state: &State, node: &Node) -> bool {
        let usage = state.usage(node.id);
        let mut cpus = usage.nano_cpus;
        let mut memory = usage.memory_bytes;
        for reserved in self.started().map(|it| it.service.spec.task_reservations()) {
            cpus = cpus.saturating_add(reserved.nano_cpus);
            memory = memory.saturating_add(reserved.memory_bytes);
        }
        cpus <= node.description.nano_cpus && memory <= node.description.memory_bytes
    }
}

fn may_run(node: &Node, spec: &ServiceSpec) -> bool {
    node.unmet_constraint(spec).is_none()
        && node.runs_platform_of(spec)
        && node.spec.taints().all(|taint| {
            taint.effect == TaintEffect::PreferNoSchedule
                || spec.tolerations().iter().any(|it| it.tolerates(&taint))
        })
}
