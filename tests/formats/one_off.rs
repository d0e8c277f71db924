//! Samples of one-off jobs, from level 5 on.

use golden::{Form, Group};
use swarmr_spec::NodeId;
use swarmr_spec::extension::OneOff;

use super::check_sample;

#[test]
fn one_off_format_is_compatible_with_releases() {
    let mut group = Group::open("one-off", Form::Named);
    let one_off = OneOff {
        service: "shop_web".to_owned(),
        labels: [("app".to_owned(), "web".to_owned())].into(),
        manager: NodeId::from_bits(7),
    };
    check_sample(&mut group, "marker", &one_off);
    group.finish();
}
