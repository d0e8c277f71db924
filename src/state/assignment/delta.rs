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
use super::splice::{Splice, diff, patch};
use super::tasks::SpecKey;
use super::{
    AssignedFile, AssignedSpec, AssignedTask, Assignment, AssignmentParts, PublishedPort, Stamp,
};

/// The changes that turn one assignment into the next.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AssignmentDelta {
    /// The stamp of the assignment to apply it to. `None` if it is complete by itself.
    base: Option<Stamp>,
    stamp: Stamp,
    index: u64,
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
}

/// A delta was applied to another assignment than the one it was computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the assignment update does not match this node's previous assignment")]
pub struct DeltaMismatch;

impl AssignmentDelta {
    /// Returns the changes from `old` to `new`. Without `old`, the result contains all of `new`.
    pub fn between(old: Option<&AssignmentParts>, new: &AssignmentParts) -> Self {
        let own = old.map(|it| it.own.clone()).unwrap_or_default();
        let published = old.map(|it| it.published.clone()).unwrap_or_default();
        let routing = old.map(|it| it.routing.clone()).unwrap_or_default();
        let policies = old.map(|it| it.policies.clone()).unwrap_or_default();
        let changed = new.networks.iter().filter_map(|(id, tables)| {
            let before = old.and_then(|it| it.networks.get(id));
            (before != Some(tables))
                .then(|| NetworkDelta::between(*id, &before.cloned().unwrap_or_default(), tables))
        });
        let joined = old.into_iter().flat_map(|it| it.networks.keys());
        let left = joined.filter(|id| !new.networks.contains_key(id));
        let nodes = old.map(|it| it.nodes.clone()).unwrap_or_default();
        let has_same_settings = old.is_some_and(|it| it.settings == new.settings);
        Self {
            base: old.map(AssignmentParts::stamp),
            stamp: new.stamp,
            index: new.index,
            settings: (!has_same_settings).then(|| Box::new(new.settings.clone())),
            specs: MapDelta::between(&own.specs, &new.own.specs, |_, it| it.clone()),
            files: diff(files_of(old), &new.files, |it| it.id, Clone::clone),
            tasks: MapDelta::between(&own.tasks, &new.own.tasks, |_, it| (**it).clone()),
            published: MapDelta::between(&published, &new.published, |_, it| it.to_vec()),
            networks: changed.collect(),
            routing: RoutingDelta::between(&routing, &new.routing).map(Box::new),
            policies: MapDelta::between(&policies, &new.policies, |name, it| {
                PolicyDelta::between(&policies, name, it)
            }),
            nodes: NodeListsDelta::between(&nodes, &new.nodes),
            left_networks: left.copied().collect(),
        }
    }

    /// Returns the assignment that results from applying these changes to `old`.
    pub fn apply(self, old: Option<&AssignmentParts>) -> Result<AssignmentParts, DeltaMismatch> {
        if self.base != old.map(AssignmentParts::stamp) {
            return Err(DeltaMismatch);
        }
        self.patch(old).ok_or(DeltaMismatch)
    }

    fn patch(self, old: Option<&AssignmentParts>) -> Option<AssignmentParts> {
        let own = old.map(|it| it.own.clone()).unwrap_or_default();
        let published = old.map(|it| it.published.clone()).unwrap_or_default();
        let routing = old.map(|it| it.routing.clone()).unwrap_or_default();
        let policies = old.map(|it| it.policies.clone()).unwrap_or_default();
        let settings = match self.settings {
            Some(settings) => *settings,
            None => old?.settings.clone(),
        };
        let nodes = old.map(|it| it.nodes.clone()).unwrap_or_default();
        let mut networks = old.map(|it| it.networks.clone()).unwrap_or_default();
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
            networks,
            nodes: self.nodes.patch(&nodes)?,
            settings,
            files: patch(files_of(old), self.files, Some)?,
            own: TaskTables {
                specs: self.specs.patch(&own.specs, spec)?,
                tasks: self.tasks.patch(&own.tasks, task)?,
            },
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
