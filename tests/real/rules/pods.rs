//! Tasks of several containers, and in-place restarts.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::assert_cases;

use super::Rule;
use super::journal::Journal;
use super::test_cluster::{Container, Managers, TestCluster};
use super::web::cluster_with_app_network;
use crate::real::tolerate_daemon_restarts;

pub(super) const RULES: &[Rule] = &[
    ("containers share a task's resources", sharing),
    ("containers start and stop in order", order),
    ("a container restarts in place", in_place),
    ("fencing stops every container", fencing),
];
const EXTENDED_RULES: &[Rule] = &[
    ("a job ends with its main container", job),
    ("a task without its sandbox is replaced", lost_sandbox),
    ("network_mode: service forms a task", compose),
    ("containers restart without a quorum", without_quorum),
    ("a full scratch volume evicts its task", eviction),
];

#[test]
fn extended_pod_rules() {
    assert_cases(
        || cluster_with_app_network(Managers::Three),
        EXTENDED_RULES.to_vec(),
    );
}

const ADDRESS: &str = "ip -4 -o addr show eth0 | tr -s ' ' | cut -d' ' -f4";

fn kill(cluster: &TestCluster, container: &Container) -> Result<()> {
    let killed = cluster.hosts[container.host].docker(&["kill", &container.id]);
    killed?.ok().map(drop)
}

/// Waits until another container has taken the place of `dead`.
fn successor(cluster: &TestCluster, service: &str, dead: &Container) -> Result<Container> {
    cluster.until(&format!("{} runs again", dead.member), || {
        let mut running = cluster.running(service)?.into_iter();
        let found = running.find(|it| it.member == dead.member && it.id != dead.id);
        found.context("it does not")
    })
}

fn task_ids(cluster: &TestCluster, service: &str) -> Result<String> {
    cluster.swarmr(&format!("service ps -q {service}"))
}

fn sharing(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "pod",
        "--network app --hostname box --env WHO=main --scratch work:/work --limit-memory 64m \
         --sidecar side=tools:latest --container-opt side:env=WHO=side --container-opt side:user=33 \
         --container-opt side:scratch=work:/data --container-opt side:limit-memory=32m \
         --container-opt side:scratch=fast:/fast,memory,size=1m web:1",
    )?;
    let main = cluster.member("pod", "main")?;
    let side = cluster.member("pod", "side")?;
    cluster.wait_for_output(&side, "wget -qO- 127.0.0.1 | cut -d' ' -f2", "host=box")?;
    for script in [ADDRESS, "busybox readlink /proc/self/ns/ipc", "hostname"] {
        cluster.wait_for_output(&side, script, cluster.exec(&main, script)?.trim())?;
    }
    cluster.wait_for_output(&side, "getent hosts pod | wc -l", "1")?;
    cluster.wait_for_output(
        &side,
        "echo $WHO $(id -u); ls /work 2>/dev/null; :",
        "side 33",
    )?;
    cluster.exec(&side, "echo written >/data/file")?;
    cluster.wait_for_output(&main, "echo $WHO $(cat /work/file)", "main written")?;
    let fill = "head -c 2000000 /dev/zero 2>/dev/null >/fast/big; wc -c </fast/big";
    cluster.wait_for_output(&side, fill, "1048576")?;
    for (container, limit) in [(&main, 64 << 20), (&side, 32 << 20)] {
        let memory = &cluster.inspect(container)?["HostConfig"]["Memory"];
        ensure!(
            *memory == limit,
            "{} has the limit {memory}",
            container.name
        );
    }

    cluster.until("exec reaches each container", || {
        let in_side = cluster.swarmr("service exec --container side pod env")?;
        let in_main = cluster.swarmr("service exec pod env")?;
        ensure!(in_side.contains("WHO=side") && in_main.contains("WHO=main"));
        Ok(())
    })?;
    cluster.swarmr("service cp --container side pod:/data/file /run/copied")?;
    let copied = cluster.hosts[0].sh("cat /run/copied")?.ok()?;
    ensure!(copied.trim() == "written", "cp gave {copied:?}");
    cluster.until("each container is measured", || {
        let metrics = cluster.hosts[main.host].swarmr_api()?;
        let metrics = metrics.send("GET", "/metrics", "", b"")?.text();
        for name in ["main", "side"] {
            let label = format!("container=\"{name}\"");
            let mut lines = metrics.lines().filter(|line| line.contains("memory"));
            ensure!(lines.any(|line| line.contains(&label)), "{name} is not");
        }
        Ok(())
    })?;
    Ok("one address, IPC namespace and scratch volume; own user, variables and limits".to_owned())
}

fn order(cluster: &TestCluster) -> Result<String> {
    let journal = Journal::new()?;
    journal.script("init", "sleep 1; note init")?;
    journal.script("hook", "sleep 1; note $*")?;
    journal.script(
        "serve",
        "name=$1; trap 'sleep 0.3; note $name stops; exit' TERM; note $name starts; idle",
    )?;
    let mount = journal.mount();
    let mut flags = format!("--network app --mount {mount} --stop-grace-period 20s");
    for (name, command) in [
        ("first", "/shared/serve,first"),
        ("setup", "/shared/init"),
        ("second", "/shared/serve,second"),
    ] {
        flags += &format!(" --sidecar {name}=tools:latest,{command}");
        flags += &format!(" --container-opt {name}:mount={mount}");
    }
    cluster.swarmr(&format!(
        "service create -d --name pod {flags} --container-opt setup:role=init \
         --container-opt 'first:post-start=cmd=/shared/hook first postStart' \
         --container-opt 'second:startup-probe=period=1s,failures=30,cmd=grep -q second /shared/journal' \
         --pre-stop 'cmd=/shared/hook main preStop' tools:latest /shared/serve main"
    ))?;
    let started = [
        "first starts",
        "first postStart",
        "init",
        "second starts",
        "main starts",
    ];
    journal.expect_lines(cluster, &started)?;
    cluster.swarmr("service rm pod")?;
    let stopped = ["main preStop", "main stops", "second stops", "first stops"];
    journal.expect_lines(cluster, &stopped)?;
    Ok(format!("{started:?}, then {stopped:?}"))
}

fn in_place(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "pod",
        "--network app --restart-in-place --restart-delay 200ms --scratch work:/work \
         --sidecar side=tools:latest,sh,-c,'echo beside; exec idle' \
         tools:latest sh -c 'echo run >>/work/runs; echo attempt $(wc -l </work/runs); exec idle'",
    )?;
    let mut main = cluster.member("pod", "main")?;
    let side = cluster.member("pod", "side")?;
    cluster.wait_for_output(&main, "wc -l </work/runs", "1")?;
    let address = cluster.exec(&main, ADDRESS)?;
    let task = task_ids(cluster, "pod")?;
    for runs in ["2", "3"] {
        kill(cluster, &main)?;
        main = successor(cluster, "pod", &main)?;
        cluster.wait_for_output(&main, "wc -l </work/runs", runs)?;
    }
    cluster.wait_for_output(&main, ADDRESS, address.trim())?;
    cluster.wait_for_output(&main, "getent hosts pod | wc -l", "1")?;
    ensure!(task_ids(cluster, "pod")? == task, "the task was replaced");
    ensure!(
        cluster.member("pod", "side")?.id == side.id,
        "side restarted"
    );
    for (flags, expected) in [
        ("", "attempt 3"),
        ("--previous", "attempt 2"),
        ("--container side", "beside"),
    ] {
        cluster.until(&format!("logs {flags} shows {expected}"), || {
            let logs = cluster.swarmr(&format!("service logs --raw {flags} pod"))?;
            ensure!(logs.trim() == expected, "it shows {logs:?}");
            Ok(())
        })?;
    }
    cluster.until("only the last dead container is kept", || {
        let mut dead = cluster.containers("pod")?;
        dead.retain(|it| !it.runs());
        ensure!(dead.len() == 1, "{dead:?}");
        Ok(())
    })?;
    Ok(format!(
        "two restarts kept {} and the scratch volume",
        address.trim()
    ))
}

fn job(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr(
        "service create --name batch --mode replicated-job --sidecar server=web:1 \
         --container-opt server:startup-probe=tcp=80,period=1s,failures=30 \
         tools:latest wget -qO- 127.0.0.1",
    )?;
    cluster.wait_for_spread("batch", [0; 3])?;
    let logs = cluster.swarmr("service logs --raw batch")?;
    ensure!(logs.starts_with("version=1"), "the job printed {logs:?}");
    let tasks = cluster.tasks("batch")?;
    ensure!(
        tasks.lines().count() == 1 && tasks.contains("Complete"),
        "{tasks}"
    );
    Ok("it used its sidecar, which was then stopped".to_owned())
}

fn lost_sandbox(cluster: &TestCluster) -> Result<String> {
    let flags = "--network app --restart-in-place --restart-delay 200ms tools:latest";
    cluster.create("pod", flags)?;
    let main = cluster.member("pod", "main")?;
    let task = task_ids(cluster, "pod")?;
    let mut running = cluster.running("pod")?.into_iter();
    let sandbox = running.find(|it| it.id != main.id).context("no sandbox")?;
    kill(cluster, &sandbox)?;
    let replacement = successor(cluster, "pod", &main)?;
    cluster.wait_for_output(&replacement, "getent hosts pod | wc -l", "1")?;
    ensure!(task_ids(cluster, "pod")? != task, "it is the same task");
    ensure!(!cluster.ids("pod")?.contains(&main.id), "the old one runs");
    Ok("a new task has a working network".to_owned())
}

fn compose(cluster: &TestCluster) -> Result<String> {
    let file = cluster.hosts[0].folder().join("pod.yml");
    fs::write(
        &file,
        "services:\n  web:\n    image: web:1\n    ports: ['8090:80']\n    \
         command: sh -c 'sleep 2; exec nginx -c /etc/nginx/nginx.conf'\n    \
         healthcheck: {test: 'wget -qO- 127.0.0.1', interval: 500ms, retries: 100}\n  \
         helper:\n    image: tools:latest\n    network_mode: service:web\n    \
         depends_on: {web: {condition: service_healthy}}\n    \
         command: sh -c 'wget -qO /tmp/first 127.0.0.1; exec idle'\n    \
         post_start:\n      - command: sh -c 'echo hooked >/tmp/hook'\n",
    )?;
    cluster.swarmr(&format!("stack deploy -c {} shop", file.display()))?;
    let helper = cluster.member("shop_web", "helper")?;
    cluster.wait_for_output(&helper, "cut -d' ' -f1 /tmp/first", "version=1")?;
    cluster.wait_for_output(&helper, "cat /tmp/hook", "hooked")?;
    cluster.until("the published port answers", || {
        let target = (cluster.hosts[2].address(), 8090);
        cluster
            .hosts
            .client()
            .get(target, "/", Duration::from_secs(2))
    })?;
    let before = cluster.ids("shop_web")?;
    cluster.swarmr(&format!("stack deploy -c {} shop", file.display()))?;
    ensure!(
        cluster.ids("shop_web")? == before,
        "deploying again restarted it"
    );
    Ok("the helper waited for the server, and reached it on loopback".to_owned())
}

fn fencing(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("node pause h1")?;
    let flags = "--network app --strict-single --sidecar side=tools:latest tools:latest";
    cluster.create("strict", flags)?;
    let host = cluster.member("strict", "main")?.host;
    cluster.member("strict", "side")?;
    let cut_off = &cluster.hosts[host];
    cut_off.link_down()?;
    // Without the daemon, only the data plane process is left to stop the containers.
    cut_off.kill_daemon()?;
    let replaced = cluster.until("the task runs on another host", || {
        let running = cluster.running("strict")?;
        ensure!(
            running
                .iter()
                .any(|it| it.host != host && it.member == "side")
        );
        cluster.running("strict")
    });
    cut_off.link_up()?;
    cut_off.start_daemon(&[])?;
    cluster.until("all nodes are back", || {
        cluster.hosts[0].swarmr_api()?.ensure_stable(3, 3)
    })?;
    let mut left = replaced?;
    left.retain(|it| it.host == host && ["main", "side"].contains(&it.member.as_str()));
    ensure!(
        left.is_empty(),
        "these ran beside their replacements: {left:?}"
    );
    Ok("both had stopped before the replacement started".to_owned())
}

fn without_quorum(cluster: &TestCluster) -> Result<String> {
    tolerate_daemon_restarts(&cluster.hosts[0])?;
    cluster.hosts[0]
        .sh("printf hush | swarmr secret create token -")?
        .ok()?;
    cluster.create(
        "pod",
        "--network app --constraint node.hostname==h1 --restart-in-place --restart-delay 200ms \
         --secret token --env-secret TOKEN=token --sidecar side=tools:latest tools:latest",
    )?;
    let main = cluster.member("pod", "main")?;
    let side = cluster.member("pod", "side")?;
    cluster.wait_for_task_reason("pod", "Running Running")?;
    let task = task_ids(cluster, "pod")?;
    let secrets = "echo $TOKEN $(cat /run/secrets/token)";

    let others = [&cluster.hosts[1], &cluster.hosts[2]];
    others.iter().try_for_each(|host| host.kill_daemon())?;
    let check_without_quorum = || -> Result<()> {
        kill(cluster, &main)?;
        let main = successor(cluster, "pod", &main)?;
        cluster.wait_for_output(&main, secrets, "hush hush")?;
        // An agent that starts without a leader adopts the task from the engine.
        cluster.hosts[0].kill_daemon()?;
        cluster.hosts[0].start_daemon(&[])?;
        kill(cluster, &side)?;
        successor(cluster, "pod", &side)?;
        ensure!(
            cluster.member("pod", "main")?.id == main.id,
            "main restarted"
        );
        Ok(())
    };
    let result = check_without_quorum();
    others.iter().try_for_each(|host| host.start_daemon(&[]))?;
    cluster.until("all nodes are back", || {
        cluster.hosts[0].swarmr_api()?.ensure_stable(3, 3)
    })?;
    result?;
    ensure!(task_ids(cluster, "pod")? == task, "the task was replaced");
    Ok("with its secrets, and also after a restart of the agent".to_owned())
}

fn eviction(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "writer",
        "--restart-condition none --scratch data:/data,size=1m web:1",
    )?;
    let container = cluster.wait_for_only_container("writer")?;
    cluster.exec(&container, "head -c 8000000 /dev/zero >/data/file")?;
    let reason = cluster.wait_for_task_reason("writer", "its limit is 1.0 MiB")?;
    cluster.wait_for_spread("writer", [0, 0, 0])?;
    Ok(reason)
}
