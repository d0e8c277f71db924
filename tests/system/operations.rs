//! A stack's restore, with a fault in each of its phases.
//!
//! The fake engine holds one call back, which keeps the operation in the phase until the fault is in effect.
//! Three hosts are managers, and two others have one volume each, so a fault hits exactly one role.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::operation::{Operation, OperationPhase as Phase};
use testhosts::http::Api;
use testhosts::{Output, eventually, eventually_by_command, tool};

use super::cluster::{Cluster, Fault, STATE_DIR};
use super::engine::Engine;
use super::model::Violation;
use crate::cluster::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, image, list, running, tasks, text};

const MANAGERS: usize = 3;
const DB: usize = 3;
const WEB: usize = 4;
/// In the order in which a restore replaces them.
const VOLUMES: [(usize, &str); 2] = [(DB, "shop_rows"), (WEB, "shop_uploads")];
/// More than a full disk has left.
const FILE_BYTES: usize = 256 << 10;

/// A rollback never waits for a release, and only that wait lets the test hold a restore before its copies.
const HISTORIES: [(Request, Phase); 8] = [
    (Request::Restore, Phase::Waiting),
    (Request::Restore, Phase::Preparing),
    (Request::Restore, Phase::Stopping),
    (Request::Restore, Phase::Working),
    (Request::Restore, Phase::Starting),
    (Request::Rollback, Phase::Stopping),
    (Request::Rollback, Phase::Working),
    (Request::Rollback, Phase::Starting),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    /// Keeps the release, and runs its migration again.
    Restore,
    /// Returns to the release before, and runs no job.
    Rollback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blow {
    KillClient,
    KillLeader,
    KillNode(usize),
    FillDisk(usize),
}

#[test]
fn a_new_leader_finishes_a_rollback_that_has_replaced_one_of_two_volumes() -> Result<()> {
    check(Blow::KillLeader, &[(Request::Rollback, Phase::Working)])
}

#[test]
fn extended_a_restore_outlives_its_client_in_each_phase() -> Result<()> {
    check(Blow::KillClient, &HISTORIES)
}

#[test]
fn extended_a_restore_outlives_its_leader_in_each_phase() -> Result<()> {
    check(Blow::KillLeader, &HISTORIES)
}

#[test]
fn extended_volumes_agree_when_the_node_of_the_first_dies_in_each_phase() -> Result<()> {
    check(Blow::KillNode(DB), &HISTORIES)
}

#[test]
fn extended_volumes_agree_when_the_node_of_the_last_dies_in_each_phase() -> Result<()> {
    check(Blow::KillNode(WEB), &HISTORIES)
}

#[test]
fn extended_volumes_agree_when_a_disk_fills_in_each_phase() -> Result<()> {
    check(Blow::FillDisk(WEB), &HISTORIES)
}

fn check(blow: Blow, histories: &[(Request, Phase)]) -> Result<()> {
    let mut shop = Shop::start()?;
    let mut failures = Vec::new();
    for &(request, phase) in histories {
        let name = format!("{blow:?} while a {request:?} is {phase:?}");
        let result = shop.run_history(request, phase, blow);
        let operation = result.with_context(|| format!("{name}\n{}", shop.describe()))?;
        println!("{name}: {} {}", operation.status(), operation.error);
        if !operation.error.is_empty() {
            failures.push(name);
        }
    }
    // A fault of a volume must also have led through the path of a failure.
    let is_harmless = matches!(blow, Blow::KillClient | Blow::KillLeader);
    ensure!(failures.is_empty() == is_harmless, "failed: {failures:?}");
    Ok(())
}

struct Shop {
    cluster: Cluster,
    /// The number of the last deployment that had a migration.
    deployed: u32,
    /// The number of the deployment whose `web` runs.
    serving: u32,
    /// A manager that does not lead when a history begins. All clients use it.
    follower: usize,
}

impl Shop {
    fn start() -> Result<Self> {
        let swarmr = Path::new(env!("CARGO_BIN_EXE_swarmr"));
        let mut shop = Self {
            cluster: Cluster::with_hosts(WEB + 1, swarmr, Engine::Fake, &tool("kubectl")?)?,
            deployed: 1,
            serving: 1,
            follower: 0,
        };
        for host in 1..MANAGERS {
            shop.swarmr(&format!("node promote {}", shop.cluster.hosts[host].name()))?;
        }
        shop.settle()?;
        shop.edit("worker:1")?;
        shop.deploy("")?;
        shop.swarmr("service stop shop_idle")?;
        Ok(shop)
    }

    /// Returns the operation once it has ended.
    fn run_history(&mut self, request: Request, phase: Phase, blow: Blow) -> Result<Operation> {
        self.settle()?;
        let earlier_release = self.serving;
        let (saved, later) = self.release()?;
        let (migrations, seeds) = (self.runs("shop_migrate")?, self.runs("shop_seed")?);

        let operation = self.restore(request, phase, blow, &saved)?;

        let is_replaced = operation.volumes.iter().any(|it| it.replaced);
        let has_succeeded = operation.error.is_empty();
        ensure!(is_replaced || !has_succeeded, Violation::FalseSuccess);
        self.check_content(if is_replaced { &saved } else { &later })?;
        self.settle()?;
        let web = eventually("what ran before runs", WAIT_LIMIT, || self.check_runs())?;
        let is_rolled_back = is_replaced && request == Request::Rollback;
        if is_rolled_back {
            self.serving = earlier_release;
        }
        ensure!(web == format!("web:{}", self.serving), "{web} runs");
        let idle = running(&self.api()?, "shop_idle")?;
        ensure!(idle.is_empty(), "a service that was stopped runs");
        let repeated = self.runs("shop_migrate")?.difference(&migrations).count();
        let expected = usize::from(is_replaced && request == Request::Restore);
        ensure!(repeated == expected, "the migration ran {repeated} times");
        ensure!(self.runs("shop_seed")?.is_subset(&seeds), "the seeder ran");
        Ok(operation)
    }

    /// Deploys a migration, and returns the content that its snapshot has and the one written after it.
    fn release(&mut self) -> Result<(String, String)> {
        self.deployed += 1;
        self.serving = self.deployed;
        let [saved, later] = ["before", "after"].map(|it| format!("{it} {}", self.deployed));
        self.edit("worker:1")?;
        eventually_by_command("the release takes a snapshot", WAIT_LIMIT, || {
            self.write(&saved)?;
            let plan = self.deploy("--dry-run")?;
            let takes = "snapshot of these volumes: shop_rows, shop_uploads";
            ensure!(plan.contains(takes), "{plan}");
            Ok(())
        })?;
        self.deploy("")?;
        self.write(&later)?;
        Ok((saved, later))
    }

    /// Runs the command beside the fault, and checks its exit code.
    fn restore(
        &self,
        request: Request,
        phase: Phase,
        blow: Blow,
        saved: &str,
    ) -> Result<Operation> {
        match phase {
            Phase::Waiting | Phase::Preparing => {
                self.hold(DB, "start worker")?;
                self.edit("worker:2")?;
                self.deploy("--detach")?;
            }
            Phase::Stopping => self.hold(DB, "stop db")?,
            Phase::Working => self.hold(WEB, "create-volume shop_uploads")?,
            Phase::Starting | Phase::Ended => self.hold(WEB, "start web")?,
        }
        let script = match request {
            Request::Restore => "swarmr stack restore --code current --yes shop",
            Request::Rollback => "swarmr stack rollback --data --yes shop",
        };
        let script = format!("echo $$ >client.pid; exec {script}");
        let id = self.operations()?.first().map_or(0, |it| it.id) + 1;
        let client = || -> Result<Output> {
            let output = self
                .cluster
                .run_on(self.follower, &script, 3 * WAIT_LIMIT)?;
            if output.succeeded() {
                let serves = self.check_runs_on_engines();
                serves
                    .and_then(|()| self.check_content(saved))
                    .context(Violation::FalseSuccess)?;
            }
            Ok(output)
        };
        let (operation, output) = thread::scope(|scope| {
            let client = scope.spawn(client);
            let operation = self.strike(id, phase, blow);
            // After an error, the client would otherwise wait until its deadline.
            let released = self.release_calls();
            let output = client.join().unwrap();
            (released.and(operation), output)
        });
        let output = output?;
        let operation = operation.with_context(|| output.to_string())?;
        let must_succeed = operation.error.is_empty() && blow != Blow::KillClient;
        ensure!(
            output.succeeded() == must_succeed,
            "{output}\n{operation:?}"
        );
        Ok(operation)
    }

    /// Deals the blow in the phase, repairs what it has broken, and waits until the operation has ended.
    fn strike(&self, id: u64, phase: Phase, blow: Blow) -> Result<Operation> {
        if phase == Phase::Preparing {
            // The request makes the same call, so it can only be held from now on.
            self.wait_for(id, |it| it.phase == Phase::Waiting)?;
            self.hold(WEB, "list-users shop_uploads")?;
            self.hold(DB, "")?;
        }
        self.wait_for(id, |it| {
            it.phase == phase && it.volumes[0].replaced == (phase >= Phase::Working)
        })?;
        let broken = self.inject(blow)?;
        self.release_calls()?;
        if let Some((fault, host)) = broken {
            if fault == Fault::FullVolumeDisk {
                self.wait_for(id, |it| it.phase > phase.max(Phase::Working))?;
            }
            self.cluster.repair(fault, host)?;
        }
        self.wait_for(id, Operation::has_ended)
    }

    /// Returns what must be repaired, once the cluster has noticed it.
    fn inject(&self, blow: Blow) -> Result<Option<(Fault, usize)>> {
        let (fault, host) = match blow {
            Blow::KillClient => {
                let kill = "kill -KILL $(<client.pid)";
                self.cluster.run_on(self.follower, kill, WAIT_LIMIT)?.ok()?;
                return Ok(None);
            }
            Blow::KillLeader => (Fault::DaemonKilled, self.leader()?),
            Blow::KillNode(host) => (Fault::DaemonKilled, host),
            Blow::FillDisk(host) => (Fault::FullVolumeDisk, host),
        };
        self.cluster.inject(fault, host)?;
        eventually("the cluster notices the fault", WAIT_LIMIT, || {
            let is_noticed = match blow {
                Blow::KillLeader => self.leader()? != host,
                Blow::KillNode(_) => text(&self.node(host)?, "/Status/State") == "down",
                Blow::KillClient | Blow::FillDisk(_) => true,
            };
            ensure!(is_noticed, "it has not");
            Ok(())
        })?;
        Ok(Some((fault, host)))
    }

    /// Polls an operation. Meanwhile no server may run on volumes of different times.
    fn wait_for(&self, id: u64, accepts: impl Fn(&Operation) -> bool) -> Result<Operation> {
        eventually("the operation gets there", 2 * WAIT_LIMIT, || {
            let servers = self.servers()?;
            let contents = self.contents()?;
            let has_seen_both = self.servers()?.iter().any(|it| servers.contains(it));
            if has_seen_both && contents[0] != contents[1] {
                let problem = format!("a server runs on {contents:?}");
                return Ok(Err(Violation::PartialData).context(problem));
            }
            let operation = self.operations()?.into_iter().find(|it| it.id == id);
            let operation = operation.context("it has not been requested")?;
            ensure!(accepts(&operation), "{operation:?}");
            Ok(Ok(operation))
        })?
    }

    /// Waits until all nodes are back, and chooses the follower.
    fn settle(&mut self) -> Result<()> {
        self.cluster.wait_for_nodes()?;
        let leader = eventually("all managers are reachable", WAIT_LIMIT, || {
            for host in 0..MANAGERS {
                let node = self.node(host)?;
                let reachability = text(&node, "/ManagerStatus/Reachability");
                ensure!(reachability == "reachable", "{node}");
            }
            self.leader()
        })?;
        self.follower = (leader + 1) % MANAGERS;
        Ok(())
    }

    fn edit(&self, worker: &str) -> Result<()> {
        let on = |host: usize| {
            let constraint = format!("node.hostname=={}", self.cluster.hosts[host].name());
            json!({"update_config": {"monitor": "100ms"}, "placement": {"constraints": [constraint]}})
        };
        let job = |image: &str| json!({"image": image, "restart": "no", "depends_on": ["db"], "deploy": on(DB)});
        let version = self.deployed;
        let file = json!({"volumes": {"rows": {}, "uploads": {}}, "services": {
            "db": {"image": "db:1", "volumes": ["rows:/data"], "deploy": on(DB)},
            "migrate": job(&format!("once:{version}")),
            "seed": job("once:0"),
            "web": {
                "image": format!("web:{version}"), "volumes": ["uploads:/data"], "deploy": on(WEB),
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            },
            "worker": {"image": worker, "deploy": on(DB)},
            "idle": {"image": "idle:1", "deploy": on(DB)},
        }});
        let path = self.cluster.files.join("shop.yaml");
        Ok(fs::write(path, file.to_string())?)
    }

    fn deploy(&self, flags: &str) -> Result<String> {
        self.swarmr(&format!(
            "stack deploy {flags} --resolve-image never -c shop.yaml shop"
        ))
    }

    /// Returns all that a command which succeeds has printed.
    fn swarmr(&self, words: &str) -> Result<String> {
        let script = format!("swarmr {words} 2>&1");
        self.cluster.run(&script, WAIT_LIMIT)?.ok()
    }

    /// Makes a host's engine hold one call back, instead of any other.
    fn hold(&self, host: usize, call: &str) -> Result<()> {
        let path = self.cluster.hosts[host].path(&format!("{STATE_DIR}/fake-engine.held"))?;
        Ok(fs::write(path, call)?)
    }

    fn release_calls(&self) -> Result<()> {
        self.hold(DB, "")?;
        self.hold(WEB, "")
    }

    fn file(&self, (host, volume): (usize, &str)) -> Result<PathBuf> {
        let host = &self.cluster.hosts[host];
        let volumes = Engine::Fake.volumes_directory(host);
        host.path(&format!("{volumes}/{volume}/_data/file"))
    }

    fn write(&self, content: &str) -> Result<()> {
        let padded = content.to_owned() + &" ".repeat(FILE_BYTES);
        for volume in VOLUMES {
            fs::write(self.file(volume)?, &padded)?;
        }
        Ok(())
    }

    /// Marks a file that has been cut short.
    fn contents(&self) -> Result<Vec<String>> {
        let mut contents = Vec::new();
        for volume in VOLUMES {
            let padded = fs::read_to_string(self.file(volume)?)?;
            let content = padded.trim_end();
            let is_whole = padded.len() == content.len() + FILE_BYTES;
            let mark = if is_whole { "" } else { ", cut short" };
            contents.push(format!("{content}{mark}"));
        }
        Ok(contents)
    }

    fn check_content(&self, expected: &str) -> Result<()> {
        let contents = self.contents()?;
        ensure!(
            contents == [expected; 2],
            "the volumes have {contents:?} instead of {expected}"
        );
        Ok(())
    }

    /// Returns the tasks whose containers run on the volumes, according to the engines.
    fn servers(&self) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for (host, volume) in VOLUMES {
            let containers = Engine::Fake.containers(&self.cluster.hosts[host], volume)?;
            all.extend(containers.into_iter().map(|it| it.task));
        }
        Ok(all)
    }

    fn check_runs_on_engines(&self) -> Result<()> {
        for (host, volume) in VOLUMES {
            let containers = Engine::Fake.containers(&self.cluster.hosts[host], volume)?;
            let serves = matches!(&containers[..], [only] if !only.is_paused);
            ensure!(serves, "{volume} has {containers:?}");
        }
        Ok(())
    }

    /// Returns the image of `web`.
    fn check_runs(&self) -> Result<String> {
        self.check_runs_on_engines()?;
        let only_image = |service: &str| -> Result<String> {
            let found = running(&self.api()?, service)?;
            ensure!(found.len() == 1, "{} tasks of {service} run", found.len());
            Ok(image(&found[0]))
        };
        only_image("shop_db")?;
        only_image("shop_worker")?;
        only_image("shop_web")
    }

    /// Returns the IDs of a job's tasks that have run or are running.
    fn runs(&self, job: &str) -> Result<BTreeSet<String>> {
        let mut all = tasks(&self.api()?, job)?;
        all.retain(|it| ["running", "complete", "failed"].contains(&&*text(it, "/Status/State")));
        Ok(all.iter().map(|it| text(it, "/ID")).collect())
    }

    fn api(&self) -> Result<Api> {
        let api = self.cluster.hosts[self.follower].swarmr_api()?;
        Ok(api.within(RESPONSE_TIMEOUT))
    }

    /// Newest first.
    fn operations(&self) -> Result<Vec<Operation>> {
        let listed = self.api()?.get("/swarmr/v1/volume-operations")?;
        Ok(serde_json::from_value(listed)?)
    }

    fn node(&self, host: usize) -> Result<Value> {
        let name = self.cluster.hosts[host].name();
        let mut nodes = list(&self.api()?, "/nodes")?.into_iter();
        let node = nodes.find(|it| text(it, "/Description/Hostname") == name);
        node.with_context(|| format!("there is no node {name}"))
    }

    fn leader(&self) -> Result<usize> {
        let leads = |node: Value| node["ManagerStatus"]["Leader"] == true;
        let leader = (0..MANAGERS).find(|host| self.node(*host).is_ok_and(leads));
        leader.context("there is no leader")
    }

    fn describe(&self) -> String {
        let script = "swarmr operation ls; swarmr status; swarmr stack ps --no-trunc shop";
        let state = self.cluster.run_on(self.follower, script, WAIT_LIMIT / 6);
        state.map(|it| it.stdout).unwrap_or_default() + &self.cluster.hosts.logs()
    }
}
