//! Simulated volumes. A copy's content is a counter that running tasks increment, so a task that sees
//! less than the highest count has lost data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use swarmr_api_types::volume::render;
use swarmr_spec::NodeId;
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::volume::{
    CopyRecord, NodeVolume, TransferReport, TransferStatus, VolumeAction,
};
use swarmr_state::{Op, Reply};

use crate::world::World;

#[derive(Debug, Default)]
pub(crate) struct Disks {
    copies: BTreeMap<(NodeId, String), u64>,
    /// The records of promoted copies.
    pub(crate) records: BTreeMap<(NodeId, String), CopyRecord>,
    /// The highest count of each volume.
    newest: BTreeMap<String, u64>,
    /// Each time that a task ran on a copy without the newest data.
    pub(crate) losses: Vec<String>,
    /// Transfers fail permanently with this error.
    pub(crate) transfer_error: Option<String>,
    /// What goes wrong with the replicas on each node, by its name.
    pub(crate) replica_faults: BTreeMap<String, crate::protection::Fault>,
}

impl Disks {
    pub(crate) fn create(&mut self, node: NodeId, name: &str) {
        self.copies.entry((node, name.to_owned())).or_default();
    }

    pub(crate) fn delete(&mut self, node: NodeId, name: &str) {
        self.copies.remove(&(node, name.to_owned()));
    }
}

impl World {
    /// One second of all disks. Returns whether a node reported anything.
    pub(crate) fn run_disks(&mut self) -> bool {
        let running = self.state.tasks().filter(|task| self.agents.runs(task.id));
        for task in running {
            let Some(node) = task.node else { continue };
            for used in self.state.task_volumes(task) {
                let newest = self.disks.newest.entry(used.name.clone()).or_default();
                let count = self
                    .disks
                    .copies
                    .entry((node, used.name.clone()))
                    .or_default();
                if *count < *newest {
                    let loss = format!("{} on {node} has {count} of {newest} writes", used.name);
                    self.disks.losses.push(loss);
                }
                *count += u64::from(used.writable);
                *newest = (*newest).max(*count);
            }
        }
        let index = self.state.index();
        self.transfer_volumes();
        self.run_protection();
        self.report_volumes();
        self.state.index() > index
    }

    /// Each pass takes a second.
    fn transfer_volumes(&mut self) {
        let targets: BTreeSet<NodeId> = self.state.volume_moves().map(|it| it.to).collect();
        for node in targets {
            let assignment = self
                .state
                .assignment(node, Stamp::default(), &BTreeSet::new());
            for transfer in assignment.into_iter().flat_map(|it| it.volume_transfers) {
                let is_up = |id| self.state.node(id).is_some_and(|it| !it.is_down());
                let can_run = transfer.target == node && is_up(node) && is_up(transfer.source);
                let Some(pass) = transfer.pass.filter(|_| can_run) else {
                    continue;
                };
                let source = (transfer.source, transfer.volume.clone());
                let count = self.disks.copies.get(&source).copied().unwrap_or(0);
                self.disks
                    .copies
                    .insert((node, transfer.volume.clone()), count);
                let error = self.disks.transfer_error.clone();
                let report = Box::new(TransferReport {
                    volume: transfer.volume,
                    id: transfer.id,
                    pass,
                    status: error.map_or(TransferStatus::Done, TransferStatus::Failed),
                });
                self.propose(Op::ReportTransfer { node, report });
            }
        }
    }

    pub(crate) fn report_volumes(&mut self) {
        let mut reports = Vec::new();
        for node in self.state.nodes().filter(|node| !node.is_down()) {
            let copies = self.disks.copies.keys().filter(|(id, _)| *id == node.id);
            let listed: Vec<NodeVolume> = copies
                .map(|(_, name)| NodeVolume {
                    name: name.clone(),
                    driver: "local".to_owned(),
                    shared: false,
                    host_path: None,
                    record: self.disks.records.get(&(node.id, name.clone())).copied(),
                    ..NodeVolume::default()
                })
                .collect();
            if node.description.volumes.as_deref().unwrap_or_default() != listed {
                reports.push((node.id, listed));
            }
        }
        for (node, listed) in reports {
            self.describe_node(node, |description| description.volumes = Some(listed));
        }
    }

    pub(crate) fn change_volume(&mut self, name: &str, action: VolumeAction) -> Reply {
        let name = name.to_owned();
        self.propose(Op::ChangeVolume { name, action })
    }

    /// One line for each copy of each volume.
    pub(crate) fn volumes(&self) -> String {
        let mut text = String::new();
        for volume in self
            .state
            .volume_names()
            .into_iter()
            .map(|name| render(name, &self.state))
        {
            for copy in &volume.copies {
                let status = format!("{:?}", copy.status).to_lowercase();
                let line = format!(
                    "  {:<8} {:<4} {status:<9} {}",
                    volume.name,
                    copy.node,
                    copy.tasks.join(" ")
                );
                let _ = writeln!(text, "{}", line.trim_end());
            }
            if let Some(outcome) = volume.last_move.filter(|it| !it.error.is_empty()) {
                let _ = writeln!(text, "  {:<8} last move: {}", volume.name, outcome.error);
            }
        }
        text
    }
}
