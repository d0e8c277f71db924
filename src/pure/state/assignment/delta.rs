//! The difference between two assignments of one node, which the leader sends instead of the whole.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{NetworkId, ServiceId, TaskId};

use super::map_delta::MapDelta;
use super::network_tables::NetworkDelta;
use super::node_lists::NodeListsDelta;
use super::parts::TaskTables;
use super::policy_tables::PolicyDelta;
use super::routing_tables::RoutingDelta;
use super::shared_tables::{BaseTables, SharedTables, TableVersion};
use super::splice::{Splice, diff, patch};
use super::tasks::SpecKey;
use super::volume_tables::VolumeDelta;
use super::{
    AssignedFile, AssignedSpec, AssignedTask, Assignment, AssignmentParts, PublishedPort, Stamp,
};

/// The changes that turn one assignment into the next.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AssignmentDelta {
    /// The stamp of the assignment to apply it to. `None` for the first of a session.
    base: Option<Stamp>,
    stamp: Stamp,
    index: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    term_id: u64,
    /// `None` if they have not changed.
    settings: Option<Box<Assignment>>,
    specs: MapDelta<SpecKey, AssignedSpec>,
    files: Vec<Splice<AssignedFile>>,
    tasks: MapDelta<TaskId, AssignedTask>,
    published: MapDelta<ServiceId, Vec<PublishedPort>>,
    /// Only the networks whose tables are new or have changed.
    networks: Vec<NetworkDelta>,
    /// `None` if the tables have not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    routing: Option<Box<RoutingDelta>>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    policies: MapDelta<String, PolicyDelta>,
    #[serde(default, skip_serializing_if = "is_default")]
    nodes: NodeListsDelta,
    /// The networks that the node has left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    left_networks: Vec<NetworkId>,
    /// In the first of a session, the tables that the agent keeps from its previous session.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    kept: Vec<TableVersion>,
    /// Nodes of 0.3.0 would ignore it; see [`AssignmentParts::inline_volumes`].
    #[serde(default, skip_serializing_if = "is_default")]
    volumes: VolumeDelta,
}

/// A delta was applied to another assignment than the one it was computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the assignment update does not match this node's previous assignment")]
pub struct DeltaMismatch;

impl AssignmentDelta {
    /// Returns the changes from `old` to `new`. Without `old`, the result contains all of `new`.
    pub fn between(old: Option<&AssignmentParts>, new: &AssignmentParts) -> Self {
        Self::compute(old, &old.map(BaseTables::of).unwrap_or_default(), new)
    }

    /// Returns the first changes of a session whose agent has the tables `offered`. Those that are
    /// among the `known` ones are not sent again, except for what has changed in them.
    pub fn resuming(
        offered: &[TableVersion],
        known: &[SharedTables],
        new: &AssignmentParts,
    ) -> Self {
        let mut base = BaseTables::default();
        let mut kept = Vec::new();
        for version in offered {
            let is_needed = version
                .network
                .is_none_or(|id| new.networks.contains_key(&id));
            if is_needed && let Some(table) = known.iter().find_map(|it| it.find(version)) {
                base.add(table);
                kept.push(*version);
            }
        }
        Self {
            kept,
            ..Self::compute(None, &base, new)
        }
    }

    fn compute(old: Option<&AssignmentParts>, base: &BaseTables, new: &AssignmentParts) -> Self {
        let own = old.map(|it| it.own.clone()).unwrap_or_default();
        let policies = old.map(|it| it.policies.clone()).unwrap_or_default();
        let volumes = old.map(|it| it.volumes.clone()).unwrap_or_default();
        let changed = new.networks.iter().filter_map(|(id, tables)| {
            let before = base.networks.get(id);
            (before != Some(tables))
                .then(|| NetworkDelta::between(*id, &before.cloned().unwrap_or_default(), tables))
        });
        let joined = base.networks.keys();
        let left = joined.filter(|id| !new.networks.contains_key(id));
        let has_same_settings = old.is_some_and(|it| it.settings == new.settings);
        Self {
            base: old.map(AssignmentParts::stamp),
            stamp: new.stamp,
            index: new.index,
            term_id: new.term_id,
            settings: (!has_same_settings).then(|| Box::new(new.settings.clone())),
            specs: MapDelta::between(&own.specs, &new.own.specs, |_, it| it.clone()),
            files: diff(files_of(old), &new.files, |it| it.id, Clone::clone),
            tasks: MapDelta::between(&own.tasks, &new.own.tasks, |_, it| (**it).clone()),
            published: MapDelta::between(&base.published, &new.published, |_, it| it.to_vec()),
            networks: changed.collect(),
            routing: RoutingDelta::between(&base.routing, &new.routing).map(Box::new),
            policies: MapDelta::between(&policies, &new.policies, |name, it| {
                PolicyDelta::between(&policies, name, it)
            }),
            nodes: NodeListsDelta::between(&base.nodes, &new.nodes),
            left_networks: left.copied().collect(),
            kept: Vec::new(),
            volumes: VolumeDelta::between(&volumes, &new.volumes),
        }
    }

    /// Returns the assignment that results from applying these changes to `old`.
    pub fn apply(self, old: Option<&AssignmentParts>) -> Result<AssignmentParts, DeltaMismatch> {
        let Some(old) = old else {
            return self.resume(&SharedTables::default());
        };
        if self.base != Some(old.stamp) {
            return Err(DeltaMismatch);
        }
        self.patch(Some(old), BaseTables::of(old))
            .ok_or(DeltaMismatch)
    }

    /// Returns the first assignment of a session in which the agent has offered the tables `held`.
    pub fn resume(self, held: &SharedTables) -> Result<AssignmentParts, DeltaMismatch> {
        if self.base.is_some() {
            return Err(DeltaMismatch);
        }
        let mut base = BaseTables::default();
        for version in &self.kept {
            base.add(held.find(version).ok_or(DeltaMismatch)?);
        }
        self.patch(None, base).ok_or(DeltaMismatch)
    }

    fn patch(self, old: Option<&AssignmentParts>, base: BaseTables) -> Option<AssignmentParts> {
        let BaseTables {
            nodes,
            published,
            routing,
            mut networks,
        } = base;
        let own = old.map(|it| it.own.clone()).unwrap_or_default();
        let policies = old.map(|it| it.policies.clone()).unwrap_or_default();
        let volumes = old.map(|it| it.volumes.clone()).unwrap_or_default();
        let settings = match self.settings {
            Some(settings) => *settings,
            None => old?.settings.clone(),
        };
        for network in &self.left_networks {
            networks.remove(network)?;
        }
        for delta in self.networks {
            let tables = networks.entry(delta.network).or_default();
            *tables = Arc::new(delta.patch(tables)?);
        }
        let spec = |it: AssignedSpec| Some(((it.service, it.spec_version), it));
        let task = |it: AssignedTask| Some((it.id, Arc::new(it)));
        let ports = |it: Vec<PublishedPort>| Some((it.first()?.service, Arc::new(it)));
        Some(AssignmentParts {
            stamp: self.stamp,
            index: self.index,
            term_id: self.term_id,
            networks,
            nodes: self.nodes.patch(&nodes)?,
            settings,
            files: patch(files_of(old), self.files, Some)?,
            own: TaskTables {
                specs: self.specs.patch(&own.specs, spec)?,
                tasks: self.tasks.patch(&own.tasks, task)?,
            },
            volumes: self.volumes.patch(&volumes)?,
            published: self.published.patch(&published, ports)?,
            policies: self.policies.patch(&policies, |it| it.patch(&policies))?,
            routing: match self.routing {
                Some(delta) => delta.patch(&routing)?,
                None => routing,
            },
        })
    }
}

fn files_of(base: Option<&AssignmentParts>) -> &[AssignedFile] {
    base.map_or(&[], |it| &it.files)
}
