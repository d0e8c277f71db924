//! Status findings about drills.

use swarmr_api_types::status::StatusReport;
use swarmr_state::State;

use super::alerts::DRILL_FAILED;

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    for drill in state.drills() {
        let stack = &drill.stack;
        let Some(last) = &drill.last else { continue };
        if let Some(error) = &last.error {
            let what = format!("the backups of stack {stack} failed their drill: {error}");
            let next = format!("fix the cause, then run swarmr backup test {stack}");
            report.problem(DRILL_FAILED, (stack, None), what, next);
        } else if let Some(first) = last.warnings.first() {
            // Nobody sees the output of a scheduled drill.
            let count = last.warnings.len();
            report.warnings.push(format!(
                "the last drill of stack {stack} passed, but {first} (warning 1 of {count})"
            ));
        }
    }
}
