//! Drills, which restore the backups of a stack in isolation and check them.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::schedule::Clock;
use swarmr_spec::{Nanos, Timestamp};

use super::service::Service;
use crate::State;

/// The drills of one stack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Drill {
    pub stack: String,
    /// The ID of the latest request, or 0.
    pub request: u64,
    pub requested_at: Option<Timestamp>,
    pub running: Option<RunningDrill>,
    pub last: Option<DrillResult>,
}

/// One leader's attempt at a drill. The next leader begins another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunningDrill {
    /// A random number, which is in the names of its temporary objects.
    pub attempt: u32,
    /// What it does or waits for.
    pub progress: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DrillResult {
    /// The latest request before the drill began.
    pub request: u64,
    pub ended_at: Timestamp,
    /// Why it failed. It passed if there is none.
    pub error: Option<String>,
    /// How long it took until all volumes were restored and all services healthy.
    pub recovery_time: Option<Nanos>,
    pub backups: Vec<TestedBackup>,
    /// The volume whose backup could not be downloaded.
    pub unreadable_volume: Option<String>,
    /// What the drill does not prove.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TestedBackup {
    pub volume: String,
    pub destination: String,
    pub time: Timestamp,
}

/// A change of a stack's [`Drill`]. Those of an attempt that has been replaced are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrillStep {
    Request,
    /// Replaces every other attempt, because the cluster runs one drill at a time.
    Begin(RunningDrill),
    Progress(RunningDrill),
    Finish {
        attempt: u32,
        result: DrillResult,
    },
}

impl Drill {
    /// Returns the result of a drill that began after `request`.
    pub fn result_of(&self, request: u64) -> Option<&DrillResult> {
        self.last.as_ref().filter(|it| it.request >= request)
    }

    pub fn is_due(&self) -> bool {
        self.request > 0 && self.result_of(self.request).is_none()
    }

    pub fn attempt(&self) -> Option<u32> {
        self.running.as_ref().map(|it| it.attempt)
    }

    /// Returns what a drill that is due does or waits for.
    pub fn progress(&self) -> &str {
        self.running.as_ref().map_or(
            "waiting for the leader, which runs one drill at a time",
            |it| &it.progress,
        )
    }
}

impl State {
    pub fn drill(&self, stack: &str) -> Option<&Arc<Drill>> {
        self.drills.get(stack)
    }

    pub fn drills(&self) -> impl Iterator<Item = &Arc<Drill>> {
        self.drills.values()
    }

    /// Returns when a service's schedule next calls for a drill. All missed times result in one.
    pub fn next_drill(&self, service: &Service) -> Option<Timestamp> {
        let schedule = service.spec.backup_test()?.schedule.as_ref()?;
        let last = match self.drill(service.spec.stack()?) {
            Some(drill) if drill.is_due() => return None,
            Some(drill) => drill.requested_at?,
            None => service.meta.updated_at,
        };
        Clock::new(schedule, "").ok()?.after(last)
    }
}
