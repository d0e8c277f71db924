//! Raises the cluster's format level once all managers support it.

use std::sync::Arc;

use swarmr_spec::{NodeId, Timestamp};

use super::Applied;
use crate::command::{RaiseLevel, Reply};
use crate::objects::node::Node;
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl State {
    pub fn raise_level(&mut self, index: u64, at: Timestamp, raise: RaiseLevel) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        if raise.level == RaiseLevel::DESCRIPTIONS_ONLY {
            return self.restore_descriptions(index, raise);
        }
        if raise.level <= cluster.level {
            return Ok(Reply::Done);
        }
        // A manager that does not support the level may have joined since the leader checked.
        check_unchanged(self.nodes.values(), raise.seen)?;
        let previous = cluster.level;
        Arc::make_mut(cluster).raise_level(raise.level, at);
        for (id, description) in raise.nodes {
            if let Some(node) = self.nodes.get_mut(&id) {
                Arc::make_mut(node).description = description;
            }
            self.index_node(id);
        }
        self.rebuild_volume_index();
        let enables = |feature| !previous.supports(feature) && raise.level.supports(feature);
        if enables(Feature::NodeAddressChanges) {
            let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
            for id in ids {
                self.adopt_data_path_addr(id);
            }
        }
        if enables(Feature::VolumeBindings) {
            self.bind_existing_volumes(index, at);
        }
        if enables(Feature::ConfirmedBindings) {
            for name in Vec::from_iter(self.volumes().map(|it| it.name.clone())) {
                self.confirm_binding(index, at, &name);
            }
        }
        if enables(Feature::ServiceKinds) {
            self.migrate_releases();
        }
        if enables(Feature::Routes) {
            self.activate_routes(index, at);
        }
        self.host_networks_changed(index);
        self.touched.mark_all_assignments(index);
        Ok(Reply::Done)
    }

    /// Gives all managers the leader's descriptions of some nodes. The nodes' versions stay the
    /// same, because a manager of an older release skips this entry.
    fn restore_descriptions(&mut self, index: u64, raise: RaiseLevel) -> Applied {
        let listed = raise.nodes.iter().filter_map(|(id, _)| self.nodes.get(id));
        check_unchanged(listed, raise.seen)?;
        let mut changed = Vec::new();
        for (id, description) in raise.nodes {
            if let Some(node) = self.nodes.get_mut(&id) {
                changed.push((id, Some(node.clone())));
                Arc::make_mut(node).description = description;
            }
        }
        self.nodes_changed(index, &changed);
        self.host_networks_changed(index);
        Ok(Reply::Done)
    }

    fn adopt_data_path_addr(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id)
            && let Some(address) = node.description.host_network.data_path_addr
        {
            Arc::make_mut(node).data_path_addr = address;
        }
    }
}

/// Fails if one of `nodes` has changed after the log index `seen`.
fn check_unchanged<'a>(
    mut nodes: impl Iterator<Item = &'a Arc<Node>>,
    seen: u64,
) -> Result<(), Rejected> {
    match nodes.find(|node| node.meta.version > seen) {
        None => Ok(()),
        Some(node) => Err(Rejected::Stale {
            kind: Kind::Node,
            name: node.id.to_string(),
            current: node.meta.version,
            sent: seen,
        }),
    }
}
