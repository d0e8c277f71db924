//! The part of this node's gossip state that other components act on.

use std::collections::{BTreeMap, BTreeSet};

use super::Members;
use crate::gossip::{Change, Event, Fact, FactKey, NodeId, Phase, Reason, TaskId};

/// The reason why a node should get no new traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// It has been silent for too long, and may still refute the suspicion.
    Suspected,
    /// Several of its neighbours agree that neither its daemon nor its kernel answers.
    Silent,
    /// It stayed silent until its suspicion timed out. Its kernel may still answer.
    Unresponsive,
}

/// What gossip reports about nodes and tasks. Live nodes are only counted, so the view of a healthy
/// cluster is small even if the cluster is large.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The suspected and dead nodes. All other members are alive.
    pub absent: BTreeMap<NodeId, Absence>,
    /// The absent nodes whose kernels have answered throughout their absence. Only their daemons are
    /// missing, so their containers keep running.
    pub live_hosts: BTreeSet<NodeId>,
    /// The absent nodes whose kernels answer again after a silence. Their containers still run
    /// unless they have rebooted.
    pub returned_hosts: BTreeSet<NodeId>,
    /// The task phases that nodes have announced.
    pub tasks: BTreeMap<(NodeId, TaskId), Phase>,
    /// Number of nodes in the cluster, including this one.
    pub members: usize,
    /// Number of suspicions that were refuted since this node started.
    pub false_alarms: u64,
}

impl View {
    pub(super) fn take(&mut self, event: Event) {
        match event {
            Event::Suspect(node) => {
                self.absent.insert(node, Absence::Suspected);
            }
            Event::Dead { node, reason } => {
                let absence = match reason {
                    Reason::Silent => Absence::Silent,
                    Reason::Unresponsive => Absence::Unresponsive,
                };
                self.absent.insert(node, absence);
            }
            Event::Alive(node) => {
                let before = self.absent.remove(&node);
                self.false_alarms += u64::from(before == Some(Absence::Suspected));
            }
            Event::Changed { node, change } => match change {
                Change::Set(Fact::Task(task, phase)) => {
                    self.tasks.insert((node, task), phase);
                }
                Change::Gone(FactKey::Task(task)) => {
                    self.tasks.remove(&(node, task));
                }
                Change::Set(_) | Change::Gone(_) => {}
            },
        }
    }

    /// Removes the entries of nodes that have left the cluster.
    pub(super) fn retain_members(&mut self, members: &Members) {
        self.members = members.iter().count();
        self.absent.retain(|node, _| members.get(*node).is_some());
        self.tasks
            .retain(|(node, _), _| members.get(*node).is_some());
    }
}
