//! Distinguishes a container that completed from one that exited with 0 because the engine stopped it.

use swarmr_runtime::{ExitRecord, RuntimeError};
use swarmr_spec::{Nanos, Timestamp};

use super::Worker;
use crate::task::config::TaskConfig;

/// Margin added to the stop grace period when an exit is attributed to a signal. A signal sent even
/// longer before the exit, such as one to reload the configuration, is not counted as its cause.
const SIGNAL_SLACK: Nanos = Nanos::from_secs(30);

/// What the agent knows of an exit in addition to the engine's record.
#[derive(Debug, Clone, Copy)]
struct Context {
    /// The engine has been reachable ever since the container was last known to run.
    is_same_connection: bool,
    signalled_at: Option<Timestamp>,
    grace_period: Nanos,
    is_job: bool,
}

impl Worker {
    /// Identifies the current connection to the engine, if there is one.
    pub(super) fn engine_epoch(&self) -> Option<u64> {
        let engine = self.shared.engine.borrow();
        engine.up.then_some(engine.epoch)
    }

    /// Returns whether the engine's shutdown stopped a container that has exited with 0. Fails only
    /// with a transient error.
    pub(super) async fn was_interrupted(
        &self,
        config: &TaskConfig,
        container: &str,
    ) -> Result<bool, RuntimeError> {
        let exit = match self.shared.runtime.exit_record(container).await {
            Ok(record) => record,
            Err(error) if error.is_passing() => return Err(error),
            Err(error) => {
                tracing::warn!(task = %self.task, %error, "cannot read why the container exited");
                return Ok(false);
            }
        };
        let context = Context {
            is_same_connection: self.running_epoch.is_some()
                && self.running_epoch == self.engine_epoch(),
            signalled_at: self.shared.statuses.signalled_at(self.task),
            grace_period: config.spec.task_template.container_spec.stop_grace_period(),
            is_job: config.spec.mode.is_job(),
        };
        Ok(was_interrupted(exit, context))
    }
}

fn was_interrupted(record: ExitRecord, context: Context) -> bool {
    // An engine closes its API before it stops its containers at shutdown. The connection stayed
    // up, so any signal came from a user.
    if context.is_same_connection {
        return false;
    }
    let signalled_at = record.signalled_at.max(context.signalled_at);
    let was_signalled = signalled_at
        .is_some_and(|at| record.finished_at <= at + context.grace_period + SIGNAL_SLACK);
    // Without a recorded signal, the cause of an exit before the engine's last start is unknown.
    // Treat a job as completed, because it must not run twice, and a service as interrupted,
    // because it must not stay down.
    was_signalled || (record.precedes_engine && !context.is_job)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp(Nanos::from_secs(second).0)
    }

    #[test]
    fn an_exit_is_an_interruption_only_with_evidence_of_one() {
        // The evidence is: whether the engine connection is the same, the time of a signal that the
        // agent saw, the time of a signal that the engine recorded, and whether the exit preceded
        // the engine's start.
        for (case, evidence, service, job) in [
            ("completed", (true, None, None, false), false, false),
            (
                "docker stop",
                (true, Some(99), Some(99), false),
                false,
                false,
            ),
            ("engine restart", (false, Some(99), None, true), true, true),
            (
                "cleanup after a crash",
                (false, None, Some(99), false),
                true,
                true,
            ),
            ("completed unseen", (false, None, None, false), false, false),
            (
                "reloaded long before",
                (false, Some(9), Some(9), false),
                false,
                false,
            ),
            (
                "engine restart unseen",
                (false, None, None, true),
                true,
                false,
            ),
        ] {
            let (is_same_connection, seen, recorded, precedes_engine) = evidence;
            let record = ExitRecord {
                finished_at: at(100),
                signalled_at: recorded.map(at),
                precedes_engine,
            };
            let context = |is_job| Context {
                is_same_connection,
                signalled_at: seen.map(at),
                grace_period: Nanos::from_secs(10),
                is_job,
            };
            assert_eq!(was_interrupted(record, context(false)), service, "{case}");
            assert_eq!(was_interrupted(record, context(true)), job, "{case}, job");
        }
    }
}
