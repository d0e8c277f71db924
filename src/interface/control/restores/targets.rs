//! The volumes that a restore fills, each with its node.
//!
//! - It fills those that the stack writes to once its release is in place.
//! - One that a service outside the stack writes to is filled only by the one stack that declares it.
//! - In a copy, a volume gets the source's volume of the same name after the stack's prefix, or else the one
//!   that the service of the same name mounts at the same path.
//! - A volume stays on its node. One that has none joins those that a task mounts with it, or else goes to
//!   the node of its snapshot, or to the suitable node with the fewest volumes.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::NodeId;
use swarmr_spec::shell::quote;
use swarmr_state::judge::snapshot::declared_by;
use swarmr_state::objects::release_progress::StackObject;
use swarmr_state::objects::task::Slot;
use swarmr_state::objects::volume::{RestoreSource, VolumeRestore};
use swarmr_state::{Rejected, Service, State};

use super::Source;
use crate::volumes::refused;

/// A stack as its restore leaves it.
pub(super) struct Targets<'a> {
    state: &'a State,
    stack: &'a str,
    pub(super) services: Vec<&'a Service>,
    /// The volumes that can get data.
    pub(super) written: BTreeSet<String>,
    /// The volumes that must share a node.
    groups: Vec<BTreeSet<String>>,
}

impl<'a> Targets<'a> {
    /// `state` has the restore's release, which removes `removals` later.
    pub(super) fn new(state: &'a State, stack: &'a str, removals: &[StackObject]) -> Self {
        let mut services = Vec::from_iter(state.stack_services(stack).map(|it| &**it));
        services.retain(|it| !removals.contains(&StackObject::Service(it.id)));
        let mut written = BTreeSet::new();
        let mut groups: Vec<BTreeSet<String>> = Vec::new();
        for service in &services {
            for mut mounted in state.slot_volumes(service.id, &service.spec) {
                mounted.retain(|it| {
                    let has_copy = !state.volume_holders(&it.name).is_empty();
                    (it.is_local() || (has_copy && !state.is_network_volume(&it.name)))
                        && !it.name.contains("{{")
                });
                let own = mounted.iter().filter(|it| {
                    it.writable
                        && state.namespace_of(&it.name) == state.namespace_of(service.name())
                });
                written.extend(own.map(|it| it.name.clone()));
                let mut group = BTreeSet::from_iter(mounted.into_iter().map(|it| it.name));
                let (joined, others): (Vec<_>, Vec<_>) =
                    groups.into_iter().partition(|it| !it.is_disjoint(&group));
                group.extend(joined.into_iter().flatten());
                groups = others;
                groups.push(group);
            }
        }
        Self {
            state,
            stack,
            services,
            written,
            groups,
        }
    }

    /// Returns the saved volume whose data each volume gets.
    pub(super) fn pairs(&self, source: &Source) -> Result<BTreeMap<String, String>, Rejected> {
        let mut pairs = BTreeMap::new();
        let by_path = self.counterparts_by_path(&source.stack);
        for name in &self.written {
            let saved = if source.stack == self.stack {
                [Some(name.clone()), None]
            } else {
                [
                    self.renamed(name, &source.stack),
                    by_path.get(name).cloned(),
                ]
            };
            let mut saved = saved.into_iter().flatten();
            let Some(saved) = saved.find(|it| source.parts.contains_key(it)) else {
                continue;
            };
            let mut users = self.state.volume_users(name).into_iter();
            let outsider = users.find(|(it, _)| it.spec.original_stack() != Some(self.stack));
            if let Some((service, _)) = outsider.filter(|_| source.stack != self.stack) {
                let problem = format!(
                    "service {} is not of this stack, and would lose its data. Give each stack a volume of \
                     its own",
                    service.name()
                );
                return Err(refused(name, problem));
            }
            if self.is_own(name)? {
                pairs.insert(name.clone(), saved);
            }
        }
        Ok(pairs)
    }

    /// Returns whether a volume's data is this stack's, and refuses one that is shared without an owner.
    fn is_own(&self, name: &str) -> Result<bool, Rejected> {
        let Some(outsider) = self.outside_writers(name).pop_first() else {
            return Ok(true);
        };
        let users = self.state.volume_users(name);
        let owners = users
            .iter()
            .filter_map(|(it, _)| declared_by(&it.spec, name));
        let owners = BTreeSet::from_iter(owners);
        let is_declared = owners.contains(self.stack);
        if owners.is_empty() || (is_declared && owners.len() > 1) {
            let problem = format!(
                "service {outsider} is not of this stack, and would lose what it has written. Let it mount \
                 the volume read-only, or declare the volume without `external` in exactly one stack"
            );
            return Err(refused(name, problem));
        }
        Ok(is_declared)
    }

    /// Returns the names of the services outside the stack that write to a volume.
    pub(super) fn outside_writers(&self, name: &str) -> BTreeSet<String> {
        let users = self.state.volume_users(name).into_iter();
        let writers = users
            .filter(|(it, used)| used.writable && it.spec.original_stack() != Some(self.stack));
        writers.map(|(it, _)| it.name().to_owned()).collect()
    }

    /// Returns `name` with the prefix of the stack `other`.
    fn renamed(&self, name: &str, other: &str) -> Option<String> {
        let short = name.strip_prefix(self.stack)?.strip_prefix('_')?;
        Some(format!("{other}_{short}"))
    }

    fn counterparts_by_path(&self, other: &str) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        for service in &self.services {
            let name = self.renamed(service.name(), other);
            let Some(counterpart) = name.and_then(|it| self.state.service_named(&it)) else {
                continue;
            };
            let slots = self.state.slot_volumes(service.id, &service.spec).len() as u64;
            let mounts = service.spec.placed_mounts();
            for (path, own) in mounts.filter(|(_, it)| it.is_named_volume()) {
                let theirs = counterpart.spec.mount_at(&path);
                let Some(theirs) = theirs.filter(|it| it.is_named_volume()) else {
                    continue;
                };
                found.extend((1..=slots).map(Slot::Replica).filter_map(|slot| {
                    let name = service.volume_name(own, slot)?;
                    Some((name, counterpart.volume_name(theirs, slot)?))
                }));
            }
        }
        found
    }

    /// Chooses the node of each volume of `pairs`.
    pub(super) fn place(
        &self,
        pairs: &BTreeMap<String, String>,
        source: &Source,
    ) -> Result<Vec<VolumeRestore>, Rejected> {
        let mut placed: Vec<VolumeRestore> = Vec::new();
        for (name, saved) in pairs {
            let Some(part) = source.parts.get(saved) else {
                continue;
            };
            let node = match self.home(name)? {
                Some(node) => node,
                None => self.new_home(name, part, &placed)?,
            };
            if self.state.node(node).is_some_and(|it| !it.responds()) {
                let hostname = self.state.volume_host(name, node);
                let problem = format!(
                    "node {hostname} does not respond. If it is gone, run `swarmr node rm --force {}` and \
                     try again",
                    quote(&hostname)
                );
                return Err(refused(name, problem));
            }
            placed.push(VolumeRestore {
                volume: name.clone(),
                node,
                source: part.clone(),
            });
        }
        Ok(placed)
    }

    /// Returns the node of the cluster that has a volume, or has lost it.
    fn home(&self, name: &str) -> Result<Option<NodeId>, Rejected> {
        if let Some(bound) = self.state.volume_node(name) {
            let node = self.state.node(bound).filter(|it| !it.status.has_left());
            return Ok(node.map(|it| it.id));
        }
        match self.state.volume_holders(name)[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => Err(refused(
                name,
                "several nodes have a copy. Choose one with `swarmr volume bind`".to_owned(),
            )),
        }
    }

    fn new_home(
        &self,
        name: &str,
        part: &RestoreSource,
        placed: &[VolumeRestore],
    ) -> Result<NodeId, Rejected> {
        let state = self.state;
        let group = self.groups.iter().find(|it| it.contains(name));
        let group = group.cloned().unwrap_or_default();
        let mut companions = placed.iter().filter(|it| group.contains(&it.volume));
        let mut homes = group.iter().filter_map(|it| self.home(it).ok()?);
        if let Some(node) = companions.next().map(|it| it.node).or_else(|| homes.next()) {
            return Ok(node);
        }
        let mut nodes = Vec::from_iter(state.nodes().filter(|it| it.takes_tasks()));
        nodes.sort_by_key(|it| {
            let has_part = matches!(part, RestoreSource::Snapshot { node, .. } if *node == it.id);
            let planned = placed.iter().filter(|volume| volume.node == it.id).count();
            (!has_part, planned + state.volumes_bound_to(it.id).count())
        });
        let mut refusal = None;
        for node in nodes {
            match state.check_can_take(name, &group, node) {
                Ok(()) => return Ok(node.id),
                Err(rejected) => refusal = refusal.or(Some(rejected)),
            }
        }
        Err(refusal.unwrap_or_else(|| refused(name, "no node is ready and active".to_owned())))
    }
}
