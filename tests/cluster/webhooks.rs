//! Tests that webhooks deliver events across leader changes.

use anyhow::Context as _;
use testhosts::eventually;

use super::look::{SOON, cluster, create_config, leader, others, run};
use crate::api::receiver::Receiver;

#[test]
fn undelivered_event_survives_its_leader() {
    let local = cluster(3, 3).unwrap();
    let led = leader(&local).unwrap();
    let receiver = Receiver::start();
    receiver.refuse(true);
    let create = format!(
        "webhook create ops {} --events config --secret new",
        receiver.url()
    );
    let key = run(&local[led], &create);
    create_config(&local[led].api(), "c", "x").unwrap();
    let refused = eventually("the event is delivered", SOON, || {
        receiver.got().pop().context("nothing was received")
    });
    let refused = refused.unwrap();

    local[led].kill().unwrap();
    receiver.refuse(false);
    let taken = eventually("the next leader delivers the event", SOON, || {
        receiver.taken("config").context("nothing was taken")
    });
    let taken = taken.unwrap();
    assert_eq!(taken.event()["Actor"]["Attributes"]["name"], "c");
    assert_eq!(taken.header("webhook-id"), refused.header("webhook-id"));
    assert!(taken.is_signed_with(&key), "{taken:?}");

    let left = others(&local, led);
    eventually("it is reported as healthy", SOON, || {
        let listed = run(left[0], "webhook ls");
        let is_well = listed.contains("ok") && !listed.contains("failing");
        is_well.then_some(()).context(listed)
    })
    .unwrap();
    assert_eq!(
        run(left[1], "webhook test ops"),
        "test event delivered to ops"
    );
    assert_eq!(run(left[1], "webhook rm ops"), "ops");
}
