//! `swarmr exec` in a project's directory, for a service on another host.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Setup, Terminal, eventually};

use super::{WAIT_LIMIT, init, join_as};

const DEPLOY: &str = "swarmr stack deploy -q --prune --resolve-image never -c compose.yaml shop";

#[test]
fn one_off_commands() {
    let hosts = Hosts::with_engines(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(check(&hosts)).unwrap();
}

fn check(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&[]))?;
    let manager = &hosts[0];
    init(manager)?;
    join_as(manager, &hosts[1], "worker")?;
    let file = json!({
        "name": "shop", "volumes": {"data": {}}, "secrets": {"key": {"file": "key"}},
        "services": {"web": {
            "image": IMAGE_TOOLS, "command": ["sh", "-c", "echo row > /data/row; echo serving; exec sleep 600"],
            "environment": {"RELEASE": "${RELEASE:-1}"}, "volumes": ["data:/data"], "secrets": ["key"],
            "stop_grace_period": "100ms",
            "deploy": {"placement": {"constraints": ["node.role==worker"]}, "update_config": {"monitor": "100ms"}},
        }},
    });
    fs::write(manager.folder().join("compose.yaml"), file.to_string())?;
    fs::write(manager.folder().join("key"), "first\n")?;
    in_project(manager, DEPLOY)?.ok()?;
    streams_and_exit_codes(manager)?;
    for command in ["swarmr logs", "swarmr logs web", "swarmr logs web.1"] {
        let log = in_project(manager, command)?.ok()?;
        ensure!(log.contains("serving") && !log.contains("input"), "{log}");
    }
    console_survives_a_deployment(manager)?;
    stopped_command_is_no_success(manager)?;
    eventually("no container is left", WAIT_LIMIT, || {
        let left = hosts[1]
            .docker(&["ps", "-aq", "--filter", "name=-exec-"])?
            .ok()?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}

fn in_project(host: &Host, script: &str) -> Result<Output> {
    host.sh(&format!("cd {}; {script}", host.folder().display()))
}

fn streams_and_exit_codes(manager: &Host) -> Result<()> {
    let script = "cat - /data/row /run/secrets/key; echo problem >&2; exit 42";
    let output = in_project(
        manager,
        &format!("echo input | swarmr exec web sh -c '{script}'"),
    )?;
    ensure!(output.stdout == "input\nrow\nfirst\n", "{output}");
    ensure!(
        output.code == Some(42) && output.stderr.ends_with("problem\n"),
        "{output}"
    );
    let output = in_project(manager, "swarmr exec --entrypoint '' web absent")?;
    ensure!(
        output.code == Some(127) && output.stderr.contains("absent"),
        "{output}"
    );
    Ok(())
}

fn console(manager: &Host) -> Result<Terminal> {
    let mut terminal = Terminal::run(manager, &["swarmr", "exec", "shop_web"], (24, 80))?;
    terminal.press("trap 'exit 0' TERM; [ -t 0 ] && echo $((6 * 7)) ready\n")?;
    terminal.wait_for("42 ready", WAIT_LIMIT)?;
    Ok(terminal)
}

fn console_survives_a_deployment(manager: &Host) -> Result<()> {
    let mut terminal = console(manager)?;
    in_project(manager, &format!("echo second > key; RELEASE=2 {DEPLOY}"))?.ok()?;
    terminal.press("echo release $RELEASE $(cat /run/secrets/key); exit\n")?;
    terminal.wait_for("release 1 first", WAIT_LIMIT)?;
    ensure!(
        terminal.code(WAIT_LIMIT)? == Some(0),
        "{}",
        terminal.transcript()
    );
    Ok(())
}

fn stopped_command_is_no_success(manager: &Host) -> Result<()> {
    let mut terminal = console(manager)?;
    manager.swarmr(&["stack", "rm", "shop"])?.ok()?;
    terminal.wait_for("the cluster stopped the command", WAIT_LIMIT)?;
    ensure!(
        terminal.code(WAIT_LIMIT)? == Some(10),
        "{}",
        terminal.transcript()
    );
    Ok(())
}
