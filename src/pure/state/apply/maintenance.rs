//! Turns the maintenance page of a stack on and off.

use swarmr_spec::service::STACK_LABEL;

use super::Applied;
use crate::State;
use crate::command::Reply;
use crate::objects::rejected::Rejected;

impl State {
    /// Returns whether a user has turned the stack's maintenance page on.
    pub fn is_stack_in_maintenance(&self, stack: &str) -> bool {
        self.maintenance.contains(stack)
    }

    /// Returns the stacks whose page a user has turned on, ordered by name.
    pub fn stacks_in_maintenance(&self) -> impl Iterator<Item = &String> {
        self.maintenance.iter()
    }

    pub(super) fn set_maintenance(&mut self, index: u64, stack: String, is_on: bool) -> Applied {
        if !is_on {
            self.maintenance.remove(&stack);
        } else if self.stack_services(&stack).next().is_some() {
            self.maintenance.insert(stack);
        } else {
            return Err(Rejected::Conflict {
                problem: format!("stack {stack} has no services"),
            });
        }
        self.touched.mark_all_assignments(index);
        Ok(Reply::Done)
    }

    /// Turns the page off once the stack has neither a service nor a network, like its releases.
    pub(super) fn forget_maintenance(&mut self, stack: &str) {
        let is_removed = self.is_stack_in_maintenance(stack)
            && self.stack_services(stack).next().is_none()
            && !self.networks().any(|network| {
                let label = network.spec.labels.get(STACK_LABEL);
                label.is_some_and(|it| it == stack)
            });
        if is_removed {
            self.maintenance.remove(stack);
        }
    }
}
