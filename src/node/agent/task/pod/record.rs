//! The state of a pod's containers that survives a restart of the agent.

use serde::{Deserialize, Serialize};
use swarmr_runtime::{Health, Phase};
use swarmr_spec::Timestamp;
use swarmr_state::objects::task::{ContainerStatus, PreviousContainer};

use super::restart::Attempts;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PodRecord {
    pub(crate) sandbox: Option<Instance>,
    /// Whether the other containers join the sandbox's namespaces.
    pub(crate) shares_namespaces: bool,
    /// In the order of [`members`](super::members).
    pub(crate) members: Vec<MemberRecord>,
    /// Whether the wait for the published ports has ended since a container last started.
    pub(crate) listens: bool,
}

/// A container on the engine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Instance {
    pub(crate) id: String,
    pub(crate) pid: i64,
    pub(crate) phase: Phase,
}

/// The state of one position in a pod, which a new container fills at each restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberRecord {
    pub(crate) name: String,
    /// The image's name in the engine, if that differs from the spec's reference.
    pub(crate) image: Option<String>,
    /// Identifies the image of a Kubernetes container.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) image_id: String,
    pub(crate) restarts: u32,
    pub(crate) attempts: Attempts,
    /// The last dead container, which is kept for its logs.
    pub(crate) previous: Option<PreviousContainer>,
    pub(crate) current: Option<Instance>,
    pub(crate) started_at: Option<Timestamp>,
    pub(crate) checks: Checks,
    pub(crate) exit: Option<Exit>,
    /// It has last run in a sandbox that was replaced since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) predates_sandbox: bool,
}

/// The results of a container's `postStart` hooks and probes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Checks {
    /// The hooks have run and the startup probe has passed.
    pub(crate) has_started: bool,
    /// `None` for a container that was adopted without a record, until its probes have decided.
    pub(crate) ready: Option<bool>,
    /// Why it is not ready.
    pub(crate) reason: String,
    /// Why it must be stopped.
    #[serde(rename = "fate")]
    pub(crate) stop_reason: Option<String>,
}

/// How the current container ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    pub(crate) code: i64,
    /// `None` if it completed.
    pub(crate) error: Option<String>,
    pub(crate) at: Timestamp,
    /// When it is restarted in place, if it is.
    pub(crate) restart_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "ExitKind::is_plain")]
    pub(crate) kind: ExitKind,
    /// The termination message of a Kubernetes container.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ExitKind {
    #[default]
    Exited,
    OutOfMemory,
    NeverStarted,
}

impl ExitKind {
    fn is_plain(&self) -> bool {
        *self == Self::Exited
    }

    pub(crate) const fn of(phase: &Phase) -> Self {
        match phase {
            Phase::Exited {
                out_of_memory: true,
                ..
            } => Self::OutOfMemory,
            _ => Self::Exited,
        }
    }
}

impl Exit {
    /// Returns Kubernetes' word for it.
    pub(crate) const fn word(&self) -> &'static str {
        match self.kind {
            ExitKind::NeverStarted => "StartError",
            _ if self.code == 0 => "Completed",
            ExitKind::OutOfMemory => "OOMKilled",
            ExitKind::Exited => "Error",
        }
    }
}

impl PodRecord {
    /// Returns the sandbox and the current container of each position.
    pub(crate) fn instances(&self) -> impl Iterator<Item = &Instance> {
        let members = self.members.iter().filter_map(|it| it.current.as_ref());
        self.sandbox.iter().chain(members)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Instance> {
        self.instances().filter(|instance| instance.runs())
    }

    /// Returns a running container in the task's network namespace. With a sandbox, it is that
    /// one.
    pub(crate) fn network_owner(&self) -> Option<&Instance> {
        let sandbox = self.sandbox.iter().filter(|_| self.shares_namespaces);
        let members = self.members.iter().filter_map(|it| it.current.as_ref());
        sandbox.chain(members).find(|instance| instance.runs())
    }
}

impl Instance {
    pub(crate) const fn created(id: String) -> Self {
        Self {
            id,
            pid: 0,
            phase: Phase::Created,
        }
    }

    pub(crate) const fn runs(&self) -> bool {
        matches!(self.phase, Phase::Running(_))
    }

    pub(crate) fn status(&self) -> ContainerStatus {
        ContainerStatus {
            id: self.id.as_str().into(),
            pid: self.pid,
            ..ContainerStatus::default()
        }
    }
}

impl MemberRecord {
    pub(crate) fn runs(&self) -> bool {
        self.current.as_ref().is_some_and(Instance::runs)
    }

    /// Returns whether any container was ever started in this position.
    pub(crate) fn has_run(&self) -> bool {
        self.restarts > 0 || self.exit.is_some() || self.runs()
    }

    /// Like [`Self::has_run`], but only the current sandbox counts.
    pub(crate) fn has_run_in_sandbox(&self) -> bool {
        self.runs() || (self.has_run() && !self.predates_sandbox)
    }

    /// Returns whether the engine's own health check has yet to pass.
    pub(crate) fn awaits_health(&self) -> bool {
        let current = self.current.as_ref();
        current.is_some_and(|it| it.phase == Phase::Running(Health::Starting))
    }

    /// Returns whether the container can serve, or `None` if that is not known yet.
    pub(crate) fn is_ready(&self) -> Option<bool> {
        let is_terminating = self.exit.is_some() || self.checks.stop_reason.is_some();
        if !self.runs() || is_terminating || self.awaits_health() {
            Some(false)
        } else {
            self.checks.ready
        }
    }

    /// Describes the current container as a dead one, if it has exited.
    pub(crate) fn as_previous(&self) -> Option<PreviousContainer> {
        let exit = self.exit.as_ref()?;
        Some(PreviousContainer {
            id: self.current.as_ref()?.id.as_str().into(),
            exit_code: exit.code,
            reason: exit.error.clone().unwrap_or_else(|| "completed".to_owned()),
            finished_at: exit.at,
            started_at: self.started_at,
            code: exit.word().to_owned(),
            message: exit.message.clone(),
        })
    }

    /// Forgets the current container, so that the one that follows `restarts` others can take its
    /// place.
    pub(crate) fn reset_for_restart(&mut self, restarts: u32) {
        self.restarts = restarts;
        self.current = None;
        self.started_at = None;
        self.checks = Checks::default();
        self.exit = None;
        self.predates_sandbox = false;
    }
}
