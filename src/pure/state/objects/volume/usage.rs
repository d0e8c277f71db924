//! The volumes that a slot mounts, and how each restricts the slot's node.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::container::Mount;
use swarmr_spec::namespace::short_name;
use swarmr_spec::protection::ProtectionSpec;
use swarmr_spec::template::{TemplateFields, expand};
use swarmr_spec::volume::NameScope;
use swarmr_spec::{Mode, NodeId, ServiceId, ServiceSpec};

use crate::objects::document::{CLAIMS, Document, DocumentKey};
use crate::objects::service::Service;
use crate::objects::task::{Slot, Task};
use crate::{Feature, State};

/// Maximum number of a service's slots whose volume names are computed before those slots have
/// tasks.
const SLOTS_MAX: u64 = 10_000;

/// One named volume that a slot mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeUse {
    /// The volume's name, with placeholders expanded, except those that depend on the node.
    pub name: String,
    pub writable: bool,
    pub affinity: Affinity,
    /// The only nodes that can mount it, if it is a PersistentVolume that restricts them.
    pub nodes: Option<Vec<NodeId>>,
}

/// How a volume restricts the node of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affinity {
    /// No restriction, because the volume is network storage or the mount has `pin=false`.
    None,
    /// Each node has its own copy, and tasks prefer nodes that have one.
    Preferred,
    /// The volume is not bound yet. Placing the task binds it to the task's node.
    Binds,
    Bound(NodeId),
}

impl VolumeUse {
    pub const fn bound_node(&self) -> Option<NodeId> {
        match self.affinity {
            Affinity::Bound(node) => Some(node),
            Affinity::None | Affinity::Preferred | Affinity::Binds => None,
        }
    }

    /// Returns whether a task on that node gets the volume's data.
    pub fn is_reachable_from(&self, node: NodeId) -> bool {
        self.bound_node().is_none_or(|bound| bound == node)
            && self.nodes.as_ref().is_none_or(|it| it.contains(&node))
    }

    pub const fn is_local(&self) -> bool {
        !matches!(self.affinity, Affinity::None)
    }

    /// Returns the replication and backup settings of the slot's mounts of this volume.
    pub(crate) fn mount_settings(&self, service: &Service, slot: Slot) -> ProtectionSpec {
        let spec = &*service.spec;
        spec.named_volumes()
            .filter(|mount| mount.has_protection_labels())
            .filter(|mount| volume_name(mount, service.id, spec, slot).as_ref() == Some(&self.name))
            .map(Mount::protection)
            .fold(ProtectionSpec::default(), ProtectionSpec::or)
    }
}

impl Service {
    /// Returns the name of a mount's volume in a slot, unless each task gets a new one.
    pub fn volume_name(&self, mount: &Mount, slot: Slot) -> Option<String> {
        volume_name(mount, self.id, &self.spec, slot)
    }
}

impl State {
    /// The volumes of a slot that runs `spec`. The number of replicas and the `pin` options come from
    /// `current`, the service's newest spec, because changing them replaces no task.
    pub fn volume_uses(
        &self,
        service: ServiceId,
        current: &ServiceSpec,
        spec: &ServiceSpec,
        slot: Slot,
    ) -> Vec<VolumeUse> {
        let used = spec.named_volumes().filter_map(|mount| {
            let name = volume_name(mount, service, spec, slot)?;
            if spec.is_workload()
                && let Some(used) = self.persistent_use(&name, !mount.read_only)
            {
                return Some(used);
            }
            let mut newer = current.named_volumes();
            let newer = newer.find(|it| it.source == mount.source && it.target == mount.target);
            let pin = newer.unwrap_or(mount).pin();
            Some(VolumeUse {
                affinity: self.affinity(&name, mount, pin, current),
                writable: !mount.read_only,
                nodes: None,
                name,
            })
        });
        used.collect()
    }

    /// Returns the volumes of a task, even if its service has been removed.
    pub fn task_volumes(&self, task: &Task) -> Vec<VolumeUse> {
        let Some(service) = self.service_or_departed(task.service) else {
            return Vec::new();
        };
        let spec = service.spec_at(task.spec_version).unwrap_or(&service.spec);
        self.volume_uses(service.id, &service.spec, spec, task.slot)
    }

    /// The distinct sets of volumes that the slots of a service would mount with this spec.
    pub fn slot_volumes(&self, service: ServiceId, spec: &ServiceSpec) -> Vec<Vec<VolumeUse>> {
        let uses = |slot| self.volume_uses(service, spec, spec, slot);
        self.volume_slots(service, spec)
            .into_iter()
            .map(uses)
            .collect()
    }

    /// Returns one representative slot for each distinct set of volumes that the service mounts.
    pub(crate) fn volume_slots(&self, service: ServiceId, spec: &ServiceSpec) -> BTreeSet<Slot> {
        let mut mounts = spec.named_volumes();
        if mounts.any(|it| it.name_scope() == NameScope::Slot) {
            let numbers = match &spec.mode {
                Mode::ReplicatedJob(job) => 0..job.total_completions().min(SLOTS_MAX),
                _ => 1..spec.replicas().unwrap_or(0).clamp(1, SLOTS_MAX) + 1,
            };
            let desired = self.tasks_of(service).filter(|task| task.is_wanted());
            let numbers = numbers.chain(desired.filter_map(|task| task.slot.number()));
            numbers.map(Slot::Replica).collect()
        } else if spec.has_named_volumes() {
            [Slot::Replica(1)].into()
        } else {
            BTreeSet::new()
        }
    }

    /// The services whose newest spec mounts a volume, with how they use it.
    pub fn volume_users(&self, name: &str) -> Vec<(&Arc<Service>, VolumeUse)> {
        let users = self.services_that_may_mount(name).filter_map(|service| {
            let spec = &service.spec;
            let slots = self
                .volume_slots(service.id, spec)
                .into_iter()
                .filter(slot_filter(service, name));
            let mut uses = slots.flat_map(|slot| self.volume_uses(service.id, spec, spec, slot));
            Some((service, uses.find(|used| used.name == name)?))
        });
        users
            .filter(|(service, _)| !self.has_lost_claim(service, name))
            .collect()
    }

    /// Returns whether a workload can no longer reach a volume: its claim is being deleted, which
    /// keeps new pods from being placed, and the pods that mounted it have ended.
    fn has_lost_claim(&self, service: &Service, volume: &str) -> bool {
        if !service.spec.is_workload() {
            return false;
        }
        self.claim_of(volume).is_some_and(|it| it.content.deleting)
            && self
                .tasks_mounting(service, volume)
                .all(|(task, _)| task.has_ended())
    }

    /// Returns the Kubernetes claim that workloads mount under a volume's name.
    pub fn claim_of(&self, volume: &str) -> Option<&Arc<Document>> {
        let namespace = self.namespace_of(volume);
        let name = short_name(namespace, volume).strip_prefix("pvc-")?;
        self.document(&DocumentKey::new(CLAIMS, namespace, name))
    }

    /// Returns whether a claim that is not being deleted needs a volume. That counts from format level 4.
    pub(crate) fn is_claimed(&self, volume: &str) -> bool {
        self.supports(Feature::ClaimedVolumes)
            && self
                .local_claim(volume)
                .is_some_and(|it| !it.content.deleting)
    }

    /// Returns the tasks that mount a volume and were assigned to a node, including finished ones,
    /// each with how it uses the volume.
    pub fn volume_tasks<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Task>, VolumeUse)> {
        let departed = self.departed.values().filter(move |it| may_mount(it, name));
        let services = self.services_that_may_mount(name).chain(departed);
        services.flat_map(move |service| self.tasks_mounting(service, name))
    }

    pub(crate) fn tasks_mounting<'a>(
        &'a self,
        service: &Service,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Task>, VolumeUse)> + use<'a> {
        let may_have = slot_filter(service, name);
        let placed = self
            .tasks_of(service.id)
            .filter(move |task| task.node.is_some() && may_have(&task.slot));
        placed.filter_map(move |task| {
            let mut uses = self.task_volumes(task).into_iter();
            Some((task, uses.find(|used| used.name == name)?))
        })
    }

    /// Whether a task on that node mounts the volume and has not ended.
    pub fn is_volume_mounted_on(&self, name: &str, node: NodeId) -> bool {
        let mut live = self.tasks_on(node).filter(|task| !task.has_ended());
        live.any(|task| self.task_volumes(task).iter().any(|it| it.name == name))
    }

    /// Whether a task with these volumes may be on that node now.
    pub fn volumes_allow(&self, uses: &[VolumeUse], node: NodeId) -> bool {
        uses.iter().all(|used| {
            let is_frozen = self.volume_move(&used.name).is_some_and(|volume_move| {
                volume_move.stopping_since.is_some()
                    && (node == volume_move.from || node == volume_move.to)
            });
            !is_frozen && used.is_reachable_from(node)
        })
    }

    /// A superset of the services with a task or a spec that mounts the volume, which is cheap to compute.
    pub fn services_that_may_mount<'a, 'n>(
        &'a self,
        name: &'n str,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a, 'n> {
        self.without_departed(self.possible_volume_users(name))
            .filter(move |it| may_mount(it, name))
    }

    fn affinity(
        &self,
        name: &str,
        mount: &Mount,
        pin: Option<bool>,
        current: &ServiceSpec,
    ) -> Affinity {
        let is_remote = || mount.keeps_no_local_data() || self.is_network_volume(name);
        if pin == Some(false) || (pin.is_none() && is_remote()) {
            return Affinity::None;
        }
        let scope = mount.name_scope();
        if scope == NameScope::Node || !self.supports(Feature::VolumeBindings) {
            return Affinity::Preferred;
        }
        let by_default = !mount.read_only
            && !current.is_one_off()
            && (current.is_single() || scope == NameScope::Slot);
        let binds = !current.is_global() && pin.unwrap_or(by_default);
        let separate = self
            .volume(name)
            .and_then(|it| it.separate.get(current.original_name()));
        match separate.copied().unwrap_or_else(|| self.volume_node(name)) {
            Some(node) => Affinity::Bound(node),
            None if binds => Affinity::Binds,
            None => Affinity::Preferred,
        }
    }
}

fn may_mount(service: &Service, name: &str) -> bool {
    matching_mounts(service, name).next().is_some()
}

/// The mounts of any spec of the service whose source can expand to that name.
fn matching_mounts<'a>(service: &'a Service, name: &'a str) -> impl Iterator<Item = &'a Mount> {
    let mounts = service.specs.values().flat_map(|spec| spec.named_volumes());
    mounts.filter(move |mount| match mount.source.split_once("{{") {
        Some((prefix, _)) => name.starts_with(prefix.trim_end()),
        None => mount.source == name,
    })
}

/// Returns a filter for the slots that may mount the volume `name`. If the service has a volume per
/// slot, the name must contain the slot's number, which rules out most slots without expanding
/// their templates.
fn slot_filter(service: &Service, name: &str) -> impl Fn(&Slot) -> bool + use<> {
    let is_per_slot = matching_mounts(service, name).all(Mount::name_contains_slot);
    let mut numbers = BTreeSet::new();
    for start in (0..name.len()).filter(|_| is_per_slot) {
        let prefixes =
            (start + 1..=name.len()).map_while(|end| name.get(start..end)?.parse::<u64>().ok());
        // A name holds the slot, or its ordinal.
        numbers.extend(prefixes.flat_map(|it| [it, it.saturating_add(1)]));
    }
    move |slot| !is_per_slot || slot.number().is_none_or(|number| numbers.contains(&number))
}

/// Returns the name of a mount's volume for a slot. Returns `None` if each task gets a new volume,
/// or if the template is invalid, which makes the task fail on its node.
fn volume_name(
    mount: &Mount,
    service: ServiceId,
    spec: &ServiceSpec,
    slot: Slot,
) -> Option<String> {
    match mount.name_scope() {
        NameScope::Task => None,
        NameScope::Node => Some(mount.source.clone()),
        _ if !mount.source.contains("{{") => Some(mount.source.clone()),
        NameScope::Service | NameScope::Slot => {
            let fields = TemplateFields {
                service_id: service.to_string(),
                service_name: spec.name.clone(),
                service_labels: spec.labels.clone(),
                task_slot: slot.to_string(),
                ..TemplateFields::default()
            };
            expand(&mount.source, &fields).ok()
        }
    }
}
