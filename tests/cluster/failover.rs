//! Tests every kind of leader failure.

use std::thread;

use anyhow::{Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testhosts::{LocalNode, eventually};

use super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, brief, cluster, config, config_names, converged, create_config,
    create_config_with_retry, id, image, leader, others, run, running, settled, text,
};

pub(crate) fn signal(node: &LocalNode, signal: Signal) -> Result<()> {
    let pid = node.pid().and_then(|pid| i32::try_from(pid).ok());
    let pid = pid.ok_or_else(|| anyhow::anyhow!("{} does not run", node.name()))?;
    kill(Pid::from_raw(pid), signal)?;
    if signal != Signal::SIGSTOP {
        return Ok(());
    }
    // The other threads keep responding until the one that receives the signal is scheduled.
    eventually("the daemon is suspended", WAIT_LIMIT, || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        ensure!(status.contains("(stopped)"), "it is still running");
        Ok(())
    })
}

#[test]
fn the_next_leader_accepts_the_next_write() {
    let local = cluster(3, 3).unwrap();
    create_config(&local[0].api(), "first", "x").unwrap();
    for round in 0..3 {
        let leader_index = leader(&local).unwrap();
        local[leader_index].kill().unwrap();
        let rest = others(&local, leader_index);
        let name = format!("after-{round}");
        // A single request must succeed, so that clients do not notice the failover.
        let api = rest[round % 2].api().within(RESPONSE_TIMEOUT);
        let reply = api.send(
            "POST",
            "/configs/create",
            "application/json",
            config(&name, "x").to_string().as_bytes(),
        );
        let reply = reply.unwrap();
        assert_eq!(reply.status, 201, "{}", reply.text());
        let names = config_names(rest[(round + 1) % 2]).unwrap();
        assert!(
            names.contains(&name) && names.contains("first"),
            "{names:?}"
        );
        let now = leader(&local).unwrap();
        assert_ne!(now, leader_index);
        local[leader_index].start().unwrap();
        settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    }
}

#[test]
fn update_continues_under_the_next_leader() {
    let local = cluster(3, 5).unwrap();
    // Tasks run only on the two workers, so that killing the leader affects none.
    let first = &local[0];
    run(
        first,
        "service create -d --name web --replicas 6 --constraint node.role==worker --update-monitor 300ms \
         --update-parallelism 1 --update-delay 500ms web:1",
    );
    let old = converged(first, "web", 6).unwrap();
    assert_eq!(old.len(), 6);
    run(first, "service update -d --image web:2 web");
    let updated_tasks = |node: &LocalNode| -> Result<Vec<Value>> {
        let mut tasks = running(&node.api().within(RESPONSE_TIMEOUT), "web")?;
        tasks.retain(|task| image(task) == "web:2");
        Ok(tasks)
    };
    let first_updated = eventually("the update has begun", WAIT_LIMIT, || {
        let new = updated_tasks(first)?;
        ensure!(!new.is_empty(), "none yet");
        Ok(new)
    })
    .unwrap();
    assert!(
        first_updated.len() < 6,
        "finished before the leader could be killed"
    );
    let leader_index = leader(&local).unwrap();
    local[leader_index].kill().unwrap();
    let rest = others(&local, leader_index);
    eventually("the update completes", WAIT_LIMIT, || {
        let service = rest[0]
            .api()
            .within(RESPONSE_TIMEOUT)
            .get("/services/web")?;
        let state = text(&service, "/UpdateStatus/State");
        ensure!(state == "completed", "{state}");
        Ok(())
    })
    .unwrap();
    let new = converged(rest[1], "web", 6).unwrap();
    assert!(
        new.iter().all(|task| image(task) == "web:2"),
        "{:?}",
        new.iter().map(brief).collect::<Vec<_>>()
    );
    // The update resumed: tasks that the first leader had replaced were not replaced again.
    for task in first_updated {
        assert!(
            new.iter().any(|now| now.get("ID") == task.get("ID")),
            "replaced again: {}",
            brief(&task)
        );
    }
}

#[test]
fn extended_waiting_update_command_survives_leader_failure() {
    let local = cluster(3, 4).unwrap();
    let leader_index = leader(&local).unwrap();
    let rest = others(&local, leader_index);
    run(
        rest[0],
        "service create -d --name web --replicas 4 --constraint node.role==worker --update-monitor 300ms \
         --update-delay 300ms web:1",
    );
    converged(rest[0], "web", 4).unwrap();
    let output = thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            let update = ["service", "update", "--image", "web:2", "web"];
            rest[0].swarmr(&update).unwrap()
        });
        eventually("the update has begun", WAIT_LIMIT, || {
            let tasks = running(&rest[1].api().within(RESPONSE_TIMEOUT), "web")?;
            ensure!(tasks.iter().any(|task| image(task) == "web:2"), "none yet");
            Ok(())
        })
        .unwrap();
        local[leader_index].kill().unwrap();
        waiting.join().unwrap()
    });
    assert!(output.succeeded(), "{output}");
    let new = converged(rest[1], "web", 4).unwrap();
    assert!(new.iter().all(|task| image(task) == "web:2"));
}

#[test]
fn stopping_leader_hands_over_and_exits() {
    let local = cluster(3, 3).unwrap();
    let leader_index = leader(&local).unwrap();
    signal(&local[leader_index], Signal::SIGTERM).unwrap();
    create_config_with_retry(others(&local, leader_index)[0], "after").unwrap();
    eventually("the daemon exits", WAIT_LIMIT, || {
        ensure!(!local[leader_index].is_running(), "it runs");
        Ok(())
    })
    .unwrap();
    local[leader_index].kill().unwrap();
    let log = local[leader_index].log(1_000);
    assert!(!log.contains("panicked"), "{log}");
    // A leader that times out waiting for its successor is unresponsive for so long that a restart
    // loses its tasks.
    assert!(!log.contains("leadership transfer timed out"), "{log}");
    local[leader_index].start().unwrap();
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    assert!(
        config_names(&local[leader_index])
            .unwrap()
            .contains("after")
    );
}

#[test]
fn suspended_leader_never_serves_stale_reads() {
    let local = cluster(3, 3).unwrap();
    for round in 0..3 {
        let leader_index = leader(&local).unwrap();
        signal(&local[leader_index], Signal::SIGSTOP).unwrap();
        let rest = others(&local, leader_index);
        let name = format!("while-stopped-{round}");
        create_config_with_retry(rest[0], &name).unwrap();
        // The read is sent after the write was acknowledged, and is handled when the old leader
        // resumes and still believes that it leads.
        thread::scope(|scope| {
            let read_thread = scope.spawn(|| config_names(&local[leader_index]));
            eventually("the request is sent", WAIT_LIMIT, || {
                ensure!(has_pending_client(&local[leader_index])?, "not yet");
                Ok(())
            })
            .unwrap();
            signal(&local[leader_index], Signal::SIGCONT).unwrap();
            // An error is acceptable, but a stale state is not.
            if let Ok(names) = read_thread.join().unwrap() {
                assert!(names.contains(&name), "an old state: {names:?}");
            }
        });
        settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    }
}

/// Returns whether a client is waiting on the daemon's socket.
fn has_pending_client(node: &LocalNode) -> Result<bool> {
    let sockets = std::fs::read_to_string("/proc/net/unix")?;
    let path = node.socket().display().to_string();
    // State 02 is a connection that has not been accepted yet.
    Ok(sockets.lines().any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        fields.get(7) == Some(&path.as_str()) && fields.get(5) == Some(&"02")
    }))
}

#[test]
fn killed_leaders_tasks_are_rescheduled_and_it_rejoins() {
    let local = cluster(3, 3).unwrap();
    let leader_index = leader(&local).unwrap();
    let node_id = id(&local[leader_index]).unwrap();
    run(&local[0], "service create -d --name web --replicas 6 web:1");
    converged(&local[0], "web", 6).unwrap();
    local[leader_index].kill().unwrap();
    let rest = others(&local, leader_index);
    eventually("the tasks run on other nodes", WAIT_LIMIT, || {
        let tasks = running(&rest[0].api().within(RESPONSE_TIMEOUT), "web")?;
        let rescheduled = tasks
            .iter()
            .filter(|task| text(task, "/NodeID") != node_id)
            .count();
        ensure!(rescheduled == 6, "{rescheduled}");
        Ok(())
    })
    .unwrap();
    local[leader_index].start().unwrap();
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    converged(&local[leader_index], "web", 6).unwrap();
    eventually(
        "its containers are removed from the node",
        WAIT_LIMIT,
        || {
            let left = super::helpers::containers(&local[leader_index])?;
            let tasks = running(&rest[0].api().within(RESPONSE_TIMEOUT), "web")?;
            let own = |task: &Value| text(task, "/NodeID") == node_id;
            let own: Vec<String> = tasks
                .iter()
                .filter(|task| own(task))
                .map(|task| text(task, "/ID"))
                .collect();
            let stray = left
                .values()
                .filter(|container| container.runs && !own.contains(&container.task))
                .count();
            ensure!(stray == 0, "{stray} strays");
            Ok(())
        },
    )
    .unwrap();
}
