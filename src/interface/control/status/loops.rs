//! The leader's control loops that keep failing. Other managers learn of them through the alert.

use swarmr_api_types::status::StatusReport;
use swarmr_protocol::status::FailingLoop;
use swarmr_spec::Nanos;
use swarmr_state::State;

use super::alerts::LOOP_FAILING;
use super::conditions::with_host_names;
use super::summarize_excess;

const SEE_LOG: &str = "see the leader's log for details: journalctl -u swarmr";

pub(super) fn describe(state: &State, loops: &[FailingLoop], report: &mut StatusReport) {
    let first = report.problems.len();
    for failing in loops {
        let activity = with_host_names(&failing.activity, state);
        let seconds: i64 = failing.failing_for.as_secs().try_into().unwrap_or(0);
        let since = report.at + Nanos::from_secs(-seconds);
        report.problem(
            LOOP_FAILING,
            (&activity, Some(since)),
            format!("the leader keeps failing at {activity}: {}", failing.error),
            SEE_LOG.to_owned(),
        );
    }
    summarize_excess(report, first, "control loops keep failing", SEE_LOG);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn loops_have_alerts_beyond_those_that_are_listed() {
        let loops = Vec::from_iter((0..23).map(|number| FailingLoop {
            activity: format!("scheduling service web{number}"),
            error: "refused".to_owned(),
            failing_for: Duration::ZERO,
        }));
        let mut report = StatusReport::default();
        describe(&State::default(), &loops, &mut report);
        assert_eq!((report.alerts.len(), report.problems.len()), (23, 21));
        assert_eq!(
            report.problems[20].what,
            "3 more control loops keep failing"
        );
    }
}
