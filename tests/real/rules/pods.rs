//! Tasks of several containers, and in-place restarts.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::journal::Journal;
use super::stage::{Container, Managers, Stage};
use super::web::stage_with_app_network;
use super::{Rule, show};
use crate::real::bear_restarts;

const RULES: &[Rule] = &[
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
];

#[test]
fn tasks_run_several_containers() {
    show(stage_with_app_network(Managers::Three).unwrap(), RULES);
}

#[test]
fn extended_pod_rules() {
    show(
        stage_with_app_network(Managers::Three).unwrap(),
        EXTENDED_RULES,
    );
}

const ADDRESS: &str = "ip -4 -o addr show eth0 | tr -s ' ' | cut -d' ' -f4";

fn kill(stage: &Stage, container: &Container) -> Result<()> {
    let killed = stage.hosts[container.host].docker(&["kill", &container.id]);
    killed?.ok().map(drop)
}

/// Waits until another container has taken the place of `dead`.
fn successor(stage: &Stage, service: &str, dead: &Container) -> Result<Container> {
    stage.until(&format!("{} runs again", dead.member), || {
        let mut running = stage.running(service)?.into_iter();
        let found = running.find(|it| it.member == dead.member && it.id != dead.id);
        found.context("it does not")
    })
}

fn task_ids(stage: &Stage, service: &str) -> Result<String> {
    stage.swarmr(&format!("service ps -q {service}"))
}

fn sharing(stage: &Stage) -> Result<String> {
    stage.create(
        "pod",
        "--network app --hostname box --env WHO=main --scratch work:/work --limit-memory 64m \
         --sidecar side=tools:latest --container-opt side:env=WHO=side --container-opt side:user=33 \
         --container-opt side:scratch=work:/data --container-opt side:limit-memory=32m \
         --container-opt side:scratch=fast:/fast,memory,size=1m web:1",
    )?;
    let main = stage.member("pod", "main")?;
    let side = stage.member("pod", "side")?;
    stage.prints(&side, "wget -qO- 127.0.0.1 | cut -d' ' -f2", "host=box")?;
    for script in [ADDRESS, "busybox readlink /proc/self/ns/ipc", "hostname"] {
        stage.prints(&side, script, stage.exec(&main, script)?.trim())?;
    }
    stage.prints(&side, "getent hosts pod | wc -l", "1")?;
    stage.prints(
        &side,
        "echo $WHO $(id -u); ls /work 2>/dev/null; :",
        "side 33",
    )?;
    stage.exec(&side, "echo written >/data/file")?;
    stage.prints(&main, "echo $WHO $(cat /work/file)", "main written")?;
    let fill = "head -c 2000000 /dev/zero 2>/dev/null >/fast/big; wc -c </fast/big";
    stage.prints(&side, fill, "1048576")?;
    for (container, limit) in [(&main, 64 << 20), (&side, 32 << 20)] {
        let memory = &stage.inspect(container)?["HostConfig"]["Memory"];
        ensure!(
            *memory == limit,
            "{} has the limit {memory}",
            container.name
        );
    }

    stage.until("exec reaches each container", || {
        let in_side = stage.swarmr("service exec --container side pod env")?;
        let in_main = stage.swarmr("service exec pod env")?;
        ensure!(in_side.contains("WHO=side") && in_main.contains("WHO=main"));
        Ok(())
    })?;
    stage.swarmr("service cp --container side pod:/data/file /run/copied")?;
    let copied = stage.hosts[0].sh("cat /run/copied")?.ok()?;
    ensure!(copied.trim() == "written", "cp gave {copied:?}");
    stage.until("each container is measured", || {
        let metrics = stage.hosts[main.host].swarmr_api()?;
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

fn order(stage: &Stage) -> Result<String> {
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
    stage.swarmr(&format!(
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
    journal.shows(stage, &started)?;
    stage.swarmr("service rm pod")?;
    let stopped = ["main preStop", "main stops", "second stops", "first stops"];
    journal.shows(stage, &stopped)?;
    Ok(format!("{started:?}, then {stopped:?}"))
}

fn in_place(stage: &Stage) -> Result<String> {
    stage.create(
        "pod",
        "--network app --restart-in-place --restart-delay 200ms --scratch work:/work \
         --sidecar side=tools:latest,sh,-c,'echo beside; exec idle' \
         tools:latest sh -c 'echo run >>/work/runs; echo attempt $(wc -l </work/runs); exec idle'",
    )?;
    let mut main = stage.member("pod", "main")?;
    let side = stage.member("pod", "side")?;
    stage.prints(&main, "wc -l </work/runs", "1")?;
    let address = stage.exec(&main, ADDRESS)?;
    let task = task_ids(stage, "pod")?;
    for runs in ["2", "3"] {
        kill(stage, &main)?;
        main = successor(stage, "pod", &main)?;
        stage.prints(&main, "wc -l </work/runs", runs)?;
    }
    stage.prints(&main, ADDRESS, address.trim())?;
    stage.prints(&main, "getent hosts pod | wc -l", "1")?;
    ensure!(task_ids(stage, "pod")? == task, "the task was replaced");
    ensure!(stage.member("pod", "side")?.id == side.id, "side restarted");
    for (flags, expected) in [
        ("", "attempt 3"),
        ("--previous", "attempt 2"),
        ("--container side", "beside"),
    ] {
        stage.until(&format!("logs {flags} shows {expected}"), || {
            let logs = stage.swarmr(&format!("service logs --raw {flags} pod"))?;
            ensure!(logs.trim() == expected, "it shows {logs:?}");
            Ok(())
        })?;
    }
    stage.until("only the last dead container is kept", || {
        let mut dead = stage.containers("pod")?;
        dead.retain(|it| !it.runs());
        ensure!(dead.len() == 1, "{dead:?}");
        Ok(())
    })?;
    Ok(format!(
        "two restarts kept {} and the scratch volume",
        address.trim()
    ))
}

fn job(stage: &Stage) -> Result<String> {
    stage.swarmr(
        "service create --name batch --mode replicated-job --sidecar server=web:1 \
         --container-opt server:startup-probe=tcp=80,period=1s,failures=30 \
         tools:latest wget -qO- 127.0.0.1",
    )?;
    stage.spread("batch", [0; 3])?;
    let logs = stage.swarmr("service logs --raw batch")?;
    ensure!(logs.starts_with("version=1"), "the job printed {logs:?}");
    let tasks = stage.tasks("batch")?;
    ensure!(
        tasks.lines().count() == 1 && tasks.contains("Complete"),
        "{tasks}"
    );
    Ok("it used its sidecar, which was then stopped".to_owned())
}

fn lost_sandbox(stage: &Stage) -> Result<String> {
    let flags = "--network app --restart-in-place --restart-delay 200ms tools:latest";
    stage.create("pod", flags)?;
    let main = stage.member("pod", "main")?;
    let task = task_ids(stage, "pod")?;
    let mut running = stage.running("pod")?.into_iter();
    let sandbox = running.find(|it| it.id != main.id).context("no sandbox")?;
    kill(stage, &sandbox)?;
    let replacement = successor(stage, "pod", &main)?;
    stage.prints(&replacement, "getent hosts pod | wc -l", "1")?;
    ensure!(task_ids(stage, "pod")? != task, "it is the same task");
    ensure!(!stage.ids("pod")?.contains(&main.id), "the old one runs");
    Ok("a new task has a working network".to_owned())
}

fn compose(stage: &Stage) -> Result<String> {
    let file = stage.hosts[0].folder().join("pod.yml");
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
    stage.swarmr(&format!("stack deploy -c {} shop", file.display()))?;
    let helper = stage.member("shop_web", "helper")?;
    stage.prints(&helper, "cut -d' ' -f1 /tmp/first", "version=1")?;
    stage.prints(&helper, "cat /tmp/hook", "hooked")?;
    stage.until("the published port answers", || {
        let target = (stage.hosts[2].address(), 8090);
        stage
            .hosts
            .client()
            .get(target, "/", Duration::from_secs(2))
    })?;
    let before = stage.ids("shop_web")?;
    stage.swarmr(&format!("stack deploy -c {} shop", file.display()))?;
    ensure!(
        stage.ids("shop_web")? == before,
        "deploying again restarted it"
    );
    Ok("the helper waited for the server, and reached it on loopback".to_owned())
}

fn fencing(stage: &Stage) -> Result<String> {
    stage.swarmr("node pause h1")?;
    let flags = "--network app --strict-single --sidecar side=tools:latest tools:latest";
    stage.create("strict", flags)?;
    let host = stage.member("strict", "main")?.host;
    stage.member("strict", "side")?;
    let cut_off = &stage.hosts[host];
    cut_off.link_down()?;
    // Without the daemon, only the data plane process is left to stop the containers.
    cut_off.kill_daemon()?;
    let replaced = stage.until("the task runs on another host", || {
        let running = stage.running("strict")?;
        ensure!(
            running
                .iter()
                .any(|it| it.host != host && it.member == "side")
        );
        stage.running("strict")
    });
    cut_off.link_up()?;
    cut_off.start_daemon(&[])?;
    stage.until("all nodes are back", || {
        stage.hosts[0].swarmr_api()?.at_rest(3, 3)
    })?;
    let mut left = replaced?;
    left.retain(|it| it.host == host && ["main", "side"].contains(&it.member.as_str()));
    ensure!(
        left.is_empty(),
        "these ran beside their replacements: {left:?}"
    );
    Ok("both had stopped before the replacement started".to_owned())
}

fn without_quorum(stage: &Stage) -> Result<String> {
    bear_restarts(&stage.hosts[0])?;
    stage.hosts[0]
        .sh("printf hush | swarmr secret create token -")?
        .ok()?;
    stage.create(
        "pod",
        "--network app --constraint node.hostname==h1 --restart-in-place --restart-delay 200ms \
         --secret token --env-secret TOKEN=token --sidecar side=tools:latest tools:latest",
    )?;
    let main = stage.member("pod", "main")?;
    let side = stage.member("pod", "side")?;
    stage.says("pod", "Running Running")?;
    let task = task_ids(stage, "pod")?;
    let secrets = "echo $TOKEN $(cat /run/secrets/token)";

    let others = [&stage.hosts[1], &stage.hosts[2]];
    others.iter().try_for_each(|host| host.kill_daemon())?;
    let alone = || -> Result<()> {
        kill(stage, &main)?;
        let main = successor(stage, "pod", &main)?;
        stage.prints(&main, secrets, "hush hush")?;
        // An agent that starts without a leader adopts the task from the engine.
        stage.hosts[0].kill_daemon()?;
        stage.hosts[0].start_daemon(&[])?;
        kill(stage, &side)?;
        successor(stage, "pod", &side)?;
        ensure!(stage.member("pod", "main")?.id == main.id, "main restarted");
        Ok(())
    };
    let result = alone();
    others.iter().try_for_each(|host| host.start_daemon(&[]))?;
    stage.until("all nodes are back", || {
        stage.hosts[0].swarmr_api()?.at_rest(3, 3)
    })?;
    result?;
    ensure!(task_ids(stage, "pod")? == task, "the task was replaced");
    Ok("with its secrets, and also after a restart of the agent".to_owned())
}
