//! Waiting commands end when the cluster has converged, with `swarmr` and with every docker CLI.

use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;
use testhosts::{LocalNode, eventually};

use super::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, cluster, converged, id, run, tasks, text};
use crate::api::docker_clients;

const CREATE: &str = "service create -q --no-resolve-image --update-monitor 100ms";

/// A docker CLI, or `None` for swarmr's own.
struct Client<'a>(Option<PathBuf>, &'a LocalNode);

impl Client<'_> {
    /// The exit code and the error output. A command that hangs fails the test.
    fn call(&self, words: &str) -> (i32, String) {
        let socket = self.1.socket();
        let mut command = Command::new("timeout");
        command.arg("60");
        match &self.0 {
            Some(docker) => command
                .arg(docker)
                .arg(format!("--host=unix://{}", socket.display())),
            None => command
                .arg(env!("CARGO_BIN_EXE_swarmr"))
                .env("SWARMR_SOCKET", socket),
        };
        let output = command.args(words.split(' ')).output().unwrap();
        let code = output.status.code().unwrap();
        assert_ne!(code, 124, "{:?} {words} does not end", self.0);
        (code, String::from_utf8_lossy(&output.stderr).into_owned())
    }

    fn succeeds(&self, words: &str) {
        let (code, error) = self.call(words);
        assert_eq!(code, 0, "{:?} {words}: {error}", self.0);
    }
}

fn every_client(node: &LocalNode) -> impl Iterator<Item = Client<'_>> {
    let programs = [None]
        .into_iter()
        .chain(docker_clients().into_iter().map(Some));
    programs.map(move |program| Client(program, node))
}

#[test]
fn update_command_returns_when_no_task_is_replaced() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    for client in every_client(node) {
        client.succeeds(&format!("{CREATE} --name db db:1"));
        let before = converged(node, "db", 1).unwrap();
        client.succeeds("service update -q --constraint-add node.role==manager db");
        client.succeeds("service update -q --label-add tier=data db");
        client.succeeds("service update -q --constraint-rm node.role==manager db");
        client.succeeds("service rollback -q db");
        let after = converged(node, "db", 1).unwrap();
        assert_eq!(text(&before[0], "/ID"), text(&after[0], "/ID"));
        // A finished update must not end the next command's wait.
        client.succeeds("service update -q --constraint-add node.role!=worker db");
        client.succeeds("service scale db=2");
        let service = node
            .api()
            .within(RESPONSE_TIMEOUT)
            .get("/services/db")
            .unwrap();
        assert_eq!(service.get("UpdateStatus"), None);
        run(node, "service stop db");
        client.succeeds("service update -q --env-add A=1 db");
        run(node, "service rm db");
    }
}

#[test]
fn waiting_command_returns_when_no_further_task_will_run() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    for client in every_client(node) {
        client.succeeds(&format!(
            "{CREATE} --name done --restart-condition on-failure once:1"
        ));
        client.succeeds(&format!(
            "{CREATE} --name idle --mode global --constraint node.role==worker web:1"
        ));
        let (code, error) = client.call(&format!(
            "{CREATE} --name failed --restart-condition none broken:1"
        ));
        assert_eq!(code, if client.0.is_some() { 1 } else { 10 }, "{error}");
        assert!(error.contains("no further attempt"), "{error}");
        let job = "service create -q --no-resolve-image --mode replicated-job";
        let (code, error) = client.call(&format!(
            "{job} --name job --restart-condition none broken:1"
        ));
        assert_eq!(code, if client.0.is_some() { 1 } else { 10 }, "{error}");
        run(node, "service rm done idle failed job");
    }
}

#[test]
fn drained_and_down_nodes_are_not_waited_for() {
    let local = cluster(1, 3).unwrap();
    let node = &local[0];
    let label = "--label com.docker.stack.namespace=ops";
    run(
        node,
        &format!("{CREATE} --name agent {label} --mode global web:1"),
    );
    let drained = id(&local[1]).unwrap();
    let down = id(&local[2]).unwrap();
    run(node, &format!("node drain --wait -q {drained}"));
    local[2].kill().unwrap();
    eventually("the node is down", WAIT_LIMIT, || {
        let state = run(
            node,
            &format!("node inspect --format {{{{.Status.State}}}} {down}"),
        );
        ensure!(state.trim() == "down", "{state}");
        Ok(())
    })
    .unwrap();
    for (number, client) in every_client(node).enumerate() {
        client.succeeds(&format!("service update -q --label-add n={number} agent"));
    }
    let swarmr = Client(None, node);
    swarmr.succeeds(&format!("node drain --wait -q {down}"));
    swarmr.succeeds("stack rm ops");
}

#[test]
fn scaling_ends_while_an_earlier_update_is_paused() {
    let local = cluster(1, 1).unwrap();
    let swarmr = Client(None, &local[0]);
    swarmr.succeeds(&format!(
        "{CREATE} --name web --replicas 2 --restart-delay 100ms web:1"
    ));
    swarmr.succeeds("service update -q --no-resolve-image --image web:2 --update-steps 1,100% web");
    swarmr.succeeds("service scale -q web=3");
    converged(&local[0], "web", 3).unwrap();
    let broken = "service update -q --no-resolve-image --image broken:1 --update-steps none web";
    assert_eq!(swarmr.call(broken).0, 8);
    assert_eq!(swarmr.call("service scale -q web=4").0, 8);
}

#[test]
fn a_rejected_task_is_not_retried_before_its_delay() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    run(
        node,
        "service create -d --name typo --restart-delay 1h missing:1",
    );
    let states = || {
        let tasks = tasks(&node.api().within(RESPONSE_TIMEOUT), "typo")?;
        let mut states: Vec<_> = tasks.iter().map(|it| text(it, "/Status/State")).collect();
        states.sort();
        ensure!(states == ["accepted", "rejected"], "{states:?}");
        Ok(())
    };
    eventually("the second task waits", WAIT_LIMIT, states).unwrap();
    run(node, &format!("{CREATE} --name later web:1"));
    states().unwrap();
}
