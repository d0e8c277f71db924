//! Alerts for nearly full disks. Disk usage is not in the replicated state, so the nodes are
//! queried.

use swarmr_protocol::load::{DiskLoad, Loads};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::alert::Alert;

use super::DISK_FILLING;
use crate::daemon::Control;
use crate::status::name;

/// Disk usage that raises the alert, in percent. Engines fail in many ways on a full disk.
const NEARLY_FULL: u64 = 90;

/// Queries every responsive node. A node that does not reply raises no alert.
pub(super) async fn nearly_full(control: &dyn Control) -> Vec<Alert> {
    let state = control.local_state();
    let nodes = state.nodes().filter(|node| node.responds());
    let nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
    let loads = control.loads(&nodes).await.unwrap_or_default();
    disk_alerts(&state, &loads, control.now())
}

fn disk_alerts(state: &State, loads: &Loads, now: Timestamp) -> Vec<Alert> {
    let disks = loads.nodes.iter().filter_map(|(id, load)| {
        let is_full = |disk: &DiskLoad| {
            disk.used_bytes >= disk.total_bytes / 100 * NEARLY_FULL && disk.total_bytes > 0
        };
        let disk = load.engine_disk.filter(is_full)?;
        Some((state.node(*id)?, disk))
    });
    let alerts = disks.map(|(node, disk)| {
        let name = name(node);
        let gib = |bytes: u64| bytes >> 30;
        let used = gib(disk.used_bytes);
        let total = gib(disk.total_bytes);
        Alert {
            id: DISK_FILLING.id.to_owned(),
            severity: DISK_FILLING.severity,
            about: name.to_owned(),
            since: now,
            raised_at: Timestamp::default(),
            what: format!(
                "the disk of node {name} that holds images and containers is nearly full: {used} of {total} GiB"
            ),
            next: format!("see what takes the space (docker system df on {name}), or enlarge the disk"),
        }
    });
    alerts.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarmr_protocol::load::NodeLoad;
    use swarmr_spec::Role;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    #[test]
    fn node_with_a_tenth_of_its_disk_free_alerts() {
        let mut state = State::default();
        let first = begun_by(add_node(1, Role::Manager));
        state.apply(
            1,
            Command::new(Timestamp(1), Op::InitCluster(Box::new(first))),
        );
        let alerts = |used_gib: u64| {
            let disk = DiskLoad {
                used_bytes: used_gib << 30,
                total_bytes: 100 << 30,
            };
            let load = NodeLoad {
                engine_disk: Some(disk),
                ..NodeLoad::default()
            };
            let loads = Loads {
                nodes: [(NodeId::from_bits(1), Arc::new(load))].into(),
                ..Loads::default()
            };
            disk_alerts(&state, &loads, Timestamp(5))
        };
        assert_eq!(alerts(89).len(), 0);
        let full = alerts(91);
        assert_eq!(full[0].about, "n1");
        assert!(full[0].what.ends_with("91 of 100 GiB"), "{}", full[0].what);
    }
}
