//! The install script, and `swarmr init ssh://…` and `swarmr node add` with OpenSSH. The first test
//! host is the user's computer, and the daemons have the fake engine.
//! `scripts/test hosts` covers apt and systemd.

use std::fs;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, Output, Setup};

use super::{packages, sshd};

const LIST_NODES: &str =
    "swarmr --context swarmr-h2 node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}' |
    sed 's/Leader\\|Reachable/manager/; s/ *$//' | sort";

#[test]
fn one_command_forms_a_cluster_and_continues_after_a_failure() -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
    start_ssh(&hosts)?;
    hosts.explain(form_and_extend(&hosts))
}

#[test]
fn extended_bare_hosts_get_the_program_through_sudo_and_behind_ufw() -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(4, env!("CARGO_BIN_EXE_swarmr")))?;
    for host in hosts.iter().skip(1) {
        packages::install(host, &["sudo", "ufw"])?;
        fs::remove_file(host.folder().join("bin/swarmr"))?;
        host.sh("rm -f /usr/bin/swarmr /usr/local/bin/swarmr")?
            .ok()?;
    }
    start_ssh(&hosts)?;
    hosts.explain(set_up_bare_hosts(&hosts))
}

#[test]
fn install_script_verifies_the_archive_for_this_architecture() -> Result<()> {
    let hosts = Hosts::new(&Setup::engines(1))?;
    let host = &hosts[0];
    let publish = r#"mkdir ~/release && cd ~/release && for name in swarmr-9-{linux,darwin}-{amd64,arm64}; do
            mkdir $name && printf '#!/bin/sh\necho %s\n' $name >$name/swarmr && tar -czf $name.tar.gz $name
        done && sha256sum *.tar.gz | sed 's/$/ /' >SHA256SUMS"#;
    host.sh(publish)?.ok()?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/install");
    let install = |prefix: &str| {
        host.sh(&format!(
            "'{script}' --prefix ~/{prefix} file://$HOME/release"
        ))
    };
    install("good")?.ok()?;
    let expected = host
        .sh("echo swarmr-9-linux-$(dpkg --print-architecture)")?
        .ok()?;
    ensure!(host.sh("~/good/bin/swarmr")?.ok()? == expected);

    let on_macos = format!(
        "mkdir ~/fake && echo 'echo Darwin arm64' >~/fake/uname && chmod +x ~/fake/uname && \
         PATH=~/fake:$PATH '{script}' --prefix ~/mac file://$HOME/release >&2 && \
         ~/mac/bin/swarmr && ls ~/mac/share/swarmr"
    );
    let installed = host.sh(&on_macos)?.ok()?;
    let expected = [
        "swarmr-9-darwin-arm64",
        "SHA256SUMS",
        "swarmr-9-linux-amd64.tar.gz",
        "swarmr-9-linux-arm64.tar.gz",
    ];
    ensure!(installed.lines().eq(expected), "{installed}");

    host.sh("echo | tee -a ~/release/*.tar.gz")?.ok()?;
    ensure_fails(&install("bad")?, 1, "does not have the checksum")?;
    ensure!(!host.folder().join("home/bad").exists());
    Ok(())
}

fn form_and_extend(hosts: &Hosts) -> Result<()> {
    let client = &hosts[0];
    client.sh("mkdir ~/100%")?.ok()?;
    let init = "TMPDIR=~/100% swarmr init --engine fake --autolock --task-history-limit 2 ssh://h2";
    let plan = client.sh(&format!("{init} ssh://h3 --dry-run"))?.ok()?;
    let address = hosts[2].address();
    ensure!(
        plan.contains("  join as a worker\n    $ swarmr join --token - "),
        "{plan}"
    );
    ensure!(
        plan.contains(&format!("--advertise-addr {address} ")),
        "{plan}"
    );
    let options = "--metrics 127.0.0.1:9323 --encrypt-in-user-space --node-generic-resource ssd=1";
    let plan = client.sh(&format!("{init} {options} --dry-run"))?.ok()?;
    ensure!(plan.contains("--metrics"), "{plan}");
    let refused = client.sh(&format!("{init} ssh://h3:23"))?;
    ensure_fails(&refused, 6, "No host was changed.")?;
    ensure_untouched(&hosts[1])?;

    // The check passes, and the join does not.
    let failed = client.sh(&format!("{init} ssh://h3/proc/none/socket"))?;
    ensure_fails(&failed, 1, "It continues where it stopped.")?;
    let logins = sshd::logins(&hosts[2])?;
    let added = client.sh("swarmr -H ssh://h2 node add --engine fake ssh://h3")?;
    ensure!(
        added.succeeded() && !added.to_string().contains("SWMTKN"),
        "{added}"
    );
    ensure!(sshd::logins(&hosts[2])? == logins + 1, "several logins");

    let again = client.sh(&format!("{init} ssh://h3"))?;
    ensure!(
        again.succeeded() && !again.stderr.contains("ssh://h3:"),
        "{again}"
    );
    let key = hosts[1].sh("swarmr unlock-key -q")?.ok()?;
    ensure!(again.stderr.contains(&key), "{again}");
    let nodes = client.sh(LIST_NODES)?.ok()?;
    ensure!(nodes == "h2 Ready manager\nh3 Ready", "{nodes}");
    let swarm = hosts[1].swarmr_api()?.get("/swarm")?;
    let limit = &swarm["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"];
    ensure!(limit == 2, "{swarm}");
    let reversed = client.sh("swarmr init --engine fake ssh://h3 ssh://h2")?;
    ensure_fails(&reversed, 4, "ssh://h3: it is already in a cluster")?;

    client
        .sh("swarmr -H ssh://h2 node add --engine fake --role manager ssh://h3")?
        .ok()?;
    let nodes = client.sh(LIST_NODES)?.ok()?;
    ensure!(nodes == "h2 Ready manager\nh3 Ready manager", "{nodes}");
    Ok(())
}

fn set_up_bare_hosts(hosts: &Hosts) -> Result<()> {
    let client = &hosts[0];
    let guest = sshd::GUEST;
    let init = format!("swarmr init --engine fake ssh://{guest}@h2 ssh://h3 ssh://h4 </dev/null");
    hosts[1].sh(&format!(
        "echo '{guest}:*:::::::' >>/etc/shadow && chmod 4755 /usr/bin/sudo && chmod 440 /etc/sudoers && pwconv"
    ))?.ok()?;
    ensure_fails(&client.sh(&init)?, 5, "cannot become root with sudo")?;
    let allow = format!("echo '{guest} ALL=NOPASSWD: ALL' >/etc/sudoers.d/guest");
    hosts[1].sh(&allow)?.ok()?;
    hosts[3].sh("mount -o remount,bind,noexec /var/lib")?.ok()?;

    packages::enable_ufw(&hosts[2])?;
    hosts[2].sh("ufw allow 22/tcp")?.ok()?;
    ensure_fails(
        &client.sh(&init)?,
        1,
        "ssh://h3: its firewall drops 2377/udp",
    )?;
    let init = format!("{init} --open-firewall");
    hosts[2]
        .sh("ufw allow from 192.0.2.9 && ufw allow in on vpn0")?
        .ok()?;

    let broken = "head -c 4096 $(type -P swarmr) >~/broken && sha256sum ~/broken | cut -d' ' -f1";
    let checksum = client.sh(broken)?.ok()?;
    let unverified = client.sh(&format!("{init} --artifact ~/broken"))?;
    ensure_fails(&unverified, 2, "cannot verify")?;
    let verified = client.sh(&format!("{init} --artifact ~/broken --sha256 {checksum}"))?;
    ensure_fails(&verified, 1, "swarmr does not run there")?;
    hosts.iter().skip(1).try_for_each(ensure_untouched)?;

    let share = r"printf 'ControlMaster auto\nControlPath /run/%%C\n' >~/.ssh/config";
    let log_in = format!("ssh -oControlPersist=120 {guest}@h2 true </dev/null &>/dev/null");
    client.sh(&format!("{share} && {log_in}"))?.ok()?;
    client.sh(&init)?.ok()?;
    let nodes = client.sh(LIST_NODES)?.ok()?;
    let expected = "h2 Ready manager\nh3 Ready manager\nh4 Ready manager";
    ensure!(nodes == expected, "{nodes}");
    let plan = client.sh(&format!("{init} --dry-run"))?.ok()?;
    ensure!(plan.matches("  nothing to do").count() == 3, "{plan}");
    Ok(())
}

fn start_ssh(hosts: &Hosts) -> Result<()> {
    sshd::prepare_client(&hosts[0])?;
    super::client_only::use_on(&hosts[0])?;
    let mut servers = hosts.iter().skip(1);
    servers.try_for_each(|server| sshd::start(server, server.name(), &hosts[0], &[]))
}

fn ensure_fails(output: &Output, code: i32, message: &str) -> Result<()> {
    let is_right = output.code == Some(code) && output.stderr.contains(message);
    ensure!(is_right, "expected {code} and {message:?}: {output}");
    Ok(())
}

fn ensure_untouched(host: &Host) -> Result<()> {
    let found = host.sh("ls -d /var/lib/swarmr{,-setup}")?.stdout;
    ensure!(found.is_empty(), "{} has {found}", host.name());
    Ok(())
}
