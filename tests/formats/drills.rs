//! Samples of drills, from level 5 on.

use golden::{Form, Group};
use swarmr_spec::drill::BackupTest;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::drill::{Drill, DrillResult, DrillStep, RunningDrill, TestedBackup};

use super::{check_all_variants, check_sample};

#[test]
fn drill_formats_are_compatible_with_releases() {
    let mut group = Group::open("drills", Form::Named);
    let running = RunningDrill {
        attempt: 7,
        progress: "restoring".to_owned(),
    };
    let result = DrillResult {
        request: 9,
        ended_at: Timestamp(2_000),
        error: Some("an error".to_owned()),
        recovery_time: Some(Nanos::from_secs(3)),
        backups: vec![TestedBackup::default()],
        unreadable_volume: Some("rows".to_owned()),
        warnings: vec!["a warning".to_owned()],
    };
    let steps = [
        DrillStep::Request,
        DrillStep::Begin(running.clone()),
        DrillStep::Progress(running),
        DrillStep::Finish { attempt: 7, result },
    ];
    check_all_variants(&mut group, ("state/objects/drill.rs", "DrillStep"), &steps);
    check_sample(&mut group, "drill", &Drill::default());
    let settings = BackupTest {
        command: vec!["true".to_owned()],
        schedule: Some("@weekly".to_owned()),
        timeout: Some(Nanos::from_secs(60)),
        start: Some(true),
    };
    check_sample(&mut group, "settings", &settings);
    group.finish();
}
