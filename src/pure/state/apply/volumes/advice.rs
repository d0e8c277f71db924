//! The commands that recover a lost volume. They are chosen with the checks that `apply` makes, so that
//! none is suggested which would be refused.

use swarmr_spec::NodeId;

use crate::State;
use crate::objects::volume::{CopyRecord, DeletionReason, VolumeProblem};

impl State {
    /// Suggests what to do about a bound volume whose node has failed, was removed or has lost it.
    /// Returns `None` for any other volume.
    pub fn loss_advice(&self, name: &str) -> Option<String> {
        let node = self.volume_node(name)?;
        let problem = self.loss(name, node)?;
        let host = self.node_argument(node);
        let mut options = Vec::new();
        if problem == VolumeProblem::Down {
            options.push("bring the node back".to_owned());
        }
        if let Some(successor) = self.rejoined_node(name) {
            let host = self.node_argument(successor);
            options.push(format!(
                "if its host has joined again as node {host}, keep all data with `swarmr volume \
                 bind {name} {host}`"
            ));
        }
        if let Ok(plan) = self.failover_plan(name, None, false)
            && self.protection(name).and_then(|it| it.backed_up_at()) > Some(plan.snapshot_at)
        {
            let advice = self.backup_advice(name, node, &problem);
            options.extend(advice.map(|it| format!("{it}, which is newer than its replica")));
        }
        options.extend(self.replica_advice(name));
        if self.failover_plan(name, None, false).is_err() {
            match self.backup_advice(name, node, &problem) {
                Some(advice) => options.push(advice),
                None => options.extend(last_resorts(name, &problem)),
            }
        }
        if problem == VolumeProblem::Recreated {
            options.push(format!(
                "accept the new volume with `swarmr volume bind {name} {host}`"
            ));
        }
        Some(options.join(", or "))
    }

    /// Suggests the older data of a lost volume that nodes still have: other copies, and deleted ones.
    pub fn salvage_advice(&self, name: &str) -> Vec<String> {
        let mut options = Vec::new();
        let mut copies = self.volume_copies(name).filter_map(|id| self.node(id));
        let copy = copies.find(|node| {
            self.volume_node(name) != Some(node.id)
                && node.takes_tasks()
                && self.copy_record(name, node.id) != Some(CopyRecord::Partial)
                && self.check_users_fit(name, node).is_ok()
        });
        if let Some(node) = copy
            && self.rejoined_node(name).is_none()
        {
            let host = self.node_argument(node.id);
            options.push(format!(
                "use another copy, which may be old, with `swarmr volume bind {name} {host}`"
            ));
        }
        let deleted = self
            .deleted_volumes()
            .filter(|(_, it)| it.name == name)
            .filter(|(id, _)| {
                self.node(*id).is_some_and(|node| {
                    node.takes_tasks() && self.check_users_fit(name, node).is_ok()
                })
            })
            .max_by_key(|(_, it)| (it.reason != DeletionReason::Outdated, it.deleted_at));
        if let Some((_, deleted)) = deleted {
            options.push(format!(
                "bring deleted data back with `swarmr volume undelete {name} --id {} --force`",
                deleted.id
            ));
        }
        options
    }

    /// Offers the choice between the bound copy and a later replica, unless the later copy itself exists.
    pub fn later_replica_advice(&self, name: &str) -> Option<String> {
        if self.newer_copy(name).is_some() {
            return None;
        }
        let (_, replica) = self.later_replica(name)?;
        let bound = self.node_argument(self.volume_node(name)?);
        Some(format!(
            "run `swarmr volume undelete {name} --id {} --force` to use the later data, or `swarmr \
             volume bind {name} {bound}` to keep the earlier",
            replica.id
        ))
    }

    /// Returns another node that reports the bound copy itself. Its host has left and joined again, or
    /// has a clone of that disk, which only the user can tell apart.
    fn rejoined_node(&self, name: &str) -> Option<NodeId> {
        let binding = self.volume_binding(name)?;
        let current = CopyRecord::Current {
            bound_at: binding.since,
        };
        self.volume_holders(name).into_iter().find(|id| {
            *id != binding.node
                && self.copy_record(name, *id) == Some(current)
                && self.node(*id).is_some_and(|node| {
                    node.takes_tasks() && self.check_users_fit(name, node).is_ok()
                })
        })
    }

    fn loss(&self, name: &str, node: NodeId) -> Option<VolumeProblem> {
        match self.volume_node_problem(node) {
            problem @ Some(VolumeProblem::Down | VolumeProblem::Removed) => problem,
            _ if self.is_volume_recreated(name) => Some(VolumeProblem::Recreated),
            _ => self
                .is_volume_missing(name)
                .then_some(VolumeProblem::Missing),
        }
    }

    fn replica_advice(&self, name: &str) -> Option<String> {
        let holder = *self.protection(name)?.holders().first()?;
        let command = format!("swarmr volume failover {name} --yes");
        if self.failover_plan(name, None, false).is_ok() {
            return Some(format!(
                "switch to its replica, losing the latest writes, with `{command}`"
            ));
        }
        Some(match self.failover_plan(name, None, true) {
            Ok(plan) if self.missing_prerequisite(name, plan.to).is_some() => format!(
                "provide the missing image or host path on node {} and switch to its replica with `{command} --force`",
                self.volume_host(name, plan.to)
            ),
            Ok(_) => format!(
                "switch to its replica, which lacks another volume of its tasks, with `{command} --force`"
            ),
            Err(_) => format!(
                "make node {}, which has its replica, ready to run its tasks",
                self.volume_host(name, holder)
            ),
        })
    }

    fn backup_advice(&self, name: &str, node: NodeId, problem: &VolumeProblem) -> Option<String> {
        let record = self.protection(name)?;
        let destination = &self.destination(record.destination.as_ref()?)?.name;
        // A restored state may be older than the first backup.
        let is_restored = self.volume_binding(name)?.recovery.is_some();
        if record.backup.last_success.is_none() && !is_restored {
            return None;
        }
        let mut command = format!("swarmr volume restore {name} --from {destination}");
        if record.newest_snapshot().is_some() {
            // Without a time, a restore refuses to give up a newer replica.
            command.push_str(" --time 0s");
        }
        if matches!(problem, VolumeProblem::Missing | VolumeProblem::Recreated) {
            command.push_str(" --stop");
            if self.restore_target(name).is_err() {
                command.push_str(" --node ");
                command.push_str(&self.node_argument(node));
            }
        }
        // The node that is chosen may have an old copy, whose content is then set aside.
        if *problem == VolumeProblem::Recreated || self.volume_copies(name).any(|it| it != node) {
            command.push_str(" --force");
        }
        let restore = format!("restore its backup with `{command}`");
        Some(match problem {
            VolumeProblem::Down => format!(
                "run `swarmr node rm --force {}` and {restore}",
                self.node_argument(node)
            ),
            _ => restore,
        })
    }

    /// Returns a node's host name, or its ID if a command would find that name ambiguous.
    fn node_argument(&self, id: NodeId) -> String {
        self.node(id)
            .map(|node| node.description.hostname.clone())
            .filter(|name| self.find_node(name).is_ok_and(|found| found.id == id))
            .unwrap_or_else(|| id.to_string())
    }
}

/// Returns the options for a volume with neither a usable replica nor a backup.
fn last_resorts(name: &str, problem: &VolumeProblem) -> Vec<String> {
    let archive =
        format!("restore an archive with `swarmr volume restore {name} --stop --force -i FILE`");
    let release = format!("give up the data with `swarmr volume release {name}`");
    match problem {
        VolumeProblem::Missing => vec![archive, release],
        VolumeProblem::Recreated => vec![archive],
        _ => vec![release],
    }
}
