//! Validates a service's settings for drills.

use super::{Findings, quoted};
use crate::protection::SnapshotCommand;
use crate::schedule::Clock;
use crate::{Nanos, ServiceSpec};

const FIELD: &str = "Swarmr.BackupTest";

pub(super) fn check_backup_test(spec: &ServiceSpec, findings: &mut Findings) {
    let Some(test) = spec.backup_test() else {
        return;
    };
    if !spec
        .stack()
        .is_some_and(|stack| spec.name.starts_with(&format!("{stack}_")))
    {
        findings.add(
            FIELD,
            "a service outside a stack".to_owned(),
            "a drill tests a stack",
            "deploy the service with swarmr stack deploy",
        );
    }
    let has_command = !test.command.is_empty();
    if spec.mode.is_job() && (has_command || test.start == Some(true)) {
        findings.add(
            FIELD,
            "a job".to_owned(),
            "a drill runs no jobs",
            "move the setting to a service that keeps running",
        );
    }
    if has_command && test.start == Some(false) {
        findings.add(
            format!("{FIELD}.Start"),
            "false".to_owned(),
            "the command runs in a copy of the service",
            "remove one of the two",
        );
    }
    if test.command.first().is_some_and(|it| it.trim().is_empty())
        || test.command == SnapshotCommand::shell("")
    {
        findings.add(
            format!("{FIELD}.Command"),
            "nothing".to_owned(),
            "expected a command",
            "add one, or remove the setting",
        );
    }
    if test.timeout() <= Nanos::ZERO || test.timeout() > SnapshotCommand::MAX_TIMEOUT {
        let expected = format!(
            "expected more than 0s, and at most {}",
            SnapshotCommand::MAX_TIMEOUT
        );
        findings.add(
            format!("{FIELD}.Timeout"),
            test.timeout().to_string(),
            &expected,
            "use a duration such as 5m",
        );
    }
    if let Some(schedule) = &test.schedule
        && let Err(error) = Clock::new(schedule, "")
    {
        findings.add(
            format!("{FIELD}.Schedule"),
            quoted(schedule),
            &error.to_string(),
            "use a cron expression such as @weekly",
        );
    }
}
