//! The fake engine's responses to probes and commands, and the controls for single containers of a
//! task.

use std::time::Duration;

use swarmr_io::clock::{Clock as _, SystemClock};
use swarmr_spec::container::LABEL_CONTAINER;
use swarmr_spec::{ContainerSpec, TaskId};

use super::state::FakeContainer;
use super::{FakeRuntime, exited, lock, no_such_container};
use crate::probe::{Exec, ExecOutcome};
use crate::{EventKind, Health, Phase, RuntimeError};

/// Number of calls that [`FakeRuntime::history`] keeps.
const HISTORY_MAX: usize = 256;

impl FakeRuntime {
    /// Makes the running container called `name` in a task exit with `code`.
    pub fn exit_container(&self, task: TaskId, name: &str, code: i64) {
        if let Some(id) = self.change_container(task, name, |it| it.phase = exited(code)) {
            self.emit(&id, Some(task), EventKind::Exited);
        }
    }

    /// Makes all probes and commands of the running container called `name` in a task pass or fail,
    /// whatever its image.
    pub fn set_responsive(&self, task: TaskId, name: &str, responds: bool) {
        self.change_container(task, name, |it| it.responds = Some(responds));
    }

    /// Makes the running container called `name` in a task wait for its next health check.
    pub fn reset_health(&self, task: TaskId, name: &str) {
        let starting = Phase::Running(Health::Starting);
        if let Some(id) = self.change_container(task, name, |it| it.phase = starting) {
            self.emit(&id, Some(task), EventKind::HealthChanged);
        }
    }

    /// Returns the spec with which this process created a container.
    pub fn spec_of(&self, container: &str) -> Option<ContainerSpec> {
        let state = lock(&self.inner.state);
        state.find(container)?.spec.as_deref().cloned()
    }

    /// Returns the latest starts, stops and commands, such as `start main` or `exec main sync`.
    pub fn history(&self) -> Vec<String> {
        lock(&self.inner.history).iter().cloned().collect()
    }

    pub(super) fn record_call(&self, call: &str, container: &FakeContainer, arguments: &[String]) {
        let mut words = vec![call, container.name_in_task()];
        words.extend(arguments.iter().map(String::as_str));
        let mut history = lock(&self.inner.history);
        if history.len() == HISTORY_MAX {
            history.pop_front();
        }
        history.push_back(words.join(" "));
    }

    pub(super) async fn run_command(
        &self,
        container: &str,
        exec: &Exec,
    ) -> Result<ExecOutcome, RuntimeError> {
        self.check_available()?;
        let found = lock(&self.inner.state).find(container).cloned();
        let found = found.ok_or_else(|| no_such_container(container))?;
        if !found.is_running() || found.paused {
            let why = format!("container {container} is not running, or is paused");
            return Err(RuntimeError::Refused(why));
        }
        self.record_call("exec", &found, &exec.command);
        let (program, arguments) = match exec.command.split_first() {
            Some((program, arguments)) => (program.rsplit('/').next(), arguments),
            None => (None, &[][..]),
        };
        let mut output = String::new();
        match program {
            Some("echo") => output = arguments.join(" ") + "\n",
            Some("sleep") => {
                let seconds = arguments.first().and_then(|it| it.parse().ok());
                let time = Duration::from_secs(seconds.unwrap_or(0));
                tokio::time::sleep(time.min(exec.timeout)).await;
                if time > exec.timeout {
                    return Ok(ExecOutcome::TimedOut);
                }
            }
            _ => {}
        }
        let code = i64::from(program == Some("false") || !found.responds());
        Ok(ExecOutcome::Exited { code, output })
    }

    /// Changes a running container, and returns its ID.
    fn change_container(
        &self,
        task: TaskId,
        name: &str,
        change: impl FnOnce(&mut FakeContainer),
    ) -> Option<String> {
        self.change(|state| {
            let mut running = state.containers.values_mut().filter(|it| it.is_running());
            let found = running.find(|it| it.task() == Some(task) && it.name_in_task() == name)?;
            change(found);
            Some(found.id.clone())
        })
    }
}

impl FakeContainer {
    fn name_in_task(&self) -> &str {
        match self.labels.get(LABEL_CONTAINER) {
            Some(name) => name,
            None if self.image == crate::SANDBOX_IMAGE => "sandbox",
            None => "main",
        }
    }

    /// Returns whether a probe of the container passes now.
    pub(super) fn responds(&self) -> bool {
        let by_image = || {
            let age = (SystemClock.now() - self.started_at).to_std().as_secs();
            let from = self.number_after("-from-").map_or(0, u64::from);
            let until = self.number_after("-until-").map_or(u64::MAX, u64::from);
            !self.image.contains("unready") || !(from..until).contains(&age)
        };
        self.is_running() && !self.paused && self.responds.unwrap_or_else(by_image)
    }
}
