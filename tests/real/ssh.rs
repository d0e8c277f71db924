//! `-H ssh://…` with OpenSSH, between two test hosts. The daemon has the fake engine. The tutorial's test
//! covers builds, logs and `exec`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use testhosts::{Fixture, Host, Hosts, Output, Setup, assert_cases, eventually};

use super::WAIT_LIMIT;
use super::sshd::{self, GUEST};

const LIST_NODES: &str = "node ls --format '{{.Hostname}}'";

type Check = (&'static str, fn(&Pair) -> Result<()>);

#[test]
fn commands_reach_the_daemon_through_ssh() {
    let checks: [Check; 5] = [
        ("one_login", one_login),
        ("variables_and_contexts", variables_and_contexts),
        ("user_configuration", user_configuration),
        ("errors_of_ssh", errors_of_ssh),
        ("errors_on_the_host", errors_on_the_host),
    ];
    // As on hardened hosts.
    assert_cases(|| Pair::new(&["-oDisableForwarding=yes"]), checks);
}

#[test]
fn extended_host_with_an_older_swarmr_is_reached_by_forwarding() {
    let check: Check = ("older_host", older_host);
    assert_cases(|| Pair::new(&[]), [check]);
}

#[test]
fn extended_context_reaches_the_next_manager() {
    let hosts = Hosts::new(&Setup::swarmr(4, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(next_manager(&hosts)).unwrap();
}

fn next_manager(hosts: &Hosts) -> Result<()> {
    let client = &hosts[0];
    let first = &hosts[1];
    sshd::prepare_client(client)?;
    for manager in hosts.iter().skip(1) {
        sshd::start(manager, &manager.address().to_string(), client, &[])?;
        manager.start_fake_daemon(&[])?;
    }
    first.swarmr(&["init"])?.ok()?;
    let token = first.swarmr(&["join-token", "-q", "manager"])?.ok()?;
    let address = first.address();
    for manager in hosts.iter().skip(2) {
        manager
            .swarmr(&["join", "--token", &token, &format!("{address}:2377")])?
            .ok()?;
    }
    let create = format!("docker context create prod --docker host=ssh://root@{address}");
    client.sh(&create)?.ok()?;
    eventually("three managers are listed", WAIT_LIMIT, || {
        let listed = client.sh("swarmr --context prod node ls")?.ok()?;
        ensure!(listed.matches("Reachable").count() == 2, "{listed}");
        Ok(())
    })?;

    let check = |name: &str| -> Result<()> {
        eventually("the others have a leader", WAIT_LIMIT, || {
            hosts[2].swarmr(&["config", "ls"])?.ok()
        })?;
        let output = client.sh(&format!(
            "echo x | swarmr --context prod config create {name} -"
        ))?;
        ensure!(
            output.succeeded() && output.stderr.contains("trying the manager"),
            "{output}"
        );
        hosts[2]
            .swarmr(&["config", "inspect", name])?
            .ok()
            .map(drop)
    };
    first.kill_daemon()?;
    check("without-daemon")?;
    let ui = client.sh("swarmr --context prod ui")?;
    let tunnel = ui.stderr.lines().find(|it| it.contains("ssh -N -L"));
    ensure!(
        tunnel.is_some_and(|it| !it.ends_with(&format!(" {address}"))),
        "{ui}"
    );
    for command in [
        "--context prod leave --force",
        "--context prod node update --availability drain self",
    ] {
        let output = client.sh(&format!("swarmr {command}"))?;
        ensure!(!output.succeeded(), "{output}");
    }
    first.link_down()?;
    check("without-host")
}

struct Pair(Hosts);

impl Fixture for Pair {
    fn logs(&self) -> String {
        self.0.logs()
    }
}

impl Pair {
    fn new(sshd_options: &[&str]) -> Result<Self> {
        let pair = Self(Hosts::new(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr")))?);
        let server = pair.server();
        sshd::prepare_client(pair.client())?;
        sshd::start(server, "server", pair.client(), sshd_options)?;
        server.start_fake_daemon(&[])?;
        server.swarmr(&["init"])?.ok()?;
        Ok(pair)
    }

    fn client(&self) -> &Host {
        &self.0[0]
    }

    fn server(&self) -> &Host {
        &self.0[1]
    }

    /// Runs the command, to which the listing of nodes is appended, on the client.
    fn list_nodes(&self, command: &str) -> Result<Output> {
        self.client().sh(&format!("{command} {LIST_NODES}"))
    }

    fn check_reached(&self, command: &str) -> Result<()> {
        let output = self.list_nodes(command)?;
        let is_right = output.succeeded() && output.stdout.trim() == self.server().name();
        ensure!(is_right && output.stderr.is_empty(), "{output}");
        Ok(())
    }

    fn check_fails(&self, command: &str, code: i32, message: &str) -> Result<()> {
        let output = self.list_nodes(command)?;
        let is_right = output.code == Some(code) && output.stderr.contains(message);
        ensure!(is_right, "expected {code} and {message:?}: {output}");
        Ok(())
    }
}

fn one_login(pair: &Pair) -> Result<()> {
    let before = sshd::logins(pair.server())?;
    let script = "export SWARMR_HOST=ssh://root@server:22
        swarmr completion bash >/dev/null &&
        swarmr service create -q --no-resolve-image --update-monitor 100ms --name web web:1";
    pair.client().sh(script)?.ok()?;
    let logins = sshd::logins(pair.server())? - before;
    ensure!(logins == 1, "{logins} logins");
    pair.server().swarmr(&["service", "inspect", "web"])?.ok()?;
    Ok(())
}

fn variables_and_contexts(pair: &Pair) -> Result<()> {
    let create = "docker context create far --docker host=ssh://root@server";
    pair.client().sh(create)?.ok()?;
    pair.check_reached("SWARMR_CONTEXT=far SWARMR_HOST= swarmr")?;
    pair.check_reached("SWARMR_HOST=unix:///run/none swarmr --context far")?;
    pair.check_reached("SWARMR_CONTEXT=none swarmr -H ssh://server/run/swarmr/docker.sock")?;
    let local = "nothing is listening on /run/";
    pair.check_fails(
        "SWARMR_HOST=ssh://server swarmr --socket /run/none",
        6,
        local,
    )?;
    pair.check_fails(
        "DOCKER_HOST=ssh://server DOCKER_CONTEXT=far swarmr",
        6,
        local,
    )?;
    pair.check_fails(
        "SWARMR_HOST=ssh://server SWARMR_CONTEXT=far swarmr",
        2,
        "both set",
    )?;
    pair.check_fails(
        "SWARMR_HOST=ssh://-v swarmr",
        2,
        "invalid SWARMR_HOST: the host",
    )?;
    let output = pair.client().sh("swarmr -H ssh://server init")?;
    ensure!(output.stderr.contains("acts on the local host"), "{output}");
    Ok(())
}

/// An alias with a shared connection and with settings for interactive logins, and a talkative shell.
fn user_configuration(pair: &Pair) -> Result<()> {
    let config = "Host prod\nHostName server\nRequestTTY force\nRemoteCommand false\n\
                  ControlMaster auto\nControlPath /run/shared\nControlPersist 300\n";
    fs::write(pair.client().folder().join("home/.ssh/config"), config)?;
    fs::write(pair.server().folder().join("home/.bashrc"), "printf Hello")?;
    let before = sshd::logins(pair.server())?;
    pair.check_reached("swarmr -H ssh://prod")?;
    pair.check_reached("swarmr -H ssh://prod")?;
    let logins = sshd::logins(pair.server())? - before;
    ensure!(logins == 1, "{logins} logins");
    Ok(())
}

fn errors_of_ssh(pair: &Pair) -> Result<()> {
    // The key is known only under the name. Without a terminal, ssh cannot ask.
    let unknown = format!("setsid --wait swarmr -H ssh://{}", pair.server().address());
    pair.check_fails(&unknown, 6, "Host key verification failed.\nswarmr: ")?;
    pair.check_fails(
        "swarmr -H ssh://server:23",
        6,
        "port 23: Connection refused",
    )?;
    pair.check_fails("swarmr -H ssh://absent@server", 6, "Permission denied")?;
    let without_ssh = "PATH=$(dirname $(type -P swarmr)) swarmr -H ssh://server";
    pair.check_fails(without_ssh, 6, "install the OpenSSH client")?;
    // A write that was never sent does not have an unknown outcome.
    let output = pair
        .client()
        .sh("swarmr -H ssh://server:23 service rm web")?;
    ensure!(output.code == Some(6), "{output}");
    Ok(())
}

fn errors_on_the_host(pair: &Pair) -> Result<()> {
    let missing = "nothing is listening on /run/none there";
    pair.check_fails("swarmr -H ssh://server/run/none", 6, missing)?;
    // The guest may not be allowed into the directories of the program or of the host.
    let install = "mkdir /run/bin && touch /run/bin/swarmr && mount --bind $(type -P swarmr) /run/bin/swarmr && \
                   mount --rbind /run/bin /usr/local/sbin";
    pair.server().sh(install)?.ok()?;
    let guest = format!("swarmr -H ssh://{GUEST}@server");
    pair.check_fails(&guest, 5, "member of the group swarmr")
}

fn older_host(pair: &Pair) -> Result<()> {
    let program = pair.server().folder().join("bin/swarmr");
    fs::remove_file(&program)?;
    let script = "#!/bin/sh\necho 'error: unrecognized subcommand' >&2\nexit 2\n";
    fs::write(&program, script)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    pair.client().sh("mkdir /run/temporary")?.ok()?;
    pair.check_reached("TMPDIR=/run/temporary swarmr -H ssh://server")?;
    pair.client().sh("rmdir /run/temporary")?.ok()?;
    pair.check_fails(
        "swarmr -H ssh://server/run/none",
        6,
        "forwarding /run/none failed",
    )
}
