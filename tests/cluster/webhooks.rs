//! Tests that webhooks deliver events across leader changes.

use anyhow::Context as _;
use testhosts::eventually;

use super::helpers::{WAIT_LIMIT, cluster, create_config, leader, others, run};
use crate::api::receiver::Receiver;

#[test]
fn undelivered_event_survives_its_leader() {
    let local = cluster(3, 3).unwrap();
    let leader_index = leader(&local).unwrap();
    let receiver = Receiver::start();
    receiver.refuse(true);
    let create = format!(
        "webhook create ops {} --events config --secret new",
        receiver.url()
    );
    let key = run(&local[leader_index], &create);
    create_config(&local[leader_index].api(), "c", "x").unwrap();
    let refused = eventually("the event is delivered", WAIT_LIMIT, || {
        receiver.received().pop().context("nothing was received")
    });
    let refused = refused.unwrap();

    local[leader_index].kill().unwrap();
    receiver.refuse(false);
    let accepted = eventually("the next leader delivers the event", WAIT_LIMIT, || {
        receiver.accepted("config").context("nothing was taken")
    });
    let accepted = accepted.unwrap();
    assert_eq!(accepted.event()["Actor"]["Attributes"]["name"], "c");
    assert_eq!(accepted.header("webhook-id"), refused.header("webhook-id"));
    assert!(accepted.is_signed_with(&key), "{accepted:?}");

    let survivors = others(&local, leader_index);
    eventually("it is reported as healthy", WAIT_LIMIT, || {
        let listed = run(survivors[0], "webhook ls");
        let is_healthy = listed.contains("ok") && !listed.contains("failing");
        is_healthy.then_some(()).context(listed)
    })
    .unwrap();
    assert_eq!(
        run(survivors[1], "webhook test ops"),
        "test event delivered to ops"
    );
    assert_eq!(run(survivors[1], "webhook rm ops"), "ops");
}
