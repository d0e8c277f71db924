//! The check of a volume move against the disruption budgets of the services that it stops.

use std::collections::BTreeSet;

use swarmr_spec::{ServiceId, TaskId};

use super::volume_error;
use crate::State;
use crate::objects::rejected::Rejected;
use crate::objects::task::Slot;

impl State {
    /// Rejects a move of the volumes in `group` if too few tasks of a service would stay available.
    /// A move does not wait for a budget, because that would keep the other users of its volumes
    /// stopped.
    pub(super) fn check_move_budgets<'a>(
        &self,
        name: &str,
        group: impl Iterator<Item = &'a String>,
    ) -> Result<(), Rejected> {
        let mut stopped = self.serving_from(group);
        let services: BTreeSet<ServiceId> = stopped.iter().map(|it| it.0).collect();
        // The planner may not have stopped the tasks of these moves yet.
        for other in self.volume_moves().filter(|it| it.stopping_since.is_some()) {
            stopped.extend(self.serving_from(other.volumes.keys()));
        }
        for service in services.into_iter().filter_map(|id| self.service(id)) {
            let spec = &service.spec;
            let (Some(budget), Some(replicas)) = (spec.disruption_budget(), spec.replicas()) else {
                continue;
            };
            let staying: BTreeSet<Slot> = self
                .tasks_of(service.id)
                .filter(|task| self.is_serving(task) && !stopped.contains(&(service.id, task.id)))
                .map(|task| task.slot)
                .collect();
            let left = staying.len() as u64;
            let required = budget.required(replicas);
            if left < required {
                let problem = format!(
                    "the disruption budget of service {} requires {required} available tasks, and \
                     the move would leave {left}. Try again when more are ready, or lower the budget",
                    service.name()
                );
                return Err(volume_error(name, problem));
            }
        }
        Ok(())
    }

    /// Returns the serving tasks that a move of these volumes stops, each with its service.
    fn serving_from<'a>(
        &self,
        volumes: impl Iterator<Item = &'a String>,
    ) -> BTreeSet<(ServiceId, TaskId)> {
        let mut serving = BTreeSet::new();
        for volume in volumes {
            for (task, used) in self.volume_tasks(volume) {
                if self.is_serving(task) && used.bound_node().is_some() {
                    serving.insert((task.service, task.id));
                }
            }
        }
        serving
    }
}
