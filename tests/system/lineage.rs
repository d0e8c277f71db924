//! Situations in which a restore could choose the wrong backup, or retention remove a good one.
//!
//! Each has a service of its own, whose volume holds one number that grows with every backup.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{IMAGE_POSTGRES, Output, eventually};

use super::cluster::Fault;
use super::engine::Engine;
use super::model::Violation;
use super::run::Run;
use crate::cluster::helpers::{WAIT_LIMIT, cluster, text};

const HOST: usize = 2;
const KEEP_LAST: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hazard {
    WrongClock,
    ReusedName,
    /// The repository loses a file that only its newest backup needs.
    DamagedRepository,
    /// Another cluster reads the destination, and tries to write to it.
    SecondCluster,
}

struct Ledger<'a> {
    run: &'a mut Run,
    name: String,
    /// The number in the last backup that was acknowledged.
    saved: u32,
}

impl Run {
    pub(super) fn back_up_despite(&mut self, hazard: Hazard) -> Result<()> {
        if !self.is_calm() {
            self.settle()?;
        }
        self.create_destination()?;
        self.last_ledger += 1;
        let mut ledger = Ledger {
            name: format!("ledger{}", self.last_ledger),
            run: self,
            saved: 0,
        };
        ledger.create()?;
        ledger.save()?;
        match hazard {
            Hazard::WrongClock => ledger.save_with_wrong_clock()?,
            Hazard::ReusedName => ledger.reuse_name()?,
            Hazard::DamagedRepository => ledger.damage_repository()?,
            Hazard::SecondCluster => ledger.read_from_second_cluster()?,
        }
        ledger.remove()
    }
}

impl Ledger<'_> {
    fn save_with_wrong_clock(&mut self) -> Result<()> {
        self.run.inject(Fault::DaemonKilled, HOST)?;
        let cluster = &self.run.cluster;
        match cluster.engine {
            Engine::Fake => cluster.hosts[HOST].start_fake_daemon_with_clock_offset("+50m")?,
            Engine::Docker => cluster.hosts[HOST].start_daemon_with_clock_offset("+50m")?,
        }
        cluster.wait_for_nodes()?;
        (0..KEEP_LAST).try_for_each(|_| self.save())?;
        self.run.cluster.hosts[HOST].kill_daemon()?;
        self.run.settle()?;
        self.save()?;
        self.check_restorable(&[self.saved - 1, self.saved])?;
        self.check_restore("", self.saved)
    }

    fn reuse_name(&mut self) -> Result<()> {
        let wanted = self.saved;
        let id = self.succeed("swarmr backup ls -q NAME | tail -1")?;
        self.remove()?;
        self.create()?;
        self.save()?;
        let guess = self.restore("")?;
        if guess.succeeded() || !guess.stderr.contains(&format!("--id {id}")) {
            return Err(Violation::WrongBackup).context(guess.to_string());
        }
        self.check_restore(&format!("--id {id}"), wanted)?;
        self.save()?;
        self.check_restore("", self.saved)
    }

    fn damage_repository(&mut self) -> Result<()> {
        let intact = self.saved;
        self.in_volume("head -c 300000 /dev/urandom >photo")?;
        self.save()?;
        self.succeed("find offsite/volumes/NAME/data -type f -size +200k -delete")?;
        for _ in 0..KEEP_LAST {
            let output = self.command("swarmr backup run NAME")?;
            if output.succeeded() {
                return Err(Violation::FalseSuccess).context(output.to_string());
            }
        }
        let status = self.command("swarmr status")?;
        ensure!(status.stdout.contains("damaged"), Violation::FalseHealth);
        self.check_restorable(&[intact])
    }

    fn read_from_second_cluster(&mut self) -> Result<()> {
        let local = cluster(1, 1)?;
        let staging = |words: &str| local[0].swarmr(&Vec::from_iter(words.split(' ')));
        let files = self.run.cluster.files.display().to_string();
        let name = self.name.clone();
        eventually("production has a backup of its state", WAIT_LIMIT, || {
            self.succeed("swarmr backup ls -q | grep .")
        })?;
        let create = format!(
            "backup destination create production {files}/offsite --password-file {files}/password"
        );
        eventually("staging adds the location", WAIT_LIMIT, || {
            staging(&create)?.ok()
        })?;
        staging(&format!("volume restore {name} --from production"))?.ok()?;
        let copy = local[0]
            .state_dir()
            .join(format!("fake-volumes/{name}/_data/number"));
        ensure!(
            std::fs::read_to_string(copy)?.trim() == self.saved.to_string(),
            Violation::WrongBackup
        );
        for words in [
            "update --backup to=production",
            &format!("volume update {name} --backup to=production"),
            "backup run",
        ] {
            let output = staging(words)?;
            if output.succeeded() || !output.stderr.contains("read-only") {
                return Err(Violation::FalseSuccess).context(output.to_string());
            }
        }
        let clusters =
            self.succeed("swarmr backup ls --format {{.Lineage}} | cut -d. -f1 | sort -u")?;
        ensure!(clusters.lines().count() == 1, Violation::WrongBackup);
        self.check_restore("", self.saved)
    }

    fn create(&mut self) -> Result<()> {
        self.succeed(&format!(
            "swarmr service create -q --name NAME --no-resolve-image --stop-grace-period 0s --constraint node.hostname==h{} \
             --mount src=NAME,dst=/data --mount dst=/scratch --mount type=bind,src=/tmp,dst=/host {IMAGE_POSTGRES} sleep 9999",
            HOST + 1
        ))?;
        self.in_volume("echo 0 >number")?;
        self.check_uncovered(&["NAME", "/scratch", "/host"])?;
        self.succeed(&format!("swarmr volume update NAME --backup to=offsite,schedule=@yearly,verify=@yearly,keep-last={KEEP_LAST},max-pause=9s")).map(drop)
    }

    fn remove(&mut self) -> Result<()> {
        self.succeed("swarmr service rm NAME && swarmr volume update NAME --backup off")?;
        eventually("the volume is removed", WAIT_LIMIT, || {
            self.succeed("swarmr volume rm --purge NAME")
        })
        .map(drop)
    }

    fn save(&mut self) -> Result<()> {
        self.saved += 1;
        self.in_volume(&format!("echo {} >number", self.saved))?;
        self.succeed("swarmr backup run NAME")?;
        self.check_uncovered(&["/scratch", "/host"])
    }

    fn restore(&mut self, flags: &str) -> Result<Output> {
        self.command(&format!(
            "swarmr volume restore NAME --from offsite --stop --force {flags}"
        ))
    }

    fn check_restore(&mut self, flags: &str, expected: u32) -> Result<()> {
        self.in_volume("echo mistake >number")?;
        self.restore(flags)?.ok().context(Violation::Refused)?;
        let restored = self.in_volume("cat number")?;
        if restored != expected.to_string() {
            return Err(Violation::WrongBackup)
                .context(format!("it has {restored}, not {expected}"));
        }
        Ok(())
    }

    /// Checks with plain restic that the oldest backups hold these numbers.
    fn check_restorable(&mut self, expected: &[u32]) -> Result<()> {
        let found = self.succeed(&format!(
            "for id in $(swarmr backup ls -q NAME | sed -n 1,{}p); do \
             restic -q --no-cache --no-lock -r offsite/volumes/NAME -p password dump $id /_data/number; done",
            expected.len()
        ))?;
        if found.lines().ne(expected.iter().map(u32::to_string)) {
            return Err(Violation::DataLost)
                .context(format!("{found:?} are left, not {expected:?}"));
        }
        Ok(())
    }

    fn check_uncovered(&self, expected: &[&str]) -> Result<()> {
        let listed = eventually("the coverage is right", WAIT_LIMIT, || {
            let rows: Vec<Value> =
                serde_json::from_value(self.run.cluster.get("/swarmr/v1/coverage")?)?;
            let uncovered = rows
                .iter()
                .filter(|row| row["Services"][0] == *self.name && row["LastBackup"].is_null());
            let names =
                Vec::from_iter(uncovered.map(|row| text(row, "/Name").replace(&self.name, "NAME")));
            ensure!(names == expected, "{rows:?}");
            Ok(())
        });
        listed.context(Violation::FalseHealth)
    }

    fn in_volume(&self, script: &str) -> Result<String> {
        let cluster = &self.run.cluster;
        let volumes = cluster.engine.volumes_directory(&cluster.hosts[HOST]);
        cluster
            .run_on(
                HOST,
                &format!("cd {volumes}/{}/_data && {script}", self.name),
                WAIT_LIMIT,
            )?
            .ok()
    }

    fn command(&mut self, script: &str) -> Result<Output> {
        self.run
            .command_within(0, &script.replace("NAME", &self.name), 2 * WAIT_LIMIT)
    }

    fn succeed(&mut self, script: &str) -> Result<String> {
        self.command(script)?.ok().context(Violation::Refused)
    }
}
