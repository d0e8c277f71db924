//! Validates jobs and their schedules.

use super::Findings;
use crate::schedule::ClockError;
use crate::{Mode, Schedule, ServiceSpec};

pub(super) fn check_job(spec: &ServiceSpec, findings: &mut Findings) {
    if let Some(schedule) = spec.schedule() {
        check_schedule(schedule, spec.mode.is_job(), findings);
    }
    if !spec.mode.is_job() {
        return;
    }
    let unsupported = |name: &str, findings: &mut Findings| {
        findings.add(
            name,
            "a config".to_owned(),
            "update and rollback configuration is not supported for jobs",
            "remove it; updating a job starts a new run",
        );
    };
    if spec.update_config.is_some() {
        unsupported("UpdateConfig", findings);
    }
    if spec.rollback_config.is_some() {
        findings.as_warnings(|findings| unsupported("RollbackConfig", findings));
    }
    if let Mode::ReplicatedJob(job) = &spec.mode
        && job.max_concurrent() == 0
        && job.total_completions() > 0
    {
        findings.warn(
            "Mode.ReplicatedJob.MaxConcurrent",
            "0".to_owned(),
            "no task runs unless it is at least 1",
            "set the number of tasks that may run at once",
        );
    }
}

fn check_schedule(schedule: &Schedule, is_job: bool, findings: &mut Findings) {
    let at = "Swarmr.Schedule";
    if !is_job {
        findings.add(
            at,
            format!("{:?}", schedule.cron),
            "only replicated-job and global-job services can have a schedule",
            "create the service with --mode cron-job",
        );
    }
    match schedule.clock() {
        Ok(_) => {}
        Err(ClockError::Cron(error)) => findings.add(
            format!("{at}.Cron"),
            format!("{:?}", schedule.cron),
            &error.to_string(),
            "use a schedule such as \"*/5 8-18 * * mon-fri\" or @daily",
        ),
        Err(error @ ClockError::Zone(_)) => findings.add(
            format!("{at}.TimeZone"),
            format!("{:?}", schedule.time_zone),
            &error.to_string(),
            "",
        ),
    }
    if let Some(window) = schedule.missed_window {
        findings.non_negative_duration(format!("{at}.MissedWindow"), window);
    }
    let max = Schedule::MOST_HISTORY_RUNS;
    if schedule
        .history_runs
        .is_some_and(|runs| runs == 0 || runs > max)
    {
        findings.add(
            format!("{at}.HistoryRuns"),
            schedule.history_runs.unwrap_or_default().to_string(),
            &format!("expected 1 to {max}, because every manager stores the run history"),
            "",
        );
    }
    for name in schedule.other.keys() {
        findings.add(
            format!("{at}.{name}"),
            name.clone(),
            "unknown setting in this version",
            "remove it, or upgrade swarmr on this manager",
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::validate::{validate, warnings};

    fn problems(mode: &serde_json::Value, schedule: &serde_json::Value) -> Vec<String> {
        let spec = json!({
            "Name": "job", "TaskTemplate": {"ContainerSpec": {"Image": "job:1"}},
            "Mode": mode, "Swarmr": {"Schedule": schedule},
        });
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        let problems = validate(&spec).into_iter();
        problems.map(|problem| problem.to_string()).collect()
    }

    #[test]
    fn each_setting_of_a_schedule_is_checked() {
        let job = json!({"ReplicatedJob": {}});
        assert_eq!(
            problems(&job, &json!({"Cron": "@daily", "TimeZone": "Europe/Rome"})),
            [""; 0]
        );
        for (schedule, part) in [
            (json!({}), "Swarmr.Schedule.Cron: got \"\""),
            (json!({"Cron": "61 * * * *"}), "invalid minute \"61\""),
            (
                json!({"Cron": "@daily", "TimeZone": "Rome"}),
                "unknown time zone \"Rome\"",
            ),
            (
                json!({"Cron": "@daily", "MissedWindow": -1}),
                "MissedWindow: got -1 ns",
            ),
            (
                json!({"Cron": "@daily", "HistoryRuns": 101}),
                "HistoryRuns: got 101: expected 1 to 100",
            ),
            (
                json!({"Cron": "@daily", "Often": 1}),
                "Swarmr.Schedule.Often",
            ),
        ] {
            let messages = problems(&job, &schedule);
            assert!(
                messages.len() == 1 && messages[0].contains(part),
                "{schedule}: {messages:?}"
            );
        }
        let service = problems(&json!({"Replicated": {}}), &json!({"Cron": "@daily"}));
        assert!(service[0].contains("--mode cron-job"), "{service:?}");
    }

    #[test]
    fn a_job_has_no_rollout_and_some_concurrency() {
        let spec = json!({
            "Name": "job", "TaskTemplate": {"ContainerSpec": {"Image": "job:1"}},
            "Mode": {"ReplicatedJob": {"MaxConcurrent": 0, "TotalCompletions": 1}},
            "UpdateConfig": {"Parallelism": 1},
        });
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        let findings = [validate(&spec), warnings(&spec)].concat();
        let messages: Vec<String> = findings.iter().map(ToString::to_string).collect();
        assert_eq!(messages.len(), 2, "{messages:?}");
        assert!(
            messages[0].contains("not supported for jobs"),
            "{messages:?}"
        );
        assert!(messages[1].contains("MaxConcurrent: got 0"), "{messages:?}");
    }
}
