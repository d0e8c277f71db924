//! Tests `swarmr upgrade` on daemons that each have a program of their own to replace.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;
use testhosts::{Local, LocalNode, Output, eventually};

use super::conditions::{fail_engine, repair_engine, wait_for_conditions};
use super::helpers::{
    WAIT_LIMIT, containers_created_total, converged, id, leader, run, settled, text,
};
use super::upgrade::current_binary;

/// A cluster, and a directory for its artifacts.
struct Fixture {
    local: Local,
    managers: usize,
    artifacts: TempDir,
}

impl Fixture {
    fn new(managers: usize, nodes: usize) -> Result<Self> {
        let local = Local::new(current_binary(), nodes)?;
        for node in local.iter() {
            // An upgrade replaces the directory entry, and never writes to the file.
            if fs::hard_link(current_binary(), installed(node)).is_err() {
                fs::copy(current_binary(), installed(node))?;
            }
            node.replace_program(&installed(node));
        }
        local.form(managers)?;
        let fixture = Self {
            local,
            managers,
            artifacts: tempfile::tempdir()?,
        };
        fixture.settle()?;
        Ok(fixture)
    }

    fn settle(&self) -> Result<()> {
        let managers = Vec::from_iter(self.local.iter().take(self.managers));
        settled(&managers, self.local.len())
    }

    fn shell(&self, script: &str) -> Result<()> {
        let mut command = Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(self.artifacts.path());
        Output::of(&mut command)?.ok().map(drop)
    }

    /// Writes `SHA256SUMS` for an artifact, and returns the artifact's path.
    fn publish(&self, name: &str) -> Result<String> {
        self.shell(&format!("sha256sum {name} >SHA256SUMS"))?;
        Ok(self.artifacts.path().join(name).display().to_string())
    }

    /// Returns the path of a working program that differs from the installed one.
    fn next_build(&self) -> Result<PathBuf> {
        let path = self.artifacts.path().join("swarmr");
        // Without its symbols it is half as large.
        self.shell(&format!("strip -o swarmr '{}'", current_binary().display()))?;
        fs::File::options()
            .append(true)
            .open(&path)?
            .write_all(b"next")?;
        Ok(path)
    }

    /// Returns an archive whose program passes the checks, and runs `daemon` as a daemon.
    fn broken_release(&self, daemon: &str) -> Result<String> {
        let script = format!(
            "case $1 in --version) echo swarmr 9.0;; upgrade-host) echo 99;; *) {daemon};; esac"
        );
        self.release(&script)
    }

    fn release(&self, script: &str) -> Result<String> {
        write_script(&self.artifacts.path().join("swarmr"), script)?;
        self.shell("tar -czf swarmr-9.0-linux-amd64.tar.gz swarmr")?;
        self.publish("swarmr-9.0-linux-amd64.tar.gz")
    }

    fn upgrade(&self, arguments: &[&str]) -> Output {
        self.local[0]
            .swarmr(&[&["upgrade"], arguments].concat())
            .unwrap()
    }

    /// Checks that each node has this program installed, and runs it.
    fn assert_all_run(&self, program: &Path) {
        let size = |path: &Path| fs::metadata(path).unwrap().len();
        for node in self.local.iter() {
            let running = PathBuf::from(format!("/proc/{}/exe", daemon_pid(node).unwrap()));
            assert_eq!(fs::read_link(&running).unwrap(), installed(node));
            assert_eq!(size(&running), size(program), "{}", node.name());
            assert!(!node.programs().join(".swarmr-upgrade").exists());
        }
    }

    fn daemon_pids(&self) -> Vec<Pid> {
        self.local
            .iter()
            .map(|node| daemon_pid(node).unwrap())
            .collect()
    }

    fn holds_level(&self) -> bool {
        let swarm = self.local[0].api().get("/swarm").unwrap();
        swarm.pointer("/Spec/Swarmr/HoldLevel") == Some(&true.into())
    }
}

impl Drop for Fixture {
    /// The daemons that an upgrade has started are not this process's children.
    fn drop(&mut self) {
        for pid in self.local.iter().filter_map(|node| daemon_pid(node).ok()) {
            let _ = kill(pid, Signal::SIGKILL);
        }
    }
}

fn installed(node: &LocalNode) -> PathBuf {
    node.programs().join("swarmr")
}

fn daemon_pid(node: &LocalNode) -> Result<Pid> {
    let stream = UnixStream::connect(node.socket())?;
    Ok(Pid::from_raw(getsockopt(&stream, PeerCredentials)?.pid()))
}

fn write_script(path: &Path, script: &str) -> Result<()> {
    fs::write(path, format!("#!/bin/sh\n{script}\n"))?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o755),
    )?)
}

#[track_caller]
fn assert_ends(output: &Output, code: i32, expected: &str) {
    let text = format!("{}{}", output.stdout, output.stderr);
    assert!(
        output.code == Some(code) && text.contains(expected),
        "{output}"
    );
}

#[test]
fn nothing_is_replaced_unless_all_nodes_accept_and_can_run_the_artifact() {
    let fixture = Fixture::new(1, 2).unwrap();
    let worker = &fixture.local[1];
    let before = fixture.daemon_pids();
    let archive = fixture
        .release("echo needs a newer libc >&2; exit 1")
        .unwrap();
    let wrong_checksum = fixture.upgrade(&[&archive, "--sha256", &"0".repeat(64)]);
    assert_ends(&wrong_checksum, 5, "checksum");
    assert_ends(&fixture.upgrade(&[&archive]), 4, "needs a newer libc");
    let older = fixture
        .release("[ $1 = --version ] && echo swarmr 0.1.0")
        .unwrap();
    assert_ends(&fixture.upgrade(&[&older]), 4, "supports at most level 3");

    fs::write(worker.state_dir().join("refuse-upgrades"), "").unwrap();
    assert_ends(&fixture.upgrade(&[&older]), 5, "refuses upgrades");
    // The node enforces that itself.
    let step = json!({
        "Step": "Start",
        "Attempt": 1,
        "Artifact": {"Digest": format!("sha256:{}", "0".repeat(64)), "Format": "program"},
        "IsRollback": false,
        "TimeoutSeconds": 1,
    });
    let path = format!("/swarmr/v1/nodes/{}/upgrade", id(worker).unwrap());
    let refused = fixture.local[0].api().post(&path, &step).unwrap_err();
    assert!(
        format!("{refused:#}").contains("refuses upgrades"),
        "{refused:#}"
    );

    assert_ends(
        &fixture.upgrade(&["--rollback"]),
        0,
        "No node has an upgrade",
    );
    fs::write(fixture.local[0].state_dir().join("refuse-upgrades"), "").unwrap();
    let path = format!("/swarmr/v1/upgrade/artifacts/sha256:{}", "0".repeat(64));
    let refused = fixture.local[0].api().post(&path, &step).unwrap_err();
    assert!(
        format!("{refused:#}").contains("refuses upgrades"),
        "{refused:#}"
    );
    assert_eq!(fixture.daemon_pids(), before);
    fixture.assert_all_run(current_binary());
}

#[test]
fn nothing_is_replaced_while_an_engine_is_down() {
    let fixture = Fixture::new(1, 2).unwrap();
    let (manager, worker) = (&fixture.local[0], &fixture.local[1]);
    let worker_id = id(worker).unwrap();
    let pids = fixture.daemon_pids();
    fail_engine(worker, &["crashed", "down"]).unwrap();
    wait_for_conditions(manager, &worker_id, &json!(["engine-down"])).unwrap();

    let archive = fixture.broken_release("exit 3").unwrap();
    assert_ends(&fixture.upgrade(&[&archive]), 6, "the node is down");
    assert_eq!(fixture.daemon_pids(), pids);
    assert!(!fixture.holds_level());
}

#[test]
fn extended_an_engine_that_dies_during_the_trial_stops_the_upgrade_until_it_is_repaired() {
    let fixture = Fixture::new(1, 2).unwrap();
    let (manager, worker) = (&fixture.local[0], &fixture.local[1]);
    let worker_id = id(worker).unwrap();
    let manager_pid = daemon_pid(manager).unwrap();
    let daemon = format!(
        r#"touch '{}/fake-engine.down'; exec '{}' "$@""#,
        worker.state_dir().display(),
        current_binary().display()
    );
    let archive = fixture.broken_release(&daemon).unwrap();
    let output = fixture.upgrade(&[&archive, "--timeout", "10s"]);
    assert_ends(&output, 1, "it waits for the container engine");
    fixture.assert_all_run(current_binary());
    assert_eq!(daemon_pid(manager).unwrap(), manager_pid);

    repair_engine(worker, "down").unwrap();
    wait_for_conditions(manager, &worker_id, &Value::Null).unwrap();
    fixture.settle().unwrap();
    let next = fixture.next_build().unwrap();
    let artifact = fixture.publish("swarmr").unwrap();
    assert_ends(&fixture.upgrade(&[&artifact]), 0, "Upgraded 2 nodes.");
    fixture.assert_all_run(&next);
    assert!(!fixture.holds_level());
}

#[test]
fn extended_a_locked_cluster_is_upgraded_and_rolled_back_without_a_new_container() {
    let fixture = Fixture::new(2, 3).unwrap();
    let local = &fixture.local;
    run(&local[0], "update --autolock");
    run(&local[0], "service create -d --name web --replicas 3 app:1");
    let workload = || {
        let tasks = converged(&local[0], "web", 3).unwrap();
        let mut ids = Vec::from_iter(tasks.iter().map(|task| text(task, "/ID")));
        ids.sort();
        (
            ids,
            Vec::from_iter(local.iter().map(|it| containers_created_total(it).unwrap())),
        )
    };
    let before = workload();
    let last = id(&local[leader(local).unwrap()]).unwrap();
    let next = fixture.next_build().unwrap();
    let artifact = fixture.publish("swarmr").unwrap();

    // A run that leaves a node out stands for one that was interrupted.
    assert_ends(
        &fixture.upgrade(&[&artifact, "--skip", &last]),
        0,
        "Upgraded 2 nodes.",
    );
    assert_ends(&fixture.upgrade(&[&artifact]), 0, "Upgraded 1 node.");
    fixture.assert_all_run(&next);
    assert_ends(&fixture.upgrade(&[&artifact]), 0, "No node needs");

    // The node that is checked last refuses a later upgrade, which must cost no node its rollback.
    let script = format!(
        "case $0 in '{}'/*) echo no libc >&2; exit 1;; esac; [ $1 = --version ] && echo swarmr 9.0 || echo 99",
        local[0].programs().display()
    );
    let refused = fixture.release(&script).unwrap();
    assert_ends(&fixture.upgrade(&[&refused]), 4, "no libc");

    // Neither must one whose client is killed while that node is checked.
    let reached = fixture.artifacts.path().join("reached");
    let slow = script.replace(
        "echo no libc >&2",
        &format!("touch '{}'; sleep 3", reached.display()),
    );
    let mut command = Command::new(current_binary());
    command.arg("--socket").arg(local[0].socket());
    command.args(["upgrade", &fixture.release(&slow).unwrap()]);
    let mut client = command.spawn().unwrap();
    let checked = eventually("the last node is checked", 4 * WAIT_LIMIT, || {
        Ok(fs::metadata(&reached)?)
    });
    client.kill().unwrap();
    client.wait().unwrap();
    checked.unwrap();

    assert_ends(&fixture.upgrade(&["--rollback"]), 0, "Rolled back 3 nodes.");
    fixture.assert_all_run(current_binary());
    assert_ends(
        &fixture.upgrade(&["--rollback"]),
        0,
        "No node has an upgrade",
    );
    assert_eq!(workload(), before);
    let audit = run(&local[0], "audit");
    let checks = audit.matches("upgrade check").count();
    assert!(checks >= 11, "{audit}");
    assert_eq!(audit.matches(" to sha256:").count() - checks, 6, "{audit}");
    assert_eq!(audit.matches("upgrade --rollback").count(), 3, "{audit}");
}

#[test]
fn extended_a_daemon_that_exits_or_hangs_is_replaced_by_the_old_one() {
    let fixture = Fixture::new(1, 2).unwrap();
    let manager_pid = daemon_pid(&fixture.local[0]).unwrap();
    for (daemon, reason) in [
        ("exit 3", "the daemon exited (exit status: 3)"),
        (
            "exec sleep 200",
            "not healthy within 2 s: it does not listen",
        ),
    ] {
        let archive = fixture.broken_release(daemon).unwrap();
        assert_ends(&fixture.upgrade(&[&archive, "--timeout", "2s"]), 8, reason);
        fixture.assert_all_run(current_binary());
        fixture.settle().unwrap();
    }
    assert_eq!(daemon_pid(&fixture.local[0]).unwrap(), manager_pid);
    // The program claims a higher level, so the upgrade has held the cluster's.
    assert!(fixture.holds_level());
    assert_ends(
        &fixture.upgrade(&["--rollback"]),
        0,
        "No node has an upgrade",
    );
    assert!(!fixture.holds_level());
}

#[test]
fn extended_a_host_that_reboots_during_the_trial_starts_the_old_program() {
    let fixture = Fixture::new(1, 2).unwrap();
    let worker = &fixture.local[1];
    let pids = fixture.artifacts.path().join("pids");
    let daemon = format!("echo $PPID $$ >'{}'; exec sleep 200", pids.display());
    let archive = fixture.broken_release(&daemon).unwrap();
    thread::scope(|scope| {
        let upgrading = scope.spawn(|| fixture.upgrade(&[&archive, "--timeout", "100s"]));
        let pids = eventually("the trial has started", WAIT_LIMIT, || {
            let pids = fs::read_to_string(&pids).context("no trial yet")?;
            ensure!(pids.ends_with('\n'), "not completely written");
            Ok(pids)
        });
        // The switch, and then its trial.
        for pid in pids.unwrap().split_whitespace() {
            kill(Pid::from_raw(pid.parse().unwrap()), Signal::SIGKILL).unwrap();
        }
        worker.kill().unwrap();
        worker.start().unwrap();
        assert_ends(&upgrading.join().unwrap(), 1, "the switch was interrupted");
    });
    fixture.settle().unwrap();
    let archive = fixture.broken_release("exit 3").unwrap();
    assert_ends(&fixture.upgrade(&[&archive]), 8, "exit status: 3");
    fixture.assert_all_run(current_binary());
}

#[test]
fn extended_an_upgrade_continues_without_its_client_and_rolls_back_without_its_switch() {
    let fixture = Fixture::new(1, 1).unwrap();
    let node = &fixture.local[0];
    let next = fixture.next_build().unwrap();
    let artifact = fixture.publish("swarmr").unwrap();
    // Returns the process of the switch.
    let interrupt_during_trial = || {
        let mut command = Command::new(current_binary());
        command.arg("--socket").arg(node.socket());
        let mut client = command.args(["upgrade", &artifact]).spawn().unwrap();
        // A debug build is first uploaded, and hashed several times.
        let switch = eventually("the trial has started", 4 * WAIT_LIMIT, || {
            let process = PathBuf::from(format!("/proc/{}", daemon_pid(node)?));
            let program = fs::read_link(process.join("exe"))?;
            ensure!(program.ends_with(".swarmr-upgrade/swarmr"), "{program:?}");
            let stat = fs::read_to_string(process.join("stat"))?;
            let parent = stat.split(' ').nth(3).context("no parent")?;
            Ok(Pid::from_raw(parent.parse()?))
        });
        client.kill().unwrap();
        client.wait().unwrap();
        switch.unwrap()
    };
    kill(interrupt_during_trial(), Signal::SIGKILL).unwrap();
    assert_ends(&fixture.upgrade(&["--rollback"]), 0, "Rolled back 1 node.");
    fixture.assert_all_run(current_binary());

    interrupt_during_trial();
    assert_ends(&fixture.upgrade(&[&artifact]), 0, "No node needs");
    fixture.assert_all_run(&next);
}

#[test]
fn extended_a_packaged_program_is_replaced_through_the_package_manager() {
    let fixture = Fixture::new(1, 1).unwrap();
    let node = &fixture.local[0];
    // The daemon finds these before the host's own.
    write_script(&node.programs().join("dpkg-query"), "echo swarmr: $2").unwrap();
    let apt_get = r#"for package; do :; done; cd "$(dirname "$0")"
        dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/bin/swarmr >new && chmod 755 new && mv new swarmr
        echo "$1" >>apt.log"#;
    write_script(&node.programs().join("apt-get"), apt_get).unwrap();
    let next = fixture.next_build().unwrap();
    let program = fixture.publish("swarmr").unwrap();
    assert_ends(&fixture.upgrade(&[&program]), 2, "add the Debian package");

    let build = r"mkdir -p root/DEBIAN root/usr/bin; ln swarmr root/usr/bin/
        printf 'Package: swarmr\nVersion: 9\nArchitecture: amd64\nMaintainer: test\nDescription: test\n' >root/DEBIAN/control
        chmod 755 root/DEBIAN; dpkg-deb -Znone --build root swarmr_9_amd64.deb";
    fixture.shell(build).unwrap();
    let package = fixture.publish("swarmr_9_amd64.deb").unwrap();
    assert_ends(&fixture.upgrade(&[&package]), 0, "Upgraded 1 node.");
    fixture.assert_all_run(&next);
    assert_ends(
        &fixture.upgrade(&["--rollback"]),
        0,
        "only its program was put back",
    );
    fixture.assert_all_run(current_binary());
    let calls = fs::read_to_string(node.programs().join("apt.log")).unwrap();
    assert_eq!(calls, "install\n");
}
