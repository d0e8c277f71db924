//! The output of a script's `show` commands: compact, and without IDs.

use std::fmt::Write as _;

use swarmr_plan::{Wait, waits};
use swarmr_spec::{Mode, Timestamp};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{DesiredState, Replacement, TaskState, Waiting};
use swarmr_state::{Service, Task};

use crate::runs::local;
use crate::world::{START, World};

/// Time since the simulation began: `1:05`; where the script has set the clock, the time in UTC.
pub(crate) fn clock(at: Timestamp) -> String {
    let millis = (at - START).0 / 1_000_000;
    let seconds = millis / 1_000;
    let millis = millis % 1_000;
    if seconds > 7 * 24 * 3600 {
        // The script has set the clock, so show the absolute time.
        return at.to_string()[..19].replace('T', " ");
    }
    let fraction = if millis == 0 {
        String::new()
    } else {
        format!(".{millis:03}")
    };
    format!("{}:{:02}{fraction}", seconds / 60, seconds % 60)
}

impl World {
    /// Shows all services with their desired tasks.
    pub(crate) fn show(&self) -> String {
        let mut text = String::new();
        let mut services: Vec<_> = self.state.services().collect();
        services.sort_by_key(|service| service.name());
        for service in services {
            text.push_str(&self.show_service(service));
        }
        text
    }

    /// Shows all stored tasks of a service, the newest of each slot first.
    pub(crate) fn history(&self, name: &str) -> String {
        let Ok(service) = self.state.find_service(name) else {
            return format!("no service {name}\n");
        };
        let mut tasks: Vec<&Task> = self
            .state
            .tasks_of(service.id)
            .map(|task| task.as_ref())
            .collect();
        tasks.sort_by_key(|task| (task.slot, std::cmp::Reverse(task.meta.created_at)));
        let mut text = String::new();
        for task in tasks {
            text.push_str(&self.task_line(service, task));
        }
        text
    }

    /// Shows a service's revisions.
    pub(crate) fn revisions(&self, name: &str) -> String {
        let Ok(service) = self.state.find_service(name) else {
            return format!("no service {name}\n");
        };
        let mut text = String::new();
        for revision in service.revisions.iter().rev() {
            let current = if revision.number == service.revision() {
                " (current)"
            } else {
                ""
            };
            let _ = writeln!(
                text,
                "  {:<3} {:<6} {:<26} {}{current}",
                revision.number,
                clock(revision.at),
                revision.cause.to_string(),
                revision.spec.task_template.container_spec.image,
            );
        }
        text
    }

    /// Shows the nodes with their task counts and labels.
    pub(crate) fn nodes(&self) -> String {
        let mut text = String::new();
        for node in self.state.nodes() {
            let usage = self.state.usage(node.id);
            let labels: Vec<String> = node
                .spec
                .labels
                .iter()
                .map(|(label, value)| format!("{label}={value}"))
                .collect();
            let stopping = usage.present - usage.active;
            let stopping = if stopping == 0 {
                String::new()
            } else {
                format!("+{stopping} stopping ")
            };
            let line = format!(
                "{:<4} {:<8} {:<7} {} tasks {stopping}{}",
                node.description.hostname,
                format!("{:?}", node.status.state).to_lowercase(),
                node.spec.availability.to_string(),
                usage.active,
                labels.join(" ")
            );
            let _ = writeln!(text, "{}", line.trim_end());
        }
        text
    }

    /// Shows the number of stored tasks in any state.
    pub(crate) fn count(&self) -> String {
        format!("{} tasks\n", self.state.task_count())
    }

    /// One line: the slots of a service with the tasks that have not ended.
    pub(crate) fn slots_line(&self, name: &str) -> String {
        let Ok(service) = self.state.find_service(name) else {
            return format!("no service {name}");
        };
        let mut tasks: Vec<&Task> = self
            .state
            .tasks_of(service.id)
            .map(|task| task.as_ref())
            .filter(|task| !task.has_ended())
            .collect();
        tasks.sort_by_key(|task| (task.slot, task.meta.created_at));
        let mut cells: Vec<(String, String)> = Vec::new();
        for task in tasks {
            let cell = format!("{} {}", self.tag(service, task), task_phase(task));
            let slot = self.slot_name(task);
            match cells.last_mut().filter(|(last, _)| *last == slot) {
                Some((_, text)) => {
                    let _ = write!(text, ", {cell}");
                }
                None => cells.push((slot, cell)),
            }
        }
        let progress = match &service.rollout {
            Some(rollout) => rollout_state_label(rollout).to_owned(),
            None => self.job_progress(service).unwrap_or_default(),
        };
        let mut line = format!("{progress:<19}");
        for (slot, cell) in cells {
            let _ = write!(line, " | .{slot} {cell:<20}");
        }
        line.trim_end().to_owned()
    }

    fn show_service(&self, service: &Service) -> String {
        let tasks: Vec<&Task> = self
            .state
            .tasks_of(service.id)
            .map(|task| task.as_ref())
            .filter(|task| task.is_wanted())
            .collect();
        let running = tasks.iter().filter(|task| task.is_serving()).count();
        let mode = match &service.spec.mode {
            Mode::Global(_) => "global".to_owned(),
            Mode::ReplicatedJob(_) | Mode::GlobalJob(_) => {
                self.job_progress(service).unwrap_or_default()
            }
            _ => format!("{running}/{}", service.spec.replicas().unwrap_or(0)),
        };
        let mut text = format!("{} {mode}", service.name());
        if let Some(autoscale) = service.spec.autoscale() {
            let _ = write!(text, " (autoscaled {})", autoscale.bounds(self.time()));
        }
        if service.stopped {
            text.push_str(" · stopped");
        }
        if let Some(rollout) = &service.rollout {
            let _ = write!(text, " · {}", self.rollout_text(rollout));
        }
        text.push('\n');
        for wait in waits(&self.state, service.id, self.time()) {
            match wait {
                Wait::Delay(until) => {
                    let _ = writeln!(text, "  next step at {}", clock(until));
                }
                Wait::Monitor(until) => {
                    let _ = writeln!(text, "  watched until {}", clock(until));
                }
                Wait::InFlight(_) | Wait::Volume(_) | Wait::Dependency(_) => {
                    let _ = writeln!(text, "  {wait}");
                }
                Wait::NextRun(at) => {
                    let _ = writeln!(text, "  next run at {}", local(service, at));
                }
                Wait::Step { step, until } => {
                    let _ = writeln!(text, "  {step} is done, next at {}", clock(until));
                }
                Wait::Promotion { .. }
                | Wait::PausedByUser
                | Wait::Stopped
                | Wait::Migration(_)
                | Wait::Suspended
                | Wait::NoTimes(_)
                | Wait::Unavailable(_)
                | Wait::Rebalance(_)
                | Wait::RunsStopping(_) => {
                    let _ = writeln!(text, "  {wait}");
                }
                // The rollout's message already includes the reason.
                Wait::Paused(_) => {}
            }
        }
        let mut tasks = tasks;
        tasks.sort_by_key(|task| (task.slot, task.meta.created_at));
        for task in tasks {
            text.push_str(&self.task_line(service, task));
        }
        text
    }

    fn rollout_text(&self, rollout: &Rollout) -> String {
        let mut text = self.without_ids(&rollout.message);
        if rollout.failures > 0 {
            let _ = write!(text, " ({} of {} failed)", rollout.failures, rollout.slots);
        }
        text
    }

    fn task_line(&self, service: &Service, task: &Task) -> String {
        let claims = task.claims.as_deref().cloned().unwrap_or_default();
        let generic = claims.generic.iter().map(ToString::to_string);
        let devices = claims.devices.iter();
        let devices = devices.map(|device| format!("{}={}", device.kind, device.id));
        let claimed: Vec<String> = generic.chain(devices).collect();
        let claimed = if claimed.is_empty() {
            String::new()
        } else {
            format!("[{}] ", claimed.join(" "))
        };
        let why = match (&task.waiting, task.status.err.as_str()) {
            (Some(waiting), _) => self.waiting_text(waiting),
            (None, _) if task.preempted_by.is_some() => "preempted".to_owned(),
            (None, _) if !task.has_ended() && !task.is_ready() => "not ready".to_owned(),
            (None, err) => err.to_owned(),
        };
        let line = format!(
            "  {:<8} {:<8} {:<4} {:<8} {:<9} {claimed}{why}",
            format!("{}.{}", service.name(), self.slot_name(task)),
            image(service, task),
            task.node
                .map_or_else(|| "-".to_owned(), |node| self.node_name(node)),
            format!("{:?}", task.desired).to_lowercase(),
            format!("{:?}", task.status.state).to_lowercase(),
        );
        format!("{}\n", line.trim_end())
    }

    fn waiting_text(&self, waiting: &Waiting) -> String {
        match waiting {
            Waiting::RestartDelay(until) => format!("restart delay until {}", clock(*until)),
            Waiting::Leaving(DrainBlocker::Delay(until)) => {
                format!("leaves its node at {} at the earliest", clock(*until))
            }
            Waiting::CrashLoop(it) => {
                let last = if it.last.is_empty() {
                    "finished"
                } else {
                    &it.last
                };
                format!(
                    "crash loop, restart {} at {}: {last}",
                    it.restart,
                    clock(it.until)
                )
            }
            Waiting::Fence(fence) => {
                let text = format!(
                    "{} may still run on {} until {}",
                    fence.task,
                    self.node_name(fence.node),
                    clock(fence.until)
                );
                self.without_ids(&text)
            }
            Waiting::NodeDown(Replacement::At(at)) => {
                format!("node down, replaced at {}", clock(*at))
            }
            Waiting::Preempting { node } => format!("preempting on {}", self.node_name(*node)),
            Waiting::MinReady(until) => format!("available from {}", clock(*until)),
            Waiting::NoSuitableNode(_)
            | Waiting::Quota(_)
            | Waiting::Claim(_)
            | Waiting::Ordered(_)
            | Waiting::Recreate
            | Waiting::Volume(_)
            | Waiting::NodeDown(_)
            | Waiting::Leaving(_)
            | Waiting::Dependency(_)
            | Waiting::Predecessor(_)
            | Waiting::AddressesExhausted(_) => self.without_ids(&waiting.to_string()),
        }
    }

    /// Replaces IDs with names, because IDs change with every change to the planner.
    pub(crate) fn without_ids(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for task in self.state.tasks() {
            let id = task.id.to_string();
            if text.contains(&id) {
                let service = self.state.service(task.service);
                let name = service.map_or("?", |service| service.name());
                let image = service.map_or("?", |service| image(service, task));
                let named = format!("{name}.{} ({image})", self.slot_name(task));
                text = text.replace(&id, &named);
            }
        }
        for network in self.state.networks() {
            text = text.replace(&network.id.to_string(), network.name());
        }
        text
    }

    fn tag(&self, service: &Service, task: &Task) -> String {
        let image = image(service, task);
        image.rsplit(':').next().unwrap_or(image).to_owned()
    }
}

fn image<'a>(service: &'a Service, task: &Task) -> &'a str {
    service
        .spec_at(task.spec_version)
        .map_or("?", |spec| &spec.task_template.container_spec.image)
}

fn task_phase(task: &Task) -> &'static str {
    match (task.desired, task.status.state) {
        (DesiredState::Shutdown | DesiredState::Remove, _) => "stopping",
        (_, TaskState::New | TaskState::Pending) => "unplaced",
        (DesiredState::Ready, _) => "held",
        (_, TaskState::Running) if !task.is_ready() => "unready",
        (_, TaskState::Running) => "running",
        (_, TaskState::Ready | TaskState::Starting) => "starting",
        (_, _) => "preparing",
    }
}

fn rollout_state_label(rollout: &Rollout) -> &'static str {
    if rollout.hold == Some(Hold::Promotion) {
        return "awaits promotion";
    }
    match rollout.state {
        RolloutState::Updating => "updating",
        RolloutState::Paused => "paused",
        RolloutState::Completed => "completed",
        RolloutState::RollbackStarted => "rolling back",
        RolloutState::RollbackPaused => "rollback paused",
        RolloutState::RollbackCompleted => "rollback completed",
    }
}
