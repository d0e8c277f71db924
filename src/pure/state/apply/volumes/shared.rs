//! The recovery of a volume that several tasks share without a binding.

use swarmr_spec::{Availability, NodeId};

use crate::State;
use crate::objects::node::Node;
use crate::objects::volume::{BindCause, BindProgress};

impl State {
    /// Binds the backed-up volumes whose only copy in use is on a node that its tasks would now leave.
    pub(in crate::apply) fn bind_copies_before_tasks_leave(
        &mut self,
        id: NodeId,
        before: Option<&Node>,
    ) {
        let sheds_tasks = |node: &Node| {
            node.is_down()
                || node.is_engine_down()
                || node
                    .shutdown
                    .is_some_and(|shutdown| shutdown.start == node.description.start)
                || node.spec.availability == Availability::Drain
        };
        if before.is_none_or(sheds_tasks) || self.node(id).is_some_and(|node| !sheds_tasks(node)) {
            return;
        }
        for (name, record) in &self.protections.clone() {
            if record.copies.contains_key(&id)
                && self.volume_binding(name).is_none()
                && self
                    .volume_tasks(name)
                    .all(|(task, _)| task.node == Some(id) || task.has_ended())
            {
                self.bind_only_copy(name);
            }
        }
    }

    /// Binds a volume of which one copy was backed up, so that its tasks wait for that data instead of
    /// starting on empty volumes. Returns whether it could.
    pub(in crate::apply) fn bind_only_copy(&mut self, name: &str) -> bool {
        let record = self
            .protection(name)
            .filter(|it| it.copies.len() == 1 && it.host_path.is_none());
        let Some(&node) = record.and_then(|it| it.copies.keys().next()) else {
            return false;
        };
        let users = self.volume_users(name);
        let can_follow = users
            .iter()
            .all(|(service, used)| !service.spec.is_global() && used.is_local());
        if can_follow {
            self.bind(
                self.index(),
                self.clock(),
                name,
                node,
                BindCause::Task,
                BindProgress::Listed,
            );
        }
        can_follow
    }
}
