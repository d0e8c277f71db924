//! Samples of the policies and the removed runs of Kubernetes jobs.

use serde_json::json;
use swarmr_spec::Timestamp;
use swarmr_spec::job_policy::IndexRange;
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::job::{Cause, End, Removal};
use swarmr_state::{Change, Job, Op};

use super::samples::WEB;

pub(super) fn operations() -> Vec<Op> {
    let policy = json!({
        "FailureRules": [
            {"Action": "FailJob", "OnExitCodes": {"Container": "main", "Codes": [1, 2], "Negated": true}},
            {"Action": "Ignore", "OnDisruption": true},
            {"Action": "FailIndex", "OnExitCodes": {"Codes": [3]}},
            {"Action": "Count", "OnExitCodes": {"Codes": [4]}},
        ],
        "BackoffLimitPerIndex": 1, "MaxFailedIndexes": 2, "WorkQueue": true, "TimeToLive": 5,
        "SuccessRules": [{"Indexes": [{"First": 1, "Last": 3}], "Count": 2}],
    });
    let spec =
        json!({"Name": "web", "Swarmr": {"Kubernetes": {"Kind": "Job", "JobPolicy": policy}}});
    let mut job = Job::default();
    let run = job.start(Cause::Due(Timestamp(1)), 1, false, Timestamp(2));
    let end = End {
        completed_indexes: IndexRange::covering([0, 1]),
        failed_indexes: IndexRange::covering([2]),
        ..End::replaced(Timestamp(3), 2)
    };
    job.remove_run(run, Removal::Background, end);
    let removal = Removal::Foreground;
    vec![
        Op::CreateService {
            id: WEB,
            spec: serde_json::from_value(spec).unwrap(),
            login: None,
        },
        Op::Plan(vec![Change::SetJob {
            service: WEB,
            revision: 1,
            job: job.into(),
        }]),
        Op::SteerService {
            id: WEB,
            steer: ServiceAction::RemoveRun { run, removal },
        },
    ]
}
