//! The checks of a run: after each step, when the faults have ended, and at the end.

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use swarmr_api_types::volume::{DeletedVolume, Volume};
use testhosts::eventually;

use super::cluster::{Fault, HOSTS};
use super::engine::{Container, FIND_ROWS, Rows, parse_rows};
use super::model::{Desired, Model, Violation};
use super::run::Run;
use super::workload::Workload;
use crate::cluster::helpers::{WAIT_LIMIT, text};
use crate::cluster::replicas::now;

impl Run {
    /// Writes a row through every running container, and checks what the current tasks see.
    pub(super) fn write_to_all(&mut self) -> Result<()> {
        for workload in self.workloads() {
            let model = &self.models[&workload];
            // Users wait a moment for their application. In a calm cluster, they wait until it answers.
            let time_limit = match model.desired {
                Desired::Running if self.is_undisturbed && !model.may_wait => self.step_timeout(),
                Desired::Running => self.step_timeout() / 20,
                _ => std::time::Duration::ZERO,
            };
            let written = eventually("the workload answers", time_limit, || {
                self.wake(workload);
                match self.write(workload, 1) {
                    Ok(None) => Err(anyhow!("it does not")),
                    result => Ok(result),
                }
            });
            written.unwrap_or(Ok(None))?;
        }
        Ok(())
    }

    /// Writes new rows through each of a workload's containers. Returns the rows that its current task
    /// sees, if that answers.
    pub(super) fn write(&mut self, workload: Workload, count: u32) -> Result<Option<Rows>> {
        let mut current = None;
        for (host, container) in self.containers(workload) {
            let rows: Rows = (self.last_row + 1..=self.last_row + count).collect();
            self.last_row += count;
            let was_current = self.is_current(workload, host, &container);
            let engine = self.cluster.engine;
            let Ok(seen) = engine.write_and_read(
                &self.cluster.hosts[host],
                &container,
                workload.volume(),
                &rows,
            ) else {
                continue;
            };
            let is_current = was_current && !self.model(workload).has_pending_change;
            let note = if is_current { "" } else { ", not current" };
            self.note(&format!(
                "    {workload:?} wrote row {} on h{}{note}",
                self.last_row,
                host + 1
            ));
            let model = self.model(workload);
            if is_current && let Err((violation, wrong)) = model.check_view(&seen) {
                return Err(violation)
                    .context(format!("{workload:?} on h{}, rows {wrong:?}", host + 1));
            }
            model.acknowledge(&rows, is_current, now());
            if was_current {
                current = Some(seen);
            }
        }
        Ok(current)
    }

    pub(super) fn containers(&self, workload: Workload) -> Vec<(usize, Container)> {
        let mut found = Vec::new();
        for host in (0..HOSTS).filter(|host| self.has_engine(*host)) {
            let containers = self
                .cluster
                .engine
                .containers(&self.cluster.hosts[host], workload.volume());
            found.extend(
                containers
                    .into_iter()
                    .flatten()
                    .map(|container| (host, container)),
            );
        }
        found
    }

    /// Returns whether both the user and the cluster want the container's task to run, where it does.
    fn is_current(&self, workload: Workload, host: usize, container: &Container) -> bool {
        let should_run = |task: Value| text(&task, "/DesiredState") == "running";
        self.models[&workload].desired == Desired::Running
            && self
                .cluster
                .get(&format!("/tasks/{}", container.task))
                .is_ok_and(should_run)
            && self
                .volume(workload)
                .is_ok_and(|it| text(&it, "/Node") == self.cluster.hosts[host].name())
    }

    pub(super) fn volume(&self, workload: Workload) -> Result<Value> {
        self.cluster
            .get(&format!("/swarmr/v1/volumes/{}", workload.volume()))
    }

    fn workloads(&self) -> Vec<Workload> {
        self.models.keys().copied().collect()
    }

    pub(super) fn check_stopped(&self, workload: Workload) -> Result<()> {
        let containers = self.containers(workload);
        ensure!(
            containers.is_empty(),
            "{workload:?} still runs: {containers:?}"
        );
        Ok(())
    }

    /// Checks the rows of a backup that has exited with 0. `before` is the model at its start.
    pub(super) fn check_backup(
        &mut self,
        workload: Workload,
        before: &Model,
        rows: &Rows,
    ) -> Result<()> {
        let missing = &before.visible - rows;
        // Until the nodes have reported, a restored manager cannot know that its copy is outdated.
        let is_copy_known = !before.may_wait && !before.has_pending_change;
        // A slow backup that began late may have read what a following step put there.
        let is_overtaken = self.model(workload).generation != before.generation
            && rows.is_disjoint(&before.visible);
        if is_copy_known && !missing.is_empty() && !is_overtaken {
            return Err(Violation::IncompleteBackup)
                .context(format!("{workload:?}, rows {missing:?}"));
        }
        Ok(())
    }

    /// Checks that each fault of an engine or a disk is reported as a condition of its node.
    pub(super) fn check_conditions(&self) -> Result<()> {
        // A node that is cut off reports nothing, and without a quorum nothing is recorded.
        let hides_conditions = |fault: Fault| {
            matches!(
                fault,
                Fault::DaemonKilled | Fault::Partitioned | Fault::Cut { .. }
            )
        };
        if self
            .faults
            .iter()
            .any(|(fault, _)| hides_conditions(*fault))
        {
            return Ok(());
        }
        for (fault, host) in &self.faults {
            let Some(condition) = fault.condition() else {
                continue;
            };
            let reported = eventually(
                &format!("h{} reports {fault:?}", host + 1),
                WAIT_LIMIT,
                || {
                    // A step may have deleted files since the disk was filled.
                    if !fault.affects_engine() {
                        self.cluster.inject(*fault, *host)?;
                    }
                    let node = self.cluster.get(&format!("/nodes/h{}", host + 1))?;
                    let conditions = node["Swarmr"]["Conditions"].to_string();
                    ensure!(conditions.contains(condition), "it has {conditions}");
                    Ok(())
                },
            );
            reported.context(Violation::FalseHealth)?;
            let status = self.cluster.run("swarmr status", WAIT_LIMIT)?.stdout;
            if status.contains("The cluster is healthy") {
                return Err(Violation::FalseHealth).context(format!("{fault:?} on h{}", host + 1));
            }
        }
        Ok(())
    }

    /// Ends all faults, and checks that every workload converges or names what it waits for.
    pub(super) fn settle(&mut self) -> Result<()> {
        self.repair(|_| true)?;
        for backup in std::mem::take(&mut self.slow_backups) {
            let output = backup.client.join().unwrap()?;
            if output.succeeded() {
                self.check_backup(backup.workload, &backup.before, &parse_rows(&output.stdout))?;
            }
        }
        let is_idle = eventually("all nodes work, and no volume moves", WAIT_LIMIT, || {
            self.cluster.wait_for_nodes()?;
            if self
                .cluster
                .nodes()?
                .iter()
                .any(|it| text(it, "/Spec/Availability") != "active")
            {
                self.cluster
                    .run("swarmr node activate h1 h2 h3", WAIT_LIMIT)?
                    .ok()?;
            }
            for node in self.cluster.nodes()? {
                let conditions = &node["Swarmr"]["Conditions"];
                ensure!(conditions.is_null(), "a node reports {conditions}");
            }
            let volumes = self.cluster.get("/swarmr/v1/volumes")?;
            let volumes: Vec<Volume> = serde_json::from_value(volumes["Volumes"].clone())?;
            let moving = volumes.iter().find_map(|it| it.moving.as_ref());
            ensure!(moving.is_none(), "{moving:?}");
            Ok(())
        });
        is_idle.context(Violation::NotConverged)?;
        self.check_managers()?;
        for workload in self.workloads() {
            let converged = eventually("it converges", WAIT_LIMIT, || self.convergence(workload));
            let is_running = converged.context(Violation::NotConverged)??;
            let model = self.model(workload);
            if is_running {
                model.has_pending_change = false;
                model.is_lost = false;
                // One replica can run while the other waits.
                model.may_wait &= workload == Workload::Replica;
            }
        }
        self.check_built_stack()?;
        self.check_serving()?;
        self.is_undisturbed = true;
        Ok(())
    }

    /// Fails while a workload has not converged. The inner result is whether it runs, or a violation.
    fn convergence(&mut self, workload: Workload) -> Result<Result<bool>> {
        match self.model(workload).desired {
            Desired::Unknown => return Ok(Ok(false)),
            Desired::Absent | Desired::Stopped => {
                return self.check_stopped(workload).map(|()| Ok(false));
            }
            Desired::Running => {}
        }
        self.wake(workload);
        match self.write(workload, 1) {
            Ok(None) => {}
            result => return Ok(result.map(|_| true)),
        }
        let status = self.cluster.run("swarmr status", WAIT_LIMIT)?.stdout;
        if status.contains("The cluster is healthy") {
            return Err(Violation::FalseHealth).context(format!("{workload:?} does not answer"));
        }
        let script = format!(
            "swarmr service ps --no-trunc --format '{{{{.Error}}}}' {}",
            workload.service()
        );
        let reasons = self.cluster.run(&script, WAIT_LIMIT)?.stdout;
        let has_reason = ["volume", "claim"]
            .iter()
            .any(|word| reasons.contains(word));
        ensure!(
            has_reason && self.model(workload).may_wait,
            "{workload:?} does not answer\n{reasons}{status}"
        );
        self.note(&format!("    {workload:?} waits: {}", reasons.trim()));
        Ok(Ok(false))
    }

    /// Checks that each acknowledged row can be read from a task, a copy or a deleted volume.
    pub(super) fn check_recoverable(&mut self) -> Result<()> {
        if let Some(line) = self.cluster.log_lines("panicked").first() {
            return Err(Violation::Panicked).context(line.clone());
        }
        let evictions = self.cluster.log_lines("purged a deleted volume early");
        for workload in self.workloads() {
            let seen = self.write(workload, 1)?.unwrap_or_default();
            let mut missing = &self.model(workload).recoverable - &seen;
            // A low disk may evict deleted data, if that is announced.
            if evictions
                .iter()
                .any(|line| line.contains(workload.volume()))
            {
                continue;
            }
            let found = eventually("all rows are found", WAIT_LIMIT / 3, || {
                self.search(workload, &mut missing)
            });
            found.context(Violation::DataLost)?;
        }
        Ok(())
    }

    /// Removes the rows from `missing` that are in a copy or a deleted volume. Fails if any remain.
    fn search(&mut self, workload: Workload, missing: &mut Rows) -> Result<()> {
        let volume = workload.volume();
        let read =
            |node: &str| format!("swarmr volume backup --node {node} {volume} | {FIND_ROWS}");
        let mut scripts: Vec<String> = self
            .cluster
            .hosts
            .iter()
            .map(|host| read(host.name()))
            .collect();
        if self.can_undelete && !missing.is_empty() {
            let deleted: Vec<DeletedVolume> =
                serde_json::from_value(self.cluster.get("/swarmr/v1/deleted-volumes")?)?;
            let free = format!(
                "{{ {}; swarmr namespace inspect team || swarmr namespace create team || \
                 {{ swarmr volume rm team_pvc-app; swarmr volume release team_pvc-app; }}; }} &>/dev/null",
                workload.remove()
            );
            for DeletedVolume { id, node, .. } in deleted.iter().filter(|it| it.name == volume) {
                scripts.push(format!(
                    "{free}; swarmr volume undelete --force --id {id} {volume} && {}",
                    read(node)
                ));
            }
        }
        for script in scripts {
            if missing.is_empty() {
                break;
            }
            let output = self.command_within(0, &script, WAIT_LIMIT)?;
            *missing = &*missing - &parse_rows(&output.stdout);
        }
        ensure!(
            missing.is_empty(),
            "{workload:?} lacks the rows {missing:?}"
        );
        Ok(())
    }
}
