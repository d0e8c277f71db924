//! Simulated replicas and backups, and the script commands for them. Each round and run takes a second.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use swarmr_plan::{ProtectionPlan, ProtectionPlanner, check_failover};
use swarmr_spec::protection::DestinationSpec;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::protection::{
    AssignedProtection, BackupOutcome, BackupStatus, ProtectionChange, ProtectionReport,
    SettingChange,
};
use swarmr_state::objects::volume::CopyRecord;
use swarmr_state::{Op, Reply};

use crate::show::clock;
use crate::world::World;

/// Number of passes within which the planning of replicas and backups must converge.
const MAX_PASSES: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Holder,
    Source,
    Image,
}

impl World {
    fn protect(&mut self, change: ProtectionChange) -> Reply {
        self.propose(Op::ChangeProtection(Box::new(change)))
    }

    /// Lets the leader plan replicas and backups. Returns whether it changed anything.
    pub(crate) fn plan_protection(&mut self) -> bool {
        for pass in 0..MAX_PASSES {
            let changes = self.protection_pass().changes;
            if changes.is_empty() {
                return pass > 0;
            }
            self.protect(ProtectionChange::Plan(changes));
        }
        panic!("no convergence: {:#?}", self.protection_pass());
    }

    /// Plans incrementally, and compares the plan and the assignments with those from scratch.
    pub(crate) fn protection_pass(&mut self) -> ProtectionPlan {
        let now = self.time();
        let plan = self.protection_planner.plan(&self.state, now);
        assert_eq!(plan, ProtectionPlanner::default().plan(&self.state, now));
        if self.state.protections().next().is_some() {
            self.sessions.check(&self.state);
        }
        plan
    }

    /// One second of the leader's and the nodes' work on replicas and backups.
    pub(crate) fn run_protection(&mut self) {
        self.run_leader_backups();
        if self.state.protections().next().is_none() {
            return;
        }
        let up: Vec<NodeId> = self
            .state
            .nodes()
            .filter(|it| it.responds())
            .map(|it| it.id)
            .collect();
        for node in up.iter().copied() {
            let assignment = self
                .state
                .assignment(node, Stamp::default(), &BTreeSet::new());
            let assignment = assignment.expect("an assignment");
            for volume in assignment.volumes {
                if volume.pending_promotion(node, None).is_some() {
                    self.disks.create(node, &volume.name);
                    let record: CopyRecord = volume.restored_record(node).expect("a record");
                    self.disks.records.insert((node, volume.name), record);
                }
            }
            for report in self.reports(node, assignment.protection, &up) {
                self.protect(ProtectionChange::Report { node, report });
            }
        }
    }

    fn run_leader_backups(&mut self) {
        for repository in self.state.unprepared_repositories() {
            self.protect(ProtectionChange::RepositoryPrepared {
                destination: repository.destination,
                destination_version: repository.destination_version,
                volume: repository.volume,
                error: None,
            });
        }
        for destination in self.state.destinations().cloned().collect::<Vec<_>>() {
            if let Some(run) = destination.cluster_backup.run {
                self.protect(ProtectionChange::ReportClusterBackup {
                    destination: destination.name.clone(),
                    run: run.id,
                    outcome: self.success(run.verify),
                });
            }
        }
    }

    fn reports(
        &self,
        node: NodeId,
        assigned: AssignedProtection,
        up: &[NodeId],
    ) -> Vec<ProtectionReport> {
        let now = self.time();
        let mut reports = Vec::new();
        for replication in assigned.replications {
            let is_due = replication
                .recorded_snapshot
                .is_none_or(|at| now - at >= replication.every);
            if replication.target == node && up.contains(&replication.source) && is_due {
                let fault = self
                    .disks
                    .replica_faults
                    .get(&self.node_name(node))
                    .copied();
                let fails = matches!(fault, Some(Fault::Holder | Fault::Source));
                let missing = replication
                    .images
                    .into_iter()
                    .filter(|_| fault == Some(Fault::Image))
                    .map(|it| (it.reference, "not found".to_owned()));
                reports.push(ProtectionReport::Replica {
                    volumes: replication.group.volumes,
                    epoch: replication.epoch,
                    snapshot_at: if fails {
                        replication.recorded_snapshot
                    } else {
                        Some(now)
                    },
                    error: fails.then(|| "no space left".to_owned()),
                    bytes_sent: 1,
                    pause: Nanos::ZERO,
                    sync_request: replication.sync_request,
                    is_holder_at_fault: fault == Some(Fault::Holder),
                    missing_images: Some(missing.collect()),
                });
            }
        }
        for backup in assigned.backups {
            reports.extend(
                backup
                    .repositories
                    .into_iter()
                    .map(|it| ProtectionReport::Backup {
                        volume: it.volume,
                        run: backup.run.id,
                        outcome: self.success(backup.run.verify),
                    }),
            );
        }
        reports
    }

    fn success(&self, verified: bool) -> BackupOutcome {
        BackupOutcome::Succeeded {
            snapshot_at: self.time(),
            verified,
            warning: None,
        }
    }

    /// Runs a script command that begins with `protect`.
    pub(crate) fn protection_command(&mut self, words: &[&str]) -> Reply {
        let change = match *words {
            ["destination", name] => {
                let location = format!("/{name}").parse().expect("a path");
                ProtectionChange::CreateDestination {
                    name: name.to_owned(),
                    spec: DestinationSpec::new(location, SecretPayload::new("password")),
                }
            }
            ["fault", node, kind] => {
                let fault = match kind {
                    "holder" => Fault::Holder,
                    "source" => Fault::Source,
                    "image" => Fault::Image,
                    _ => panic!("no such fault: {kind}"),
                };
                self.disks.replica_faults.insert(node.to_owned(), fault);
                return Reply::Done;
            }
            ["cluster", policy] => return self.set_cluster_policy(policy),
            ["volume", name, ref settings @ ..] => {
                let value = |key: &str| settings.iter().find_map(|it| it.strip_prefix(key));
                ProtectionChange::UpdateVolume {
                    name: name.to_owned(),
                    replicate: value("replicate=").map_or(SettingChange::Remove, |it| {
                        SettingChange::Set(it.parse().expect("a setting"))
                    }),
                    backup: value("backup=").map_or(SettingChange::Remove, |it| {
                        SettingChange::Set(it.parse().expect("a setting"))
                    }),
                }
            }
            ["failover", name, ref flags @ ..] => return self.fail_over(name, flags == ["force"]),
            _ => panic!("no such command: {words:?}"),
        };
        self.protect(change)
    }

    fn set_cluster_policy(&mut self, policy: &str) -> Reply {
        let cluster = self.state.cluster().expect("a cluster");
        let version = cluster.meta.version;
        let mut spec = cluster.spec.clone();
        spec.swarmr.get_or_insert_default().backup = Some(policy.parse().expect("a policy"));
        self.propose(Op::UpdateCluster {
            version,
            spec: Box::new(spec),
            worker_token: None,
            manager_token: None,
            unlock_key: None,
        })
    }

    fn fail_over(&mut self, name: &str, force: bool) -> Reply {
        let checked = self
            .state
            .failover_plan(name, None, force)
            .and_then(|plan| {
                check_failover(&self.state, &plan, self.time())?;
                Ok(plan)
            });
        match checked {
            Ok(plan) => self.protect(ProtectionChange::Failover {
                name: name.to_owned(),
                node: plan.to,
                snapshot_at: plan.snapshot_at,
                force,
            }),
            Err(rejected) => Reply::Rejected(rejected),
        }
    }

    /// One line for each destination and each protected volume.
    pub(crate) fn protection(&self) -> String {
        let mut text = String::new();
        for destination in self.state.destinations() {
            let status = describe_backup(&destination.cluster_backup);
            let _ = writeln!(text, "  the state to {}{status}", destination.name);
        }
        for record in self.state.protections() {
            let node = self.state.volume_node(&record.name);
            let node = node.map_or_else(|| "no node".to_owned(), |it| self.node_name(it));
            let _ = write!(text, "  {} on {node}", record.name);
            for (holder, replica) in &record.replicas {
                let kind = if replica.is_retiring {
                    "retiring"
                } else {
                    "replica"
                };
                let holder = self.node_name(*holder);
                let _ = write!(text, ", {kind} {holder} {}", time(replica.snapshot_at));
            }
            let _ = writeln!(text, "{}", describe_backup(&record.backup));
            if let Some(problem) = &record.problem {
                let _ = writeln!(text, "    {problem}");
            }
        }
        text
    }
}

fn describe_backup(status: &BackupStatus) -> String {
    if status.since.is_none() {
        return String::new();
    }
    let due = if status.run.is_some() { ", due" } else { "" };
    let verified = time(status.last_verified);
    format!(
        ", backup {}, verified {verified}{due}",
        time(status.last_success)
    )
}

fn time(at: Option<Timestamp>) -> String {
    at.map_or_else(|| "never".to_owned(), clock)
}
