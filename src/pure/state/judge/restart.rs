//! Whether the services that a restore or a backup stops can start again.
//!
//! - A running task may be on a node that would not get it now. Stopping it would lose it.
//! - Each needs a node that takes tasks, suits its spec, and can mount its volumes. So does each job that
//!   runs before they start again.
//! - What does not run has nothing to lose, so an operation that stops nothing is never refused.

use swarmr_spec::shell::quote;
use swarmr_spec::{Availability, ServiceSpec, Timestamp};

use crate::command::ReleaseCommit;
use crate::objects::release_progress::StackObject;
use crate::objects::task::TaskState;
use crate::objects::volume::{MemberRole, OperationSpec, Work};
use crate::{Node, State, Task};

impl State {
    /// Returns why an operation must not stop its services, with the remedy. `release` begins after the work.
    pub fn restart_obstacle(
        &self,
        operation: &OperationSpec,
        release: Option<&ReleaseCommit>,
        now: Timestamp,
    ) -> Option<String> {
        // Their dry runs place the tasks on the new node.
        if operation.work.changes_node() {
            return None;
        }
        let members = self.operation_members(operation, now);
        let with_role = |role: MemberRole| {
            let services = members.services.iter();
            services.filter_map(move |(id, it)| (it.role == role).then_some(*id))
        };
        let stopped = with_role(MemberRole::Stopped).flat_map(|id| self.tasks_of(id));
        let pods = members.pods.iter().filter_map(|id| self.task(*id));
        let mut tasks: Vec<&Task> = stopped.map(|it| &**it).collect();
        tasks.extend(pods.map(|it| &**it));
        tasks.retain(|it| {
            it.is_wanted() && it.status.state == TaskState::Running && self.is_on_live_node(it)
        });
        if tasks.is_empty() {
            return None;
        }
        // A release decides by itself which jobs run.
        let repeated = with_role(MemberRole::Repeated).filter(|_| release.is_none());
        tasks.extend(repeated.flat_map(|id| self.newest_tasks(id).into_values()));
        tasks.into_iter().find_map(|task| {
            let removal = StackObject::Service(task.service);
            if release.is_some_and(|it| it.removals.contains(&removal)) {
                return None;
            }
            let mut written = release
                .into_iter()
                .flat_map(ReleaseCommit::written_services);
            let spec = match written.find(|(id, _)| *id == task.service) {
                Some((_, spec)) => spec,
                None => &*self.service(task.service)?.spec,
            };
            let problem = self.placement_obstacle(&operation.work, task, spec)?;
            Some(format!(
                "service {} could not start again after the {}: {problem}",
                spec.name,
                operation.work.noun()
            ))
        })
    }

    /// Returns why no node could run the successor of a task.
    fn placement_obstacle(&self, work: &Work, task: &Task, spec: &ServiceSpec) -> Option<String> {
        let uses = self.volume_uses(task.service, spec, spec, task.slot);
        // A lost volume gets its node from a restore.
        if uses.iter().any(|it| self.is_volume_lost(&it.name)) {
            return None;
        }
        let mut reachable = self
            .nodes()
            .filter(|node| uses.iter().all(|it| it.is_reachable_from(node.id)));
        if reachable.any(|node| unfitness(node, spec).is_none()) {
            return None;
        }
        let bound = uses
            .iter()
            .find_map(|it| Some((&it.name, it.bound_node()?)));
        let node = self.node(bound.map(|(_, node)| node).or(task.node)?)?;
        let hostname = &node.description.hostname;
        let (why, remedy) = unfitness(node, spec)?;
        Some(match bound {
            Some((volume, _)) => format!(
                "its volume {volume} is on node {hostname}, which {why}. Before the {}, {remedy}, or move the \
                 data with `swarmr volume move {} NODE`",
                work.noun(),
                quote(volume)
            ),
            None => format!(
                "node {hostname} {why}, and no other node can run it. Before the {}, {remedy}",
                work.noun()
            ),
        })
    }
}

/// Returns why a node gets no task of a spec, and what changes that.
fn unfitness(node: &Node, spec: &ServiceSpec) -> Option<(String, String)> {
    let activate = || {
        let hostname = quote(&node.description.hostname);
        format!("run `swarmr node activate {hostname}`")
    };
    let change = || "change the node or the service".to_owned();
    Some(if node.spec.availability == Availability::Drain {
        ("is drained".to_owned(), activate())
    } else if node.spec.availability == Availability::Pause {
        ("is paused".to_owned(), activate())
    } else if !node.takes_tasks() {
        ("is not ready".to_owned(), "bring it back".to_owned())
    } else if let Some(constraint) = node.unmet_constraint(spec) {
        (
            format!("does not meet the constraint {constraint}"),
            change(),
        )
    } else if let Some(taint) = node.repelling_taint(spec) {
        (format!("has the taint {taint}"), change())
    } else if node.runs_platform_of(spec) {
        return None;
    } else {
        ("has a platform that the image lacks".to_owned(), change())
    })
}
