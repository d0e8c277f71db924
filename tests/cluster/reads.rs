//! Tests that a read through any manager reflects every write that was acknowledged before it
//! began, and that reads are served apart from the threads that carry heartbeats.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::{Value, json};
use testhosts::LocalNode;

use super::helpers::{RESPONSE_TIMEOUT, cluster, config, create_config, list, text};

const WRITES: usize = 60;

#[test]
fn write_through_one_manager_is_visible_through_all() {
    let local = cluster(3, 3).unwrap();
    for number in 0..WRITES {
        let writer = number % 3;
        let name = format!("c{number}");
        let id = create_config(&local[writer].api().within(RESPONSE_TIMEOUT), &name, "x").unwrap();
        for reader in 0..3 {
            let api = local[reader].api().within(RESPONSE_TIMEOUT);
            let read = api.get(&format!("/configs/{id}")).unwrap();
            assert_eq!(text(&read, "/Spec/Name"), name);
            assert_eq!(list(&api, "/configs").unwrap().len(), number + 1);
        }
    }
}

#[test]
fn reads_are_monotonic_during_concurrent_writes() {
    let local = cluster(3, 3).unwrap();
    // The number of acknowledged configs. One writer creates them in order.
    let acknowledged = AtomicUsize::new(0);
    thread::scope(|scope| {
        for reader in 0..3 {
            let local = &local;
            let acknowledged = &acknowledged;
            scope.spawn(move || {
                let api = local[reader].api().within(RESPONSE_TIMEOUT);
                let mut seen = 0;
                while seen < WRITES {
                    let least = acknowledged.load(Ordering::SeqCst).max(seen);
                    seen = list(&api, "/configs").unwrap().len();
                    assert!(
                        seen >= least,
                        "{seen} of {least} seen through manager {reader}"
                    );
                }
            });
        }
        for number in 0..WRITES {
            create_config(
                &local[number % 3].api().within(RESPONSE_TIMEOUT),
                &format!("c{number}"),
                "x",
            )
            .unwrap();
            acknowledged.store(number + 1, Ordering::SeqCst);
        }
    });
}

#[test]
fn of_two_updates_that_read_the_same_version_one_wins() {
    let local = cluster(3, 3).unwrap();
    let id = create_config(&local[0].api(), "contested", "x").unwrap();
    for round in 0..10 {
        let seen = local[round % 3]
            .api()
            .get(&format!("/configs/{id}"))
            .unwrap();
        let version = seen
            .pointer("/Version/Index")
            .and_then(Value::as_u64)
            .unwrap();
        let update = |index: usize| {
            let mut spec = config("contested", "x");
            spec["Labels"] = json!({"by": index.to_string(), "round": round.to_string()});
            let path = format!("/configs/{id}/update?version={version}");
            let api = local[index].api().within(RESPONSE_TIMEOUT);
            api.send(
                "POST",
                &path,
                "application/json",
                spec.to_string().as_bytes(),
            )
            .unwrap()
            .status
        };
        let statuses: Vec<u16> = thread::scope(|scope| {
            let running = [0, 1, 2].map(|index| scope.spawn(move || update(index)));
            running.map(|thread| thread.join().unwrap()).into()
        });
        let winner = statuses.iter().position(|status| *status == 200);
        let winner = winner.unwrap_or_else(|| panic!("no request succeeded: {statuses:?}"));
        let losers = statuses.iter().filter(|status| **status == 409).count();
        assert_eq!(losers, 2, "{statuses:?}");
        let now = local[(round + 1) % 3]
            .api()
            .get(&format!("/configs/{id}"))
            .unwrap();
        assert_eq!(text(&now, "/Spec/Labels/by"), winner.to_string());
        assert_eq!(text(&now, "/Spec/Labels/round"), round.to_string());
    }
}

fn bytes_written_by_api(node: &LocalNode) -> usize {
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap();
    let written = threads.filter_map(|thread| {
        let read = |file| fs::read_to_string(thread.as_ref().ok()?.path().join(file)).ok();
        let io = read("io").filter(|_| read("comm").as_deref() == Some("api\n"))?;
        io.lines()
            .find_map(|line| line.strip_prefix("wchar: ")?.parse::<usize>().ok())
    });
    written.sum()
}

#[test]
fn the_api_keeps_its_own_threads_after_init_and_join() {
    const REQUESTS: usize = 200;
    let local = cluster(1, 2).unwrap();
    for node in local.iter() {
        let before = bytes_written_by_api(node);
        let responses = (0..REQUESTS).map(|_| node.api().get("/version").unwrap());
        let received: usize = responses.map(|it| it.to_string().len()).sum();
        let written = bytes_written_by_api(node) - before;
        assert!(written > received, "{written} of {received} bytes");
    }
}

#[test]
fn a_long_list_is_written_by_the_threads_of_the_api() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let data = "x".repeat(400_000);
    for number in 0..5 {
        create_config(&node.api(), &format!("c{number}"), &data).unwrap();
    }
    assert_eq!(list(&node.api(), "/configs").unwrap().len(), 5);
    let written = bytes_written_by_api(node);
    assert!(written > 5 * data.len(), "{written} bytes");
}
