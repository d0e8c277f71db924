//! Tests that managers which join or return after the log was compacted receive a snapshot.

use std::collections::BTreeSet;
use std::fs;
use std::thread;

use testhosts::LocalNode;
use testhosts::http::Api;

use super::helpers::{
    RESPONSE_TIMEOUT, cluster, config, config_names, converged, id, run, settled, text,
};

/// Enough writes for the log to be compacted behind a snapshot.
const WRITES: usize = 11_000;
const WRITERS: usize = 16;

/// Creates configs, with one connection per writer.
fn write_many(node: &LocalNode) {
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || {
                let mut connection = node.api().within(RESPONSE_TIMEOUT).connect().unwrap();
                for number in (writer..WRITES).step_by(WRITERS) {
                    let body = config(&format!("c{number}"), "x").to_string();
                    let path = Api::path("/configs/create");
                    let reply = connection
                        .send("POST", &path, "application/json", body.as_bytes())
                        .unwrap();
                    assert_eq!(reply.status, 201, "{}", reply.text());
                }
            });
        }
    });
}

#[test]
fn extended_new_or_restarted_manager_catches_up_from_a_snapshot() {
    let local = cluster(3, 4).unwrap();
    let offline = &local[2];
    let late = &local[3];
    let all = [&local[0], &local[1], offline, late];
    run(&local[0], "service create -d --name web --replicas 4 web:1");
    let tasks = |node: &LocalNode| -> BTreeSet<String> {
        let tasks = converged(node, "web", 4).unwrap();
        tasks.iter().map(|task| text(task, "/ID")).collect()
    };
    run(
        &local[0],
        &format!("node update --availability pause {}", id(offline).unwrap()),
    );
    tasks(&local[0]);
    offline.kill().unwrap();
    write_many(&local[0]);

    offline.start().unwrap();
    settled(&all[..3], 4).unwrap();
    run(&local[0], &format!("node promote {}", id(late).unwrap()));
    settled(&all, 4).unwrap();
    for node in [offline, late] {
        let snapshots = fs::read_dir(node.state_dir().join("raft").join("snapshots")).unwrap();
        assert!(snapshots.count() > 0, "{} has no snapshot", node.name());
    }
    let expected: BTreeSet<String> = (0..WRITES).map(|number| format!("c{number}")).collect();
    let running = tasks(&local[0]);
    let assert_state_complete = || {
        for node in all {
            let names = config_names(node).unwrap();
            assert!(names == expected, "{} lacks some", node.name());
            assert_eq!(tasks(node), running);
        }
    };
    assert_state_complete();

    // Each manager can restart from its own disk.
    for node in all {
        node.kill().unwrap();
    }
    for node in all {
        node.start().unwrap();
    }
    settled(&all, 4).unwrap();
    assert_state_complete();
    for node in all {
        assert!(!node.log(usize::MAX).contains("panicked"));
    }
}
