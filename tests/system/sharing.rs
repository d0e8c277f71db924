//! Volumes that several tasks use: replicas at the same time, a service and its seeder or its renamed
//! successor, or the tasks before and after a failover.
//!
//! Each step has a stack of its own, whose volume holds one file that every task must see.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{IMAGE_POSTGRES, Output, eventually};

use super::cluster::HOSTS;
use super::engine::Engine;
use super::model::Violation;
use super::release::while_probing;
use super::run::Run;
use crate::cluster::helpers::WAIT_LIMIT;

const DEPLOY_PROJECT: &str = "swarmr deploy -q --resolve-image never";
/// Unlike [`DEPLOY_PROJECT`], this does not pin a volume that replicas share.
const DEPLOY_STACK: &str = "swarmr stack deploy -q --resolve-image never -c compose.yaml NAME";

struct Album<'a> {
    run: &'a mut Run,
    /// The name of the stack and of its directory.
    name: String,
}

impl Run {
    /// Checks that all replicas of a project see what one of them writes.
    pub(super) fn deploy_shared(&mut self) -> Result<()> {
        let mut album = Album::new(self)?;
        album.write_compose_file("web", HOSTS)?;
        album.succeed(DEPLOY_PROJECT)?;
        album.upload()?;
        album.check_visible(HOSTS)?;
        album.remove()
    }

    /// Checks that all replicas see an archive that was restored before anything had bound their volume.
    pub(super) fn restore_shared(&mut self, node: &str) -> Result<()> {
        let mut album = Album::new(self)?;
        album.succeed(&format!(
            "mkdir saved && echo NAME >saved/photo && tar -C saved -cf saved.tar . && \
             swarmr volume restore NAME_photos --node {node} -i saved.tar"
        ))?;
        album.write_compose_file("web", HOSTS)?;
        album.succeed(DEPLOY_STACK)?;
        album.check_visible(HOSTS)?;
        album.remove()
    }

    /// Checks that a backup and a restore that stop the volume's services do not repeat its seeder.
    pub(super) fn restore_seeded(&mut self) -> Result<()> {
        let image = match self.cluster.engine {
            Engine::Docker => IMAGE_POSTGRES,
            Engine::Fake => "127.0.0.1:1/once:1",
        };
        let seed = json!({
            "image": image,
            "command": ["sh", "-c", "echo sample >/data/photo"],
            "restart": "no",
            "volumes": ["photos:/data"],
            "deploy": {"update_config": {"monitor": "100ms"}},
        });
        let mut album = Album::new(self)?;
        album.write_services(json!({"web": server(1), "seed": seed}))?;
        album.succeed(DEPLOY_PROJECT)?;
        album.upload()?;
        album.succeed("swarmr volume backup NAME_photos --stop -o saved.tar")?;
        album.succeed("swarmr volume restore NAME_photos --stop --force -i saved.tar")?;
        let runs = album.succeed("swarmr service ps -q NAME_seed")?;
        if runs.lines().count() != 1 {
            return Err(Violation::DataLost).context(format!("the seeder ran again: {runs}"));
        }
        album.check_visible(1)?;
        album.remove()
    }

    /// Checks that a renamed service gets its predecessor's files, but never runs beside it.
    pub(super) fn rename_writer(&mut self) -> Result<()> {
        let mut album = Album::new(self)?;
        album.write_compose_file("old", 1)?;
        album.succeed(DEPLOY_STACK)?;
        album.upload()?;
        album.write_compose_file("new", 1)?;
        let unpruned = album.command(DEPLOY_STACK)?;
        if unpruned.succeeded() {
            return Err(Violation::TwoWriters).context(unpruned.to_string());
        }
        album.check_visible(1)?;
        let script = album.script(&format!("{DEPLOY_STACK} --prune"));
        let cluster = &album.run.cluster;
        let volume = album.volume();
        let probe = || -> Result<()> {
            for host in cluster.hosts.iter() {
                let writers = cluster.engine.containers(host, &volume)?;
                ensure!(writers.len() < 2, Violation::TwoWriters);
            }
            Ok(())
        };
        let (output, failures) = while_probing(probe, || cluster.run(&script, 2 * WAIT_LIMIT));
        if let Some(first) = failures.into_iter().next() {
            return Err(first);
        }
        output?.ok().context(Violation::Refused)?;
        album.check_visible(1)?;
        album.remove()
    }

    /// Checks that a volume is still replicated after another one of its task has become empty.
    pub(super) fn empty_sibling(&mut self) -> Result<()> {
        let mut album = Album::new(self)?;
        album.write_compose_file("web", 1)?;
        album.succeed(DEPLOY_STACK)?;
        album.succeed("swarmr service update -q --mount-add src=NAME_spool,dst=/spool NAME_web")?;
        let host = album.task_hosts()?.pop().context(Violation::FalseSuccess)?;
        let job = format!("../../{}_spool/_data/job", album.name);
        album.in_volume(host, &format!("touch photo {job}"))?.ok()?;
        album.succeed(
            "for volume in photos spool; do \
             swarmr volume update NAME_$volume --replicate every=1h,max-pause=9s || exit; \
             done; swarmr volume sync NAME_photos",
        )?;
        album.in_volume(host, &format!("rm {job}"))?.ok()?;
        album.upload()?;
        let sync = album.command("swarmr volume sync NAME_photos")?;
        if !sync.stderr.contains("spool is empty") {
            return Err(Violation::FalseSuccess).context(sync.to_string());
        }
        album.succeed("swarmr volume failover --yes --force NAME_photos")?;
        eventually("the old task stops", WAIT_LIMIT, || {
            ensure!(!album.task_hosts()?.contains(&host), "it runs");
            Ok(())
        })?;
        album.check_visible(1)?;
        album.remove()?;
        album.purge("spool")
    }
}

impl<'a> Album<'a> {
    fn new(run: &'a mut Run) -> Result<Self> {
        if !run.is_calm() {
            run.settle()?;
        }
        run.last_album += 1;
        let name = format!("album{}", run.last_album);
        fs::create_dir(run.cluster.files.join(&name))?;
        Ok(Self { run, name })
    }

    fn write_compose_file(&self, service: &str, replicas: usize) -> Result<()> {
        self.write_services(json!({service: server(replicas)}))
    }

    fn write_services(&self, services: Value) -> Result<()> {
        let file = json!({"volumes": {"photos": {}}, "services": services});
        let directory = self.run.cluster.files.join(&self.name);
        Ok(fs::write(directory.join("compose.yaml"), file.to_string())?)
    }

    /// Writes the file on behalf of one task.
    fn upload(&self) -> Result<()> {
        let host = self.task_hosts()?.pop().context(Violation::FalseSuccess)?;
        let script = format!("echo {} >photo", self.name);
        self.in_volume(host, &script)?.ok().map(drop)
    }

    fn check_visible(&self, replicas: usize) -> Result<()> {
        let hosts = self.task_hosts()?;
        if hosts.len() != replicas {
            return Err(Violation::FalseSuccess)
                .context(format!("{} tasks run, not {replicas}", hosts.len()));
        }
        for host in hosts {
            let read = self.in_volume(host, "cat photo")?;
            if read.stdout.trim() != self.name {
                return Err(Violation::StaleData).context(format!("on h{}, {read}", host + 1));
            }
        }
        Ok(())
    }

    fn remove(&mut self) -> Result<()> {
        self.succeed("swarmr stack rm NAME")?;
        self.purge("photos")
    }

    fn purge(&self, volume: &str) -> Result<()> {
        let purge = format!("swarmr volume rm --purge {}_{volume}", self.name);
        eventually("the volume is removed", WAIT_LIMIT, || {
            self.run.cluster.run(&purge, WAIT_LIMIT)?.ok().map(drop)
        })
    }

    /// Returns the host of each running container that mounts the volume.
    fn task_hosts(&self) -> Result<Vec<usize>> {
        let cluster = &self.run.cluster;
        let mut hosts = Vec::new();
        for (index, host) in cluster.hosts.iter().enumerate() {
            let containers = cluster.engine.containers(host, &self.volume())?;
            hosts.extend(std::iter::repeat_n(index, containers.len()));
        }
        Ok(hosts)
    }

    fn volume(&self) -> String {
        format!("{}_photos", self.name)
    }

    fn in_volume(&self, host: usize, script: &str) -> Result<Output> {
        let cluster = &self.run.cluster;
        let volumes = cluster.engine.volumes_directory(&cluster.hosts[host]);
        let script = format!("cd {volumes}/{}/_data && {script}", self.volume());
        cluster.run_on(host, &script, WAIT_LIMIT)
    }

    fn script(&self, template: &str) -> String {
        format!("cd NAME && {template}").replace("NAME", &self.name)
    }

    fn command(&mut self, template: &str) -> Result<Output> {
        let script = self.script(template);
        self.run.command_within(0, &script, 2 * WAIT_LIMIT)
    }

    fn succeed(&mut self, template: &str) -> Result<String> {
        self.command(template)?.ok().context(Violation::Refused)
    }
}

fn server(replicas: usize) -> Value {
    // On a real engine, `sleep` outlasts the grace period, which a successor must wait for.
    json!({
        "image": IMAGE_POSTGRES,
        "command": ["sleep", "9999"],
        "stop_grace_period": "2s",
        "volumes": ["photos:/data"],
        "deploy": {"replicas": replicas, "update_config": {"monitor": "100ms"}},
    })
}
