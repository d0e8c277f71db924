//! Raises the cluster's format level once all managers support it.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use super::Applied;
use crate::State;
use crate::command::{RaiseLevel, Reply};
use crate::objects::level::ClusterVersion;
use crate::objects::rejected::{Kind, Rejected};

impl State {
    pub fn raise_level(&mut self, index: u64, at: Timestamp, raise: RaiseLevel) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        if raise.level <= cluster.level {
            return Ok(Reply::Done);
        }
        // A manager that does not support the level may have joined since the leader checked.
        let mut nodes = self.nodes.values();
        if let Some(node) = nodes.find(|node| node.meta.version > raise.seen) {
            return Err(Rejected::Stale {
                kind: Kind::Node,
                name: node.id.to_string(),
                current: node.meta.version,
                sent: raise.seen,
            });
        }
        Arc::make_mut(cluster).raise_level(raise.level, at);
        for (id, description) in raise.nodes {
            if let Some(node) = self.nodes.get_mut(&id) {
                let node = Arc::make_mut(node);
                let reported = description.host_network.data_path_addr;
                if let Some(address) = reported.filter(|_| raise.level >= ClusterVersion::THIRD) {
                    node.data_path_addr = address;
                }
                node.description = description;
            }
            self.index_node(id);
        }
        self.rebuild_volume_index();
        if raise.level >= ClusterVersion::THIRD {
            self.bind_existing_volumes(index, at);
        }
        self.host_networks_changed(index);
        self.touched.everything(index);
        Ok(Reply::Done)
    }
}
