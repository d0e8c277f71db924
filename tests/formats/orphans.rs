//! A sample of an orphaned workload, from level 5 on.

use golden::{Form, Group};
use swarmr_spec::kubernetes::Workload;

use super::check_sample;

#[test]
fn orphan_format_is_compatible_with_releases() {
    let mut group = Group::open("orphans", Form::Named);
    let workload = Workload {
        orphaned: true,
        ..Workload::default()
    };
    check_sample(&mut group, "workload", &workload);
    group.finish();
}
