//! Access to task containers on another host, with the docker CLI through a manager's socket.

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, Terminal, eventually};

use super::{WAIT_LIMIT, init, join_as, mounts, running};

const EXIT_USAGE: i32 = 2;
const EXIT_NOT_FOUND: i32 = 3;

#[test]
fn remote_containers_are_accessible_until_their_host_is_down() {
    let setup = Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::with_engines(&setup).unwrap();
    check_remote_containers(&hosts).unwrap();
}

fn check_remote_containers(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_daemon(&[]))?;
    let manager = &hosts[0];
    let worker = &hosts[1];
    init(manager)?;
    join_as(manager, worker, "worker")?;
    let docker = |words: &[&str]| manager.docker_on_swarmr(words)?.ok();
    let ticking = "i=0; while true; do i=$((i+1)); echo tick $i of $(hostname); sleep 0.2; done";
    docker(&[
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--mode",
        "global",
        "--hostname",
        "on-{{.Node.Hostname}}",
        "--name",
        "clock",
        "--restart-delay",
        "100ms",
        IMAGE_TOOLS,
        "sh",
        "-c",
        ticking,
    ])?;
    running(hosts, "clock", 2)?;

    let local_container = only_container(manager)?;
    let remote_container = only_container(worker)?;
    let mut listed = Vec::new();
    eventually("both containers are listed", WAIT_LIMIT, || {
        let ids = docker(&["ps", "-q", "--no-trunc", "--filter", "name=clock"])?;
        listed = ids.lines().map(str::to_owned).collect();
        ensure!(
            listed == [local_container.clone(), remote_container.clone()],
            "{listed:?}"
        );
        Ok(())
    })?;
    let on_worker = format!("on-{}", worker.name());
    let name = docker(&[
        "inspect",
        "--format",
        "{{.Name}} {{.Config.Hostname}}",
        &remote_container[..12],
    ])?;
    let (name, hostname) = name.trim().split_once(' ').context("two words")?;
    ensure!(hostname == on_worker, "{hostname} was inspected");

    let output = with_input(
        manager,
        &["exec", "-i", name.trim_start_matches('/'), "cat"],
        "to and fro",
    )?;
    ensure!(output == "to and fro", "cat printed {output:?}");
    let output = docker(&[
        "exec",
        "-t",
        &remote_container,
        "sh",
        "-c",
        "[ -t 1 ] && hostname",
    ])?;
    ensure!(
        output.trim() == on_worker,
        "the remote terminal printed {output:?}"
    );
    let failed = manager.docker_on_swarmr(&["exec", &remote_container, "sh", "-c", "exit 7"])?;
    ensure!(failed.code == Some(7), "{failed:?}");
    with_input(
        manager,
        &[
            "exec",
            "-i",
            &remote_container,
            "sh",
            "-c",
            "cat > /tmp/file",
        ],
        "kept",
    )?;
    docker(&[
        "cp",
        &format!("{remote_container}:/tmp/file"),
        "/tmp/copied",
    ])?;
    docker(&[
        "cp",
        "/tmp/copied",
        &format!("{remote_container}:/tmp/back"),
    ])?;
    ensure!(
        docker(&["exec", &remote_container, "cat", "/tmp/back"])? == "kept",
        "not what was copied"
    );
    let log = docker(&["logs", "--tail", "2", &remote_container])?;
    ensure!(
        log.contains(&on_worker) && log.lines().count() == 2,
        "its log: {log}"
    );
    ensure!(
        docker(&["top", &remote_container])?.contains("tick"),
        "its process is not listed"
    );
    let stats = docker(&[
        "stats",
        "--no-stream",
        "--format",
        "{{.Name}}",
        &remote_container,
    ])?;
    ensure!(
        stats.trim() == name.trim_start_matches('/'),
        "statistics of {stats}"
    );
    let private = worker.docker(&["run", "-d", IMAGE_TOOLS])?.ok()?;
    let refused = manager.docker_on_swarmr(&["inspect", private.trim()])?;
    ensure!(
        !refused.succeeded(),
        "a container that belongs to no task was shown"
    );

    as_remote_client(manager, &remote_container)?;
    let task = format!("clock.{}", worker.name());
    terminals(manager, &remote_container, &task)?;
    files(manager, &task)?;
    mounts::check_mounts(manager)?;
    ports(manager, &task, &on_worker)?;
    check_lifecycle(hosts, &remote_container)?;
    events(manager, &remote_container)?;
    logs(hosts, &on_worker)
}

/// Repeats the checks over TCP as an operator, who can reach containers but not their hosts.
fn as_remote_client(manager: &Host, remote_container: &str) -> Result<()> {
    let create_client = "client create alice --role operator --output /run/alice";
    for words in ["swarm update --api-port 2376", create_client] {
        let words: Vec<&str> = words.split(' ').collect();
        manager.swarmr(&words)?.ok()?;
    }
    // A container that mounts a host path.
    let private = format!("run -d --name private -v /tmp:/host {IMAGE_TOOLS} sleep 600");
    let private: Vec<&str> = private.split(' ').collect();
    manager.docker(&private)?.ok()?;
    let address = manager.address();
    let docker = |command: &str| {
        manager.sh(&format!(
            "DOCKER_HOST=tcp://{address}:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=/run/alice \
             timeout 60 {command}"
        ))
    };
    for (command, expected) in [
        (
            format!("docker exec {remote_container} echo there"),
            "there",
        ),
        (format!("docker run --rm {IMAGE_TOOLS} echo made"), "made"),
        (
            format!("docker run --rm -v kept:/kept --cap-add IPC_LOCK {IMAGE_TOOLS} ls /"),
            "kept",
        ),
        (
            format!("docker run -d --name own {IMAGE_TOOLS} sleep 600"),
            "",
        ),
        ("docker exec own echo own".to_owned(), "own"),
        ("docker rm -f own".to_owned(), "own"),
    ] {
        let output = docker(&command)?.ok()?;
        ensure!(output.contains(expected), "{command}: {output}");
    }
    for command in [
        format!("docker run --rm --privileged {IMAGE_TOOLS} true"),
        format!("docker run --rm -v /:/host {IMAGE_TOOLS} true"),
        format!("docker run --rm --network host {IMAGE_TOOLS} true"),
        format!("docker run --rm --security-opt systempaths=unconfined {IMAGE_TOOLS} true"),
        format!("docker exec --privileged {remote_container} true"),
        "docker exec private true".to_owned(),
        "docker cp private:/etc/hostname /tmp/taken".to_owned(),
    ] {
        let refused = docker(&command)?;
        let expected = refused.stderr.contains("needs the role admin");
        ensure!(!refused.succeeded() && expected, "{command}: {refused:?}");
    }
    manager.docker(&["rm", "-f", "private"])?.ok()?;
    Ok(())
}

/// Runs an interactive shell on a real terminal in another host's container, with both CLIs.
fn terminals(manager: &Host, container: &str, task: &str) -> Result<()> {
    let socket = "unix:///run/swarmr/docker.sock";
    for words in [
        ["docker", "--host", socket, "exec", "-it", container, "sh"],
        ["swarmr", "--socket", socket, "service", "exec", "-it", task],
    ] {
        let mut words = words.to_vec();
        if words.last() == Some(&task) {
            words.push("sh");
        }
        let mut terminal = Terminal::run(manager, &words, (31, 97))?;
        let explain = |terminal: &Terminal| format!("{words:?} says {:?}", terminal.transcript());
        let size = |terminal: &mut Terminal, size: &str| {
            eventually("the terminal's size", WAIT_LIMIT, || {
                terminal.press("busybox stty size\n")?;
                terminal.wait_for(size, std::time::Duration::from_secs(1))
            })
        };
        size(&mut terminal, "31 97").with_context(|| explain(&terminal))?;
        // Docker's CLI misses changes until the response to its own first resize has arrived.
        eventually("the client follows the size", WAIT_LIMIT, || {
            terminal.resize((32, 98))?;
            terminal.resize((33, 99))?;
            terminal.press("busybox stty size\n")?;
            terminal.wait_for("33 99", std::time::Duration::from_secs(1))
        })
        .with_context(|| explain(&terminal))?;
        terminal.resize((40, 120))?;
        size(&mut terminal, "40 120").with_context(|| explain(&terminal))?;
        // Ctrl-C must reach the command, not the client. The command owns the terminal before it
        // prints.
        terminal.press("sh -c 'echo sl\"\"eeps; exec sleep 600'\n")?;
        terminal.wait_for("sleeps", WAIT_LIMIT)?;
        terminal.press("\u{3}")?;
        terminal.press("echo $((6 * 7)) left; exit 5\n")?;
        terminal.wait_for("42 left", WAIT_LIMIT)?;
        let code = terminal.code(WAIT_LIMIT)?;
        ensure!(code == Some(5), "{code:?}: {}", explain(&terminal));
    }
    Ok(())
}

/// Copies files into a container on another host and back.
fn files(manager: &Host, task: &str) -> Result<()> {
    let script = format!(
        "set -eo pipefail; cd $(mktemp -d); mkdir -p from/sub; head -c 3000000 /dev/urandom > from/sub/large; \
         ln -s sub/large from/link; chmod 700 from/sub; \
         swarmr service cp from {task}:/tmp; swarmr service cp {task}:/tmp/from back; diff -r from back; \
         test -L back/link; test $(stat -c %a back/sub) = 700; \
         swarmr service cp from/. {task}:/tmp/from; swarmr service cp {task}:/tmp/from/sub/large one; cmp one from/link; \
         swarmr service cp {task}:/tmp/from - | tar -t | grep -x from/sub/large; \
         tar -c from | swarmr service cp - {task}:/tmp"
    );
    manager.sh(&script)?.ok()?;

    let missing = format!("{task}:/tmp/nothing");
    let output = manager.swarmr(&["service", "cp", &missing, "/tmp/nothing"])?;
    ensure!(output.code == Some(EXIT_NOT_FOUND), "{output}");
    ensure!(
        output.stderr.contains("no such file or directory in ")
            && output.stderr.contains(": /tmp/nothing"),
        "{output}"
    );

    let file = format!("{task}:/tmp/from/sub/large");
    let output = manager.sh(&format!("swarmr service cp $(mktemp -d) {file}"))?;
    ensure!(output.code == Some(EXIT_USAGE), "{output}");
    ensure!(output.stderr.contains("it is a file"), "{output}");
    Ok(())
}

/// Forwards a port on which a container on another host listens only on loopback.
fn ports(manager: &Host, task: &str, on_worker: &str) -> Result<()> {
    let server = "printf 'user root; events {} http { access_log off; server { listen 127.0.0.1:81; return 200 $hostname; } }' \
                  > /tmp/alone; exec nginx -c /tmp/alone -g 'pid /tmp/pid; error_log /dev/null;'";
    manager
        .swarmr(&["service", "exec", task, "sh", "-c", server])?
        .ok()?;
    let words = ["swarmr", "service", "port-forward", task, "8181:81"];
    let forwarding = Terminal::run(manager, &words, (24, 80))?;
    forwarding.wait_for("127.0.0.1:8181 -> ", WAIT_LIMIT)?;
    for _ in 0..3 {
        let reply = manager.get(([127, 0, 0, 1], 8181), "/")?;
        ensure!(reply.text() == on_worker, "{reply:?}");
    }
    Ok(())
}

/// Attaches to, waits for, stops, kills and restarts a container on another host. The service
/// replaces it each time.
fn check_lifecycle(hosts: &Hosts, container: &str) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let socket = "unix:///run/swarmr/docker.sock";
    let docker = |words: &[&str]| manager.docker_on_swarmr(words)?.ok();
    let at_terminal = |words: &[&str]| {
        let words = [&["docker", "--host", socket], words].concat();
        Terminal::run(manager, &words, (24, 80))
    };
    let next = |previous: &str| {
        eventually("another container", WAIT_LIMIT, || {
            let now = only_container(worker)?;
            ensure!(now != previous, "still the previous container");
            Ok(now)
        })
    };
    let mut attached = at_terminal(&["attach", container])?;
    attached.wait_for("tick", WAIT_LIMIT)?;
    let mut waiting = at_terminal(&["wait", container])?;
    docker(&["stop", "--time", "1", container])?;
    waiting.wait_for("137", WAIT_LIMIT)?;
    ensure!(
        waiting.code(WAIT_LIMIT)? == Some(0),
        "{}",
        waiting.transcript()
    );
    let code = attached.code(WAIT_LIMIT)?;
    ensure!(code == Some(137), "{code:?}: {}", attached.transcript());

    let second = next(container)?;
    let mut waiting = at_terminal(&["wait", &second])?;
    docker(&["kill", "--signal", "KILL", &second])?;
    waiting.wait_for("137", WAIT_LIMIT)?;
    ensure!(
        waiting.code(WAIT_LIMIT)? == Some(0),
        "{}",
        waiting.transcript()
    );
    let third = next(&second)?;
    docker(&["restart", "--time", "1", &third])?;
    running(hosts, "clock", 2).map(drop)
}

/// Both CLIs report the events of a container on another host.
fn events(manager: &Host, container: &str) -> Result<()> {
    let past = ["events", "--since", "10m", "--until", "0s"];
    let died = ["--filter", "event=die", "--format", "{{.Actor.ID}}"];
    let output = manager.docker_on_swarmr(&[&past[..], &died].concat())?;
    let output = output.ok()?;
    ensure!(output.lines().any(|id| id == container), "{output}");
    let tasks = ["--filter", "type=task", "--filter", "service=clock"];
    let output = manager.swarmr(&[&past[..], &tasks].concat())?.ok()?;
    ensure!(output.contains("state.new=failed"), "{output}");
    Ok(())
}

/// The logs of both hosts are merged, and one host's remain available when the other is down.
fn logs(hosts: &Hosts, on_worker: &str) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let on_manager = format!("on-{}", manager.name());
    let read = |words: &[&str]| manager.docker_on_swarmr(&[&["service", "logs"], words].concat());
    let output = read(&["--timestamps", "--raw", "clock"])?.ok()?;
    let times: Vec<&str> = output
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    ensure!(
        times.is_sorted(),
        "not in the order of their times:\n{output}"
    );
    ensure!(
        output.contains(on_worker) && output.contains(&on_manager),
        "{output}"
    );

    let mut command = manager.command()?;
    let socket = "unix:///run/swarmr/docker.sock";
    let following = command
        .args([
            // Use `timeout`, because killing the command would leave the client running with the
            // pipes open.
            "timeout", "15", "docker", "--host", socket, "service", "logs", "--follow", "--raw",
            "--tail", "1", "clock",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    worker.power_off()?;
    let followed = eventually("the manager knows that a host is gone", WAIT_LIMIT, || {
        let status = manager
            .docker_on_swarmr(&["node", "ls", "--format", "{{.Status}}"])?
            .ok()?;
        ensure!(status.contains("Down"), "{status}");
        Ok(())
    });
    let output = following.wait_with_output()?;
    followed?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(errors.contains("swarmr: the log of clock"), "{errors}");

    let partial = read(&["--raw", "clock"])?;
    ensure!(partial.stdout.contains(&on_manager), "{partial:?}");
    let why = format!("node {} is down", worker.name());
    ensure!(partial.stderr.contains(&why), "{partial:?}");
    let left = manager.docker_on_swarmr(&["ps", "-q"])?.ok()?;
    ensure!(left.lines().count() == 1, "{left}");
    Ok(())
}

/// Returns the full ID of the service's only container on a host.
fn only_container(host: &Host) -> Result<String> {
    let containers = host.service_containers("clock")?;
    containers.into_iter().next().context("no container")
}

/// Runs a docker command with this stdin and returns its stdout.
fn with_input(host: &Host, words: &[&str], input: &str) -> Result<String> {
    let mut child = host
        .command()?
        .args(["docker", "--host", "unix:///run/swarmr/docker.sock"])
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut stdin = child.stdin.take().context("no way in")?;
    stdin.write_all(input.as_bytes())?;
    drop(stdin);
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{words:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
