//! Runs the steps of one sequence, and updates the model with their outcomes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Output, eventually};

use super::builds::{BuildModel, Source};
use super::cluster::{Cluster, Fault, HOSTS, KILLED};
use super::disks::{DiskModel, Tampering};
use super::engine::{Engine, FIND_ROWS, Rows, parse_rows};
use super::lineage::Hazard;
use super::model::{Desired, Model, Violation};
use super::overlap::{OverlapModel, Rival};
use super::protection::{BackupChoice, FinishedBackup};
use super::release::ReleaseKind;
use super::step::{Action, Step};
use super::workload::Workload;
use crate::cluster::helpers::{WAIT_LIMIT, text};

/// Exit codes of `swarmr` for a usage error, an unknown object and a conflict.
const REFUSALS: [i32; 3] = [2, 3, 4];
/// The number of rows of [`Action::Grow`].
const GROWTH: u32 = 24;

pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) models: BTreeMap<Workload, Model>,
    pub(super) faults: Vec<(Fault, usize)>,
    /// Whether there was no fault and no overlapping operation since the cluster last settled.
    pub(super) is_undisturbed: bool,
    /// Unset for a release that deletes data at once.
    pub(super) can_undelete: bool,
    pub(super) last_row: u32,
    pub(super) last_release: u32,
    pub(super) last_ledger: u32,
    pub(super) last_album: u32,
    pub(super) builds: BuildModel,
    pub(super) overlap: OverlapModel,
    pub(super) disks: DiskModel,
    /// The workload whose task is paused when it is idle.
    pub(super) idle: Option<Workload>,
    /// Whether the service of [`Action::Serve`] exists.
    pub(super) has_front: bool,
    pub(super) slow_backups: Vec<SlowBackup>,
    archives: BTreeMap<Workload, Archive>,
    pub(super) finished_backups: BTreeMap<Workload, Vec<FinishedBackup>>,
    /// The models at the time of the cluster's backup.
    cluster_backup: Option<BTreeMap<Workload, Model>>,
    /// Whether a command of the present step has exited with 0.
    pub(super) has_succeeded: bool,
    /// The actions of the steps in which that happened.
    pub(super) effective: Vec<Action>,
    began: Instant,
    /// The steps and their outcomes, for the report of a failure.
    pub(super) transcript: String,
}

/// A backup that runs beside the following steps.
pub(super) struct SlowBackup {
    pub(super) workload: Workload,
    /// The model when the backup began.
    pub(super) before: Model,
    pub(super) client: JoinHandle<Result<Output>>,
}

/// What the last backup of a volume holds.
#[derive(Clone)]
struct Archive {
    rows: Rows,
    /// No later row is in it.
    last_row: u32,
}

impl Run {
    pub(super) fn new(cluster: Cluster) -> Result<Self> {
        Ok(Self {
            can_undelete: cluster
                .run("swarmr volume undelete --help", WAIT_LIMIT)?
                .succeeded(),
            cluster,
            models: BTreeMap::new(),
            faults: Vec::new(),
            is_undisturbed: true,
            last_row: 0,
            last_release: 0,
            last_ledger: 0,
            last_album: 0,
            builds: BuildModel::default(),
            overlap: OverlapModel::default(),
            disks: DiskModel::default(),
            idle: None,
            has_front: false,
            slow_backups: Vec::new(),
            archives: BTreeMap::new(),
            finished_backups: BTreeMap::new(),
            cluster_backup: None,
            has_succeeded: false,
            effective: Vec::new(),
            began: Instant::now(),
            transcript: String::new(),
        })
    }

    pub(super) fn run_steps(&mut self, steps: &[Step]) -> Result<()> {
        for step in steps {
            self.note(&step.to_string());
            self.has_succeeded = false;
            self.run_step(*step)?;
            if self.has_succeeded {
                self.effective.push(step.action);
            }
            if step.action != Action::Idle {
                self.write_to_all()?;
            }
        }
        self.note("the final checks");
        self.settle()?;
        self.check_recoverable()
    }

    pub(super) fn note(&mut self, text: &str) {
        let _ = writeln!(
            self.transcript,
            "{:6.2} {text}",
            self.began.elapsed().as_secs_f64()
        );
    }

    pub(super) fn model(&mut self, workload: Workload) -> &mut Model {
        self.models.entry(workload).or_default()
    }

    /// Returns how long a step may take. An impatient client is one more fault.
    pub(super) fn step_timeout(&self) -> Duration {
        let seconds = if self.faults.is_empty() { 10 } else { 3 };
        Duration::from_secs(
            seconds
                * if self.cluster.engine == Engine::Docker {
                    3
                } else {
                    1
                },
        )
    }

    pub(super) fn command(&mut self, script: &str) -> Result<Output> {
        self.command_on(0, script)
    }

    fn command_on(&mut self, host: usize, script: &str) -> Result<Output> {
        self.command_within(host, script, self.step_timeout())
    }

    pub(super) fn command_within(
        &mut self,
        host: usize,
        script: &str,
        limit: Duration,
    ) -> Result<Output> {
        let output = self.cluster.run_on(host, script, limit)?;
        let error = output.stderr.trim().replace('\n', " ");
        self.note(&format!(
            "    exit {}: {error:.400}",
            output.code.unwrap_or_default()
        ));
        let is_mistyped = error.contains("Usage:") || error.contains("unknown flag");
        ensure!(!is_mistyped || !self.can_undelete, "{output}");
        self.has_succeeded |= output.succeeded();
        if !output.succeeded() && !is_refusal(&output) {
            self.is_undisturbed = false;
        }
        Ok(output)
    }

    fn run_step(&mut self, step: Step) -> Result<()> {
        use Action::*;
        let Step {
            action,
            workload,
            host,
        } = step;
        let volume = workload.volume();
        let node = format!("h{}", host + 1);
        if matches!(action, Rejoin | Promote | Demote | RestoreCluster | Recover) {
            self.check_tampered_disks()?;
            self.disks.saved = None;
        }
        match action {
            Deploy => self.deploy(workload),
            Update => self.command(&workload.update()).map(drop),
            Rollback => self.command(&workload.rollback()).map(drop),
            Stop => self.request(workload, &workload.stop(), Desired::Stopped),
            Remove => self.request(workload, &workload.remove(), Desired::Absent),
            Grow => self.write(workload, GROWTH).map(drop),
            Idle => self.let_idle(workload),

            Move => self.move_volume(workload, "-q", &node),
            MoveDetached => self.move_volume(workload, "-d", &node),
            MoveForced => self.move_volume(workload, "-q --force", &node),
            CancelMove => self
                .command(&format!("swarmr volume move --cancel {volume}"))
                .map(drop),
            Bind => self
                .change_content(workload, &format!("bind {volume} {node}"))
                .map(drop),
            Release => self
                .change_content(workload, &format!("release {volume}"))
                .map(drop),
            Undelete => self
                .change_content(workload, &format!("undelete --force {volume}"))
                .map(drop),
            RemoveVolume => self.remove_volume(workload, ""),
            Purge => self.remove_volume(workload, "--purge"),
            RemoveCopy => self
                .remove(
                    &[workload],
                    0,
                    &format!("swarmr volume rm --node {node} {volume}"),
                )
                .map(drop),
            DockerRemove => self
                .remove(&[workload], host, &format!("docker volume rm {volume}"))
                .map(drop),
            DockerPrune => self
                .remove(&Workload::ALL, host, "docker volume prune --all --force")
                .map(drop),
            DeleteClaim if workload.is_kubernetes() => {
                self.delete_claim(workload, &workload.delete_claim())
            }
            DeleteNamespace if workload == Workload::Claim => {
                self.delete_claim(workload, "kubectl delete --wait=false namespace team")
            }
            DeleteClaim | DeleteNamespace => Ok(()),

            BackUpStopped => self.back_up(workload, "--stop"),
            BackUpPaused => self.back_up(workload, "--pause"),
            BackUpSlowly => self.back_up_slowly(workload, ""),
            BackUpStoppedSlowly => self.back_up_slowly(workload, "--stop"),
            Restore => self.restore(workload, None),
            RestoreCopy => self.restore(workload, Some(&node)),

            DeployShared => self.deploy_shared(),
            RestoreShared => self.restore_shared(&node),
            RenameWriter => self.rename_writer(),
            EmptySibling => self.empty_sibling(),
            RestoreSeeded => self.restore_seeded(),

            Replicate => self.replicate(workload, 2),
            StopReplicating => self.update_volume(workload, "--replicate off"),
            SyncReplica => self.sync(workload),
            LoseSource => self.lose_source(workload),
            FailOver => self.fail_over(workload, ""),
            FailOverForced => self.fail_over(workload, "--force"),

            ScheduleBackups => self.schedule_backups(workload),
            WrongClock => self.back_up_despite(Hazard::WrongClock),
            ReusedName => self.back_up_despite(Hazard::ReusedName),
            DamagedRepository => self.back_up_despite(Hazard::DamagedRepository),
            SecondCluster => self.back_up_despite(Hazard::SecondCluster),
            RunBackup => self.run_backup(workload),
            RestoreBackup => self.restore_backup(workload, BackupChoice::Newest),
            RestoreFirstBackup => self.restore_backup(workload, BackupChoice::First),

            ShipGood => self.deploy_releases(&[ReleaseKind::Good]),
            ShipMissingImage => self.deploy_releases(&[ReleaseKind::MissingImage]),
            ShipSlowPull => self.deploy_releases(&[ReleaseKind::SlowPull]),
            ShipSlowStart => self.deploy_releases(&[ReleaseKind::SlowStart]),
            ShipMoved => self.deploy_releases(&[ReleaseKind::Moved]),
            ShipCrashingWorker => self.deploy_releases(&[ReleaseKind::CrashingWorker]),
            ShipWrongPort => self.deploy_releases(&[ReleaseKind::WrongPort]),
            ShipCrash => self.deploy_releases(&[ReleaseKind::Crash]),
            ShipFailingMigration => self.deploy_releases(&[ReleaseKind::FailingMigration]),
            ShipRenamed => self.deploy_releases(&[ReleaseKind::Renamed]),
            ShipHandedOver => self.deploy_releases(&[ReleaseKind::HandedOver]),
            ShipCleanExit => self.deploy_releases(&[ReleaseKind::CleanExit]),
            ShipFailingChain => self.deploy_releases(&[ReleaseKind::FailingChain]),
            ShipFailingOneShot => self.deploy_releases(&[ReleaseKind::FailingOneShot]),
            ShipTwoBad => {
                self.deploy_releases(&[ReleaseKind::WrongPort, ReleaseKind::MissingImage])
            }

            ShipTogether => self.deploy_at_once(Rival::Deploy),
            ShipAndSupersede => self.deploy_at_once(Rival::Supersede),
            ShipAndRollBack => self.deploy_at_once(Rival::RollBack),
            ShipAndRotate => self.rotate_during_release(),
            ShipBothStacks => self.deploy_at_once(Rival::OtherStack),
            ShipInterrupted => self.deploy_interrupted(),
            ShipWithoutBuild => self.deploy_without_build(),
            BuildGood => self.deploy_source(Source::Good),
            BuildTwice => self.deploy_source_twice(),
            BuildFailing => self.deploy_source(Source::Unbuildable),
            BuildCrashing => self.deploy_source(Source::Crashing),
            RollBackStack => self.roll_back_stack(),
            PruneImages => self.command("swarmr image prune").map(drop),

            Drain => self.change_node(&format!("swarmr node drain -q --move-volumes {node}")),
            Rejoin | Promote | Demote if host == 0 => Ok(()),
            Rejoin => self.rejoin(host),
            Promote => self.change_node(&format!("swarmr node promote {node}")),
            Demote => self.change_node(&format!("swarmr node demote {node}")),
            BackUpCluster => self.back_up_cluster(),
            RestoreCluster => self.restore_cluster(),
            Recover => self.recover(),

            PromoteAll => self.promote_all(),
            WriteConfig => self.write_config(host),
            SaveDisks => self.save_disks(),
            LoseLog => self.tamper(host, Tampering::LoseLog),
            TruncateLog => self.tamper(host, Tampering::TruncateLog),
            PutDiskBack => self.tamper(host, Tampering::PutBack),
            PutMajorityBack => self.put_majority_back(),
            RunClone => self.run_clone(),

            InstallPrograms => self.install_programs(),
            Upgrade => self.upgrade("./next"),
            RollBackUpgrade => self.upgrade("--rollback"),

            Kill => self.inject(Fault::DaemonKilled, host),
            Partition => self.inject(Fault::Partitioned, host),
            Lose => self.partition_until_down(host),
            Serve => self.serve(),
            Cut => self.cut(host, false),
            CutOneWay => self.cut(host, true),
            CutBack => self.inject(Fault::Cut { to: host }, (host + 1) % HOSTS),
            CutAll => self.cut_all(),
            Narrow => self.inject(Fault::Narrowed, host),
            Freeze => self.disrupt(host, "docker pause $id"),
            Disconnect => self.disrupt(
                host,
                "docker network disconnect $(docker network ls -q -f name=swarmr-ingress) $id",
            ),
            DeleteBridge => self.damage_bridge(host, "link delete"),
            FlushAddresses => self.damage_bridge(host, "address flush"),
            FlushRoutes => self.damage_bridge(host, "route flush"),
            FlushFirewall => self.flush_firewall(host),
            ExpectService => self.check_serving(),
            Throttle => (0..HOSTS).try_for_each(|host| self.inject(Fault::Throttled, host)),
            LowStateDisk => self.lower_state_disk(),
            FullVolumeDisk => self.inject(Fault::FullVolumeDisk, host),
            FullStateDisk => self.inject(Fault::FullStateDisk, host),
            CrashEngine => self.inject(Fault::EngineCrashed, host),
            Observe => self
                .check_conditions()
                .and_then(|()| self.check_outage_is_reported()),
            StopEngine => self.inject(Fault::EngineStopped, host),
            HangEngine => self.inject(Fault::EngineHung, host),
            Restart => {
                self.inject(Fault::DaemonKilled, host)?;
                self.repair(|fault| fault == (Fault::DaemonKilled, host))
            }
            RemoveOnEngine => self.remove_on_engine(workload, host, false),
            RecreateOnEngine => self.remove_on_engine(workload, host, true),
            Settle => self.settle(),
        }
    }

    fn deploy(&mut self, workload: Workload) -> Result<()> {
        let output = self.command(&workload.deploy(&self.cluster.engine.application()))?;
        // As in Kubernetes, an object that is being deleted can still be applied.
        let is_deployed = output.succeeded() && !output.stderr.contains("being deleted");
        let model = self.model(workload);
        model.has_claim = is_deployed && workload.is_kubernetes();
        model.set_desired(if is_deployed {
            Desired::Running
        } else {
            Desired::Unknown
        });
        Ok(())
    }

    /// Runs a command that changes the desired state of a workload, if that exists.
    fn request(&mut self, workload: Workload, script: &str, desired: Desired) -> Result<()> {
        let output = self.command(script)?;
        let model = self.model(workload);
        match model.desired {
            Desired::Absent => {}
            Desired::Unknown if desired != Desired::Absent => {}
            _ if output.succeeded() => model.set_desired(desired),
            _ if is_refusal(&output) => {}
            _ => model.set_desired(Desired::Unknown),
        }
        // Users wait for the tasks to end before they go on, at least for a moment.
        if output.succeeded() {
            let _ = eventually("the tasks end", self.step_timeout() / 5, || {
                self.check_stopped(workload)
            });
        }
        Ok(())
    }

    fn move_volume(&mut self, workload: Workload, flags: &str, node: &str) -> Result<()> {
        let volume = workload.volume();
        let is_detached = flags == "-d";
        let was_undisturbed = self.is_undisturbed;
        self.allow_replica_to_wait();
        self.is_undisturbed &= !is_detached;
        let output = self.command(&format!("swarmr volume move {flags} {volume} {node}"))?;
        // A move that does not end in a calm cluster is suspect, so check before other steps excuse it.
        if was_undisturbed && output.code == Some(KILLED) {
            return self.settle();
        }
        if output.succeeded() && was_undisturbed && !is_detached && !self.model(workload).may_wait {
            let bound = text(&self.volume(workload)?, "/Node");
            // A move to the only node that has an unbound volume has nothing to do.
            if bound != node && !bound.is_empty() {
                return Err(Violation::FalseSuccess)
                    .context(format!("volume {volume} is on {bound}"));
            }
        }
        Ok(())
    }

    /// Unless both replicas run, a move can take one to the node of the other, and one must then wait.
    fn allow_replica_to_wait(&mut self) {
        let is_undisturbed = self.is_undisturbed;
        if let Some(model) = self.models.get_mut(&Workload::Replica) {
            model.may_wait |= !is_undisturbed || model.desired != Desired::Running;
        }
    }

    fn change_node(&mut self, script: &str) -> Result<()> {
        self.is_undisturbed = false;
        self.allow_replica_to_wait();
        self.command(script).map(drop)
    }

    fn rejoin(&mut self, host: usize) -> Result<()> {
        self.settle()?;
        self.cluster.rejoin(host).context(Violation::Refused)?;
        self.has_succeeded = true;
        // The node has a new identity, which neither the bindings nor the cluster's backup know.
        self.cluster_backup = None;
        for model in self.models.values_mut() {
            model.may_wait = true;
        }
        Ok(())
    }

    /// Runs a subcommand of `swarmr volume` that gives a volume other content.
    pub(super) fn change_content(&mut self, workload: Workload, words: &str) -> Result<Output> {
        let output = self.command(&format!("swarmr volume {words}"))?;
        self.record_content_change(workload, &output);
        Ok(output)
    }

    pub(super) fn record_content_change(&mut self, workload: Workload, output: &Output) {
        // A node's error can come after it has done its part.
        let is_unchanged = is_refusal(output) && !output.stderr.contains(": node h");
        if !is_unchanged {
            let model = self.model(workload);
            model.change_content();
            model.has_pending_change |= !output.succeeded();
        }
    }

    fn remove_volume(&mut self, workload: Workload, flags: &str) -> Result<()> {
        let volume = workload.volume();
        let is_protected = self.model(workload).is_protected();
        let output = self.remove(
            &[workload],
            0,
            &format!("swarmr volume rm {flags} {volume}"),
        )?;
        if !flags.is_empty() && !is_protected {
            self.model(workload).recoverable.clear();
        }
        if output.succeeded() && is_protected && self.is_undisturbed {
            return Err(Violation::FalseSuccess)
                .context(format!("volume {volume} was removed while in use"));
        }
        Ok(())
    }

    /// Runs a command that removes the volumes of `workloads`, unless they are protected.
    fn remove(&mut self, workloads: &[Workload], host: usize, script: &str) -> Result<Output> {
        let output = self.command_on(host, script)?;
        let is_refused = output.stderr.contains("in use by");
        for (_, model) in self
            .models
            .iter_mut()
            .filter(|(it, _)| workloads.contains(it))
        {
            if !model.is_protected() && !is_refused {
                model.change_content();
                model.has_pending_change |= !output.succeeded() && !is_refusal(&output);
            }
            // A node that is cut off may not know of the volume's latest user.
            model.may_wait |= !self.is_undisturbed && host != 0;
            if !self.can_undelete {
                model.recoverable = &model.recoverable & &model.visible;
            }
        }
        Ok(output)
    }

    fn delete_claim(&mut self, workload: Workload, script: &str) -> Result<()> {
        let output = self.command(script)?;
        let can_undelete = self.can_undelete;
        let model = self.model(workload);
        let is_retained = workload == Workload::RetainedClaim && model.has_claim;
        model.has_claim = false;
        model.set_desired(if output.succeeded() {
            Desired::Absent
        } else {
            Desired::Unknown
        });
        if !is_retained {
            model.change_content();
            model.has_pending_change |= !output.succeeded();
            if !can_undelete {
                model.recoverable.clear();
            }
        }
        let _ = eventually("the tasks end", self.step_timeout() / 5, || {
            self.check_stopped(workload)
        });
        Ok(())
    }

    fn back_up(&mut self, workload: Workload, flag: &str) -> Result<()> {
        let volume = workload.volume();
        let is_stable = self.is_undisturbed && self.write(workload, 1)?.is_some();
        let before = self.model(workload).clone();
        let output = self.command(&format!(
            "swarmr volume backup {flag} {volume} -o new.tar && mv new.tar {volume}.tar && {FIND_ROWS} <{volume}.tar"
        ))?;
        if is_stable && !before.may_wait && matches!(output.code, Some(1 | 4)) {
            return Err(Violation::Refused).context(output.to_string());
        }
        if output.succeeded() {
            self.check_backup(workload, &before, &parse_rows(&output.stdout))?;
            let rows = &before.visible & &parse_rows(&output.stdout);
            self.archives.insert(
                workload,
                Archive {
                    rows,
                    last_row: self.last_row,
                },
            );
        } else if !is_refusal(&output) {
            self.archives.remove(&workload);
        }
        Ok(())
    }

    fn back_up_slowly(&mut self, workload: Workload, flag: &str) -> Result<()> {
        let script = format!(
            "swarmr volume backup {flag} {} | {{ dd bs=512 count=1 status=none; sleep 2; cat; }} | {FIND_ROWS}",
            workload.volume()
        );
        let mut command = self.cluster.command(0, &script, WAIT_LIMIT / 2)?;
        let backup = SlowBackup {
            workload,
            before: self.model(workload).clone(),
            client: thread::spawn(move || Output::of(&mut command)),
        };
        self.slow_backups.push(backup);
        self.is_undisturbed = false;
        thread::sleep(Duration::from_millis(200));
        Ok(())
    }

    fn restore(&mut self, workload: Workload, node: Option<&str>) -> Result<()> {
        let Some(archive) = self.archives.get(&workload).cloned() else {
            return Ok(());
        };
        let volume = workload.volume();
        let is_stable = self.is_undisturbed && !self.model(workload).may_wait;
        let is_bound = self
            .volume(workload)
            .is_ok_and(|it| !text(&it, "/Node").is_empty());
        let flag = node
            .map(|node| format!("--node {node}"))
            .unwrap_or_default();
        let output = self.change_content(
            workload,
            &format!("restore --stop --force {flag} {volume} -i {volume}.tar"),
        )?;
        let later = (archive.last_row + 1..=self.last_row).collect();
        let can_undelete = self.can_undelete;
        let model = self.model(workload);
        if !can_undelete {
            model.recoverable.clear();
        }
        if output.succeeded() && node.is_none() && is_bound && is_stable {
            model.visible = archive.rows;
            model.replaced = later;
            model.may_wait = false;
        }
        Ok(())
    }

    fn back_up_cluster(&mut self) -> Result<()> {
        let script = "rm -f new.backup && swarmr backup create --key-file key new.backup && mv new.backup cluster.backup";
        let output = self.command(script)?;
        self.cluster_backup = output.succeeded().then(|| self.models.clone());
        Ok(())
    }

    fn restore_cluster(&mut self) -> Result<()> {
        let Some(backup) = self.cluster_backup.clone() else {
            return Ok(());
        };
        self.repair(|(fault, host)| host == 0 && fault != Fault::FullVolumeDisk)?;
        self.cluster.restore()?.ok().context(Violation::Refused)?;
        self.has_succeeded = true;
        self.disks.acknowledged.clear();
        self.return_models_to(&backup);
        Ok(())
    }

    /// Records that the cluster's state is again the one that `backup` describes.
    pub(super) fn return_models_to(&mut self, backup: &BTreeMap<Workload, Model>) {
        self.builds.forget_outcomes();
        for (workload, model) in &mut self.models {
            let saved = backup.get(workload).cloned().unwrap_or_default();
            // The nodes' records reveal moves, but a node that was cut off knows of no other change.
            if saved.generation != model.generation || saved.has_pending_change || model.is_lost {
                model.change_content();
            }
            model.desired = if saved.has_pending_change {
                Desired::Unknown
            } else {
                saved.desired
            };
            model.has_claim = saved.has_claim;
            model.may_wait = true;
        }
        self.is_undisturbed = false;
    }

    fn recover(&mut self) -> Result<()> {
        // A manager that is behind the others would lose commands that have succeeded.
        self.settle()?;
        self.command("swarmr recover --yes")?;
        self.is_undisturbed = false;
        for model in self.models.values_mut() {
            model.may_wait = true;
        }
        Ok(())
    }

    pub(super) fn inject(&mut self, fault: Fault, host: usize) -> Result<()> {
        let excludes = |other: Fault| {
            other == fault
                || (other.affects_engine() && fault.affects_engine())
                || (other.affects_state_disk() && fault.affects_state_disk())
        };
        if self
            .faults
            .iter()
            .any(|(other, at)| *at == host && excludes(*other))
        {
            return Ok(());
        }
        self.is_undisturbed = false;
        self.faults.push((fault, host));
        self.cluster.inject(fault, host)
    }

    pub(super) fn has_engine(&self, host: usize) -> bool {
        !self
            .faults
            .iter()
            .any(|(fault, at)| *at == host && fault.affects_engine())
    }

    pub(super) fn repair(&mut self, is_selected: impl Fn((Fault, usize)) -> bool) -> Result<()> {
        let mut selected: Vec<_> = self
            .faults
            .extract_if(.., |fault| is_selected(*fault))
            .collect();
        // Engines and daemons may need disk space to start.
        selected.sort_by_key(|(fault, _)| (*fault == Fault::DaemonKilled, fault.affects_engine()));
        selected
            .into_iter()
            .try_for_each(|(fault, host)| self.cluster.repair(fault, host))
    }

    fn lower_state_disk(&mut self) -> Result<()> {
        self.inject(Fault::LowStateDisk, 0)?;
        // A manager that is down reports nothing.
        let _ = eventually("the manager notices", Duration::from_secs(4), || {
            let status = self.cluster.get("/swarmr/v1/status")?;
            ensure!(status["problems"].to_string().contains("MiB free"));
            Ok(())
        });
        Ok(())
    }

    pub(super) fn partition_until_down(&mut self, host: usize) -> Result<()> {
        self.inject(Fault::Partitioned, host)?;
        // Without a quorum, nobody declares it down.
        let _ = eventually("the node is down", Duration::from_secs(8), || {
            let node = self.cluster.get(&format!("/nodes/h{}", host + 1))?;
            ensure!(text(&node, "/Status/State") == "down");
            Ok(())
        });
        Ok(())
    }

    fn remove_on_engine(&mut self, workload: Workload, host: usize, recreate: bool) -> Result<()> {
        // No node can notice a removal between its last check and the engine's creation of a container.
        let is_idle = matches!(
            self.model(workload).desired,
            Desired::Stopped | Desired::Absent
        );
        let is_daemon_down = self.faults.contains(&(Fault::DaemonKilled, host));
        if !self.has_engine(host) || !(is_idle || is_daemon_down) {
            return Ok(());
        }
        let engine = self.cluster.engine;
        let Some(rows) =
            engine.remove_volume(&self.cluster.hosts[host], workload.volume(), recreate)?
        else {
            return Ok(());
        };
        self.note("    removed");
        self.has_succeeded = true;
        let model = self.model(workload);
        model.recoverable = &model.recoverable - &rows;
        if !model.is_protected() {
            model.change_content();
        }
        model.is_lost = true;
        model.may_wait = true;
        Ok(())
    }
}

fn is_refusal(output: &Output) -> bool {
    output.command.starts_with("swarmr") && output.code.is_some_and(|code| REFUSALS.contains(&code))
}
