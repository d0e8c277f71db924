//! `swarmr events`.

use serde_json::json;
use swarmr_api_types::Event;
use swarmr_spec::Timestamp;

use super::canned::Canned;

#[test]
fn a_stream_that_dropped_events_is_reported_and_resumed() {
    let event = |id: &str| json!({"Type": "service", "Action": "create", "Actor": {"ID": id}});
    let dropped = json!(Event::dropped(Timestamp(5_000_000_007)));
    let first = format!("{}\n{dropped}\n", event("a"));
    let second = format!("{}\n", event("b"));
    let daemon = Canned::start(&[("GET /events", &[(200, &first), (200, &second)])]);
    let result = daemon.run(&["events", "--format", "{{.Actor.ID}}"]);
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (0, "a\nb\n"),
        "{result:?}"
    );
    assert!(result.stderr.contains("events were dropped"), "{result:?}");
    let resumed = daemon.received().pop().unwrap().line;
    assert!(resumed.contains("since=5.000000007"), "{resumed}");
}
