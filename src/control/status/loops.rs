//! The leader's control loops that keep failing. Other managers learn of them through the alert.

use swarmr_api_types::status::StatusReport;
use swarmr_protocol::status::FailingLoop;
use swarmr_spec::Nanos;
use swarmr_state::State;

use super::MAX_PROBLEMS;
use super::alerts::LOOP_FAILING;
use super::conditions::with_host_names;

pub(super) fn describe(state: &State, loops: &[FailingLoop], report: &mut StatusReport) {
    for failing in loops.iter().take(MAX_PROBLEMS) {
        let activity = with_host_names(&failing.activity, state);
        let seconds: i64 = failing.failing_for.as_secs().try_into().unwrap_or(0);
        let since = report.at + Nanos::from_secs(-seconds);
        report.problem(
            LOOP_FAILING,
            (&activity, Some(since)),
            format!("the leader keeps failing at {activity}: {}", failing.error),
            "see the leader's log for details: journalctl -u swarmr".to_owned(),
        );
    }
}
