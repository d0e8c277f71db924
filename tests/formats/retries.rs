//! Samples of what format level 3 added for paced retries.

use golden::{Form, Group};
use swarmr_spec::ServiceId;
use swarmr_state::assignment::{AssignedTask, DesiredPhase};
use swarmr_state::objects::task::{PreparationDelay, Restarts, Slot};

use super::check_sample;
use super::samples::task;

#[test]
fn retry_format_is_compatible_with_releases() {
    let mut group = Group::open("retries", Form::Named);
    let restarts = Restarts {
        count: 3,
        recent: Vec::new(),
        streak: 3,
        rejections: 2,
    };
    check_sample(&mut group, "restarts", &restarts);
    for (name, delay) in [
        ("delayed", PreparationDelay::Fixed),
        ("delayed-until-image", PreparationDelay::UntilImageArrives),
    ] {
        let assigned = AssignedTask {
            id: task(1),
            service: ServiceId::from_bits(1),
            slot: Slot::Replica(1),
            spec_version: 1,
            want: DesiredPhase::Ready,
            attachments: Vec::new(),
            resources: Vec::new(),
            devices: Vec::new(),
            delay: Some(delay),
            pod: None,
            may_recover: false,
        };
        check_sample(&mut group, name, &assigned);
    }
    group.finish();
}
