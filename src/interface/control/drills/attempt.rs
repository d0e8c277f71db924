//! One attempt at a drill: restore, start, check, clean up, and record the result.

use std::time::Duration;

use swarmr_api_types::format::load::bytes;
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::protection::SnapshotCommand;
use swarmr_spec::{Nanos, NetworkId, NodeId, ServiceId, ServiceSpec, TaskId, image};
use swarmr_state::objects::drill::{Drill, DrillResult, DrillStep, RunningDrill, TestedBackup};
use swarmr_state::objects::protection::RepositoryAccess;
use swarmr_state::{Op, RegistryAuth, State};
use tokio::time::{Instant, sleep};

use super::cleanup::remove_leftovers;
use super::isolate::Isolation;
use super::plan::{self, Group, Member};
use super::stream::NodeStream;
use super::{DrillError, PASS_INTERVAL, leads, propose, step};
use crate::backups::{BackupError, StoredBackup, newest_backups};
use crate::daemon::Control;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum time between two reports within one step, because each is a log entry.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const COMMAND_RETRY: Duration = Duration::from_secs(2);
const WARNINGS_MAX: usize = 50;

struct Attempt<'a> {
    control: &'a dyn Control,
    stack: &'a str,
    running: RunningDrill,
    reported_at: Instant,
    result: DrillResult,
}

/// The copy of a service.
struct ServiceCopy<'a> {
    member: &'a Member,
    id: ServiceId,
    node: NodeId,
}

enum Readiness {
    Ready(Vec<TaskId>),
    Waiting(String),
}

/// Runs a drill until it ends, its stack is removed, or this manager stops leading.
pub(super) async fn run(control: &dyn Control, drill: &Drill) -> Result<(), DrillError> {
    let number = rand::random();
    let attempt = Attempt {
        control,
        stack: &drill.stack,
        running: RunningDrill {
            attempt: number,
            progress: "removing the objects of earlier drills".to_owned(),
        },
        reported_at: Instant::now(),
        result: DrillResult {
            request: drill.request,
            ..DrillResult::default()
        },
    };
    propose(
        control,
        step(&drill.stack, DrillStep::Begin(attempt.running.clone())),
    )
    .await?;
    let is_current = || {
        control
            .local_state()
            .drill(&drill.stack)
            .is_some_and(|it| it.attempt() == Some(number))
    };
    let replaced = async {
        while leads(control) && is_current() {
            sleep(PASS_INTERVAL).await;
        }
    };
    tokio::select! {
        result = attempt.complete() => result,
        () = replaced => Ok(()),
    }
}

impl Attempt<'_> {
    async fn complete(mut self) -> Result<(), DrillError> {
        let attempt = self.running.attempt;
        // What remains takes only space, and is tried again below.
        let _ = remove_leftovers(self.control, None).await;
        self.result.error = match self.test().await {
            Err(error @ DrillError::Interrupted(_)) => return Err(error),
            tested => tested.err().map(|it| it.to_string()),
        };
        self.report("removing the temporary objects".to_owned())
            .await?;
        let warnings = &mut self.result.warnings;
        warnings.sort();
        warnings.dedup();
        if warnings.len() > WARNINGS_MAX {
            let omitted = warnings.split_off(WARNINGS_MAX).len();
            warnings.push(format!("{omitted} more warnings are omitted"));
        }
        if let Err(error) = remove_leftovers(self.control, Some(attempt)).await {
            tracing::warn!(%error, "cannot remove the objects of a drill");
            warnings.push("some temporary objects are left; the leader keeps removing them, and logs the reason".to_owned());
        }
        let result = self.result;
        propose(
            self.control,
            step(self.stack, DrillStep::Finish { attempt, result }),
        )
        .await
    }

    async fn test(&mut self) -> Result<(), DrillError> {
        let started_at = Instant::now();
        let state = self.control.local_state();
        let groups = plan::groups(&state, self.stack, &mut self.result.warnings)?;
        let backups = self.find_backups(&state, &groups).await?;
        let isolation = Isolation {
            namespace: state.namespace_of(&format!("{}_", self.stack)).to_owned(),
            attempt: self.running.attempt,
            network: NetworkId::from_bits(self.control.fresh_id()),
            services: groups
                .iter()
                .flat_map(Group::started)
                .map(|it| it.service.name().to_owned())
                .collect(),
        };
        drop(state);
        let spec = Box::new(isolation.network_spec());
        propose(
            self.control,
            Op::CreateNetwork {
                id: isolation.network,
                spec,
            },
        )
        .await?;

        let mut copies = Vec::new();
        for group in &groups {
            let own = Vec::from_iter(
                backups
                    .iter()
                    .filter(|(access, _)| group.volumes.contains(&access.volume)),
            );
            let size = own
                .iter()
                .filter_map(|(_, it)| it.size)
                .fold(0, u64::saturating_add);
            let node = self.choose_node(group, size).await?;
            for (access, backup) in own {
                let volume = isolation.name(&access.volume);
                self.control.local_state().check_volume_quota(&volume)?;
                let restored = self.restore(node, volume, access, backup).await;
                restored.map_err(|error| self.restore_error(access, error))?;
            }
            for member in &group.members {
                if let Some(spec) = isolation.service(&member.service.spec, node) {
                    let id = self.start(member, spec, &isolation).await?;
                    copies.push(ServiceCopy { member, id, node });
                }
            }
        }
        self.wait_until_ready(&copies).await?;
        let millis = i64::try_from(started_at.elapsed().as_millis()).ok();
        self.result.recovery_time = millis.map(Nanos::from_millis);
        for copy in &copies {
            for task in self.wait_until_ready(std::slice::from_ref(copy)).await? {
                self.check(copy, task).await?;
            }
        }
        // A check may have crashed a service.
        self.wait_until_ready(&copies).await.map(drop)
    }

    async fn find_backups(
        &mut self,
        state: &State,
        groups: &[Group],
    ) -> Result<Vec<(RepositoryAccess, StoredBackup)>, DrillError> {
        self.report("listing the backups".to_owned()).await?;
        let volumes = Vec::from_iter(groups.iter().flat_map(|it| it.volumes.clone()));
        let backups = newest_backups(state, &volumes)
            .await
            .map_err(|error| listing_error(state, &volumes, &error))?;
        if backups.iter().all(|(_, it)| it.is_empty) {
            return Err(DrillError::NothingToRestore);
        }
        for (access, backup) in &backups {
            let volume = access.volume.clone();
            if backup.is_empty {
                // A database that starts on an empty volume is healthy, so only a command can tell.
                let mut users = groups
                    .iter()
                    .flat_map(Group::started)
                    .filter(|it| it.volumes.contains(&volume));
                if users.all(|it| it.test.command.is_empty()) {
                    return Err(DrillError::EmptyBackup(volume));
                }
                self.result
                    .warnings
                    .push(format!("the backup of volume {volume} is empty"));
            }
            self.result.backups.push(TestedBackup {
                volume,
                destination: access.destination.clone(),
                time: backup.time,
            });
        }
        Ok(backups)
    }

    async fn choose_node(&self, group: &Group, size: u64) -> Result<NodeId, DrillError> {
        let state = self.control.local_state();
        let nodes = Vec::from_iter(state.nodes().filter(|it| it.takes_tasks()).map(|it| it.id));
        let loads = self.control.loads(&nodes).await.unwrap_or_default();
        group.choose_node(&state, &loads, size)
    }

    /// The volume is new, so unlike other restores this one has no service to stop and no binding to change.
    async fn restore(
        &mut self,
        node: NodeId,
        volume: String,
        access: &RepositoryAccess,
        backup: &StoredBackup,
    ) -> Result<(), DrillError> {
        let activity = format!("restoring volume {}", access.volume);
        self.report(activity.clone()).await?;
        let request = ArchiveMessage::RestoreBackup {
            volume,
            repository: Box::new(access.clone()),
            backup: backup.id.clone(),
            stop: false,
            force: false,
            keep_as: None,
            stack: None,
        };
        let mut stream = NodeStream::open(self.control, node, &request).await?;
        let ArchiveMessage::Ready { .. } = stream.receive().await? else {
            return Err(stream.out_of_order());
        };
        loop {
            match stream.receive().await? {
                ArchiveMessage::Progress { done, total } => {
                    self.update(format!(
                        "{activity}: {} of {}",
                        bytes(Some(done)),
                        bytes(Some(total))
                    ))
                    .await?;
                }
                ArchiveMessage::Ready { .. } => stream.send(&ArchiveMessage::Proceed).await?,
                ArchiveMessage::Proceed => {}
                ArchiveMessage::End => return Ok(()),
                _ => return Err(stream.out_of_order()),
            }
        }
    }

    fn restore_error(&mut self, access: &RepositoryAccess, error: DrillError) -> DrillError {
        if !matches!(error, DrillError::Node { .. }) {
            return error;
        }
        self.result.unreadable_volume = Some(access.volume.clone());
        DrillError::Restore {
            volume: access.volume.clone(),
            reason: access.conceal(&error.to_string()),
        }
    }

    async fn start(
        &self,
        member: &Member,
        spec: ServiceSpec,
        isolation: &Isolation,
    ) -> Result<ServiceId, DrillError> {
        let id = ServiceId::from_bits(self.control.fresh_id());
        let mounted = self.control.local_state().slot_volumes(id, &spec).concat();
        for volume in &member.volumes {
            let restored = isolation.name(volume);
            if !mounted.iter().any(|it| it.name == restored) {
                return Err(member.error(format!("would not mount volume {volume}, whose name comes from a template; use only the service's name and the slot in it")));
            }
        }
        let registry = image::registry(&spec.task_template.container_spec.image).to_owned();
        let auth = member.service.logins.get(&registry).cloned();
        let login = auth.map(|auth| RegistryAuth { registry, auth });
        let spec = Box::new(spec);
        propose(self.control, Op::CreateService { id, spec, login }).await?;
        Ok(id)
    }

    /// Returns the tasks once all are ready. The longest timeout applies, because copies wait for each other.
    async fn wait_until_ready(
        &mut self,
        copies: &[ServiceCopy<'_>],
    ) -> Result<Vec<TaskId>, DrillError> {
        let limit = copies
            .iter()
            .map(|it| it.member.test.timeout())
            .max()
            .unwrap_or_default();
        let deadline = Instant::now() + limit.to_std();
        loop {
            let state = self.control.local_state();
            let mut ready = Vec::new();
            let mut waiting = None;
            for copy in copies {
                match copy.readiness(&state)? {
                    Readiness::Ready(tasks) => ready.extend(tasks),
                    Readiness::Waiting(reason) => waiting = waiting.or(Some((copy.member, reason))),
                }
            }
            let Some((member, reason)) = waiting else {
                return Ok(ready);
            };
            if Instant::now() >= deadline {
                return Err(member.error(format!(
                    "is not healthy after {limit} (x-swarmr.backup_test.timeout): {reason}"
                )));
            }
            self.update(format!(
                "waiting for service {}: {reason}",
                member.service.name()
            ))
            .await?;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn check(&mut self, copy: &ServiceCopy<'_>, task: TaskId) -> Result<(), DrillError> {
        let Member {
            service,
            test,
            volumes,
            ..
        } = copy.member;
        let name = service.name();
        self.report(format!("checking service {name}")).await?;
        let options = service.spec.main_container().options;
        let has_probe = options.readiness_probe.is_some() || options.startup_probe.is_some();
        let command = SnapshotCommand {
            command: test.command.clone(),
            container: None,
            timeout: test.timeout(),
        };
        let request = ArchiveMessage::CheckTask { task, command };
        let deadline = Instant::now() + test.timeout().to_std();
        loop {
            let mut stream = NodeStream::open(self.control, copy.node, &request).await?;
            let (is_healthy, error) = loop {
                match stream.receive().await? {
                    ArchiveMessage::Progress { .. } => {}
                    ArchiveMessage::Checked { is_healthy, error } => {
                        break (is_healthy || has_probe, error);
                    }
                    _ => return Err(stream.out_of_order()),
                }
            };
            match error {
                None if !test.command.is_empty() || volumes.is_empty() => return Ok(()),
                None if !is_healthy => return Err(DrillError::NoCheck(name.to_owned())),
                None => {
                    self.result.warnings.push(format!("service {name} has only a health check, which blank data may pass too; add x-swarmr.backup_test.command"));
                    return Ok(());
                }
                Some(error) if is_healthy || Instant::now() >= deadline => {
                    return Err(copy
                        .member
                        .error(format!("failed its check command: {error}")));
                }
                // Without a health check, the application may still be starting.
                Some(error) => {
                    self.update(format!("repeating the check of service {name}: {error}"))
                        .await?
                }
            }
            sleep(COMMAND_RETRY).await;
            copy.readiness(&self.control.local_state())?;
        }
    }

    async fn report(&mut self, progress: String) -> Result<(), DrillError> {
        self.running.progress = progress;
        self.reported_at = Instant::now();
        propose(
            self.control,
            step(self.stack, DrillStep::Progress(self.running.clone())),
        )
        .await
    }

    /// Like [`Self::report`], for a text that may change all the time.
    async fn update(&mut self, progress: String) -> Result<(), DrillError> {
        if progress == self.running.progress || self.reported_at.elapsed() < REPORT_INTERVAL {
            return Ok(());
        }
        self.report(progress).await
    }
}

impl ServiceCopy<'_> {
    /// Fails if a task has ended, because none is restarted.
    fn readiness(&self, state: &State) -> Result<Readiness, DrillError> {
        let service = state
            .service(self.id)
            .ok_or_else(|| self.member.error("was removed".to_owned()))?;
        if let Some(task) = state.tasks_of(self.id).find(|it| it.ended_by_itself()) {
            return Err(self.member.error(match task.status.err.as_str() {
                "" => "exited".to_owned(),
                error => format!("failed: {error}"),
            }));
        }
        let mut ready = Vec::new();
        for task in state.newest_tasks(self.id).into_values() {
            if !task.is_serving() {
                let waiting = task.waiting.as_ref().map(ToString::to_string);
                let unready = task
                    .detail()
                    .map(|it| it.reason.clone())
                    .filter(|it| !it.is_empty());
                let message = match task.status.err.as_str() {
                    "" => task.status.message.as_str().to_owned(),
                    error => error.to_owned(),
                };
                return Ok(Readiness::Waiting(waiting.or(unready).unwrap_or(message)));
            }
            ready.push(task.id);
        }
        if Some(ready.len() as u64) < service.spec.replicas() {
            return Ok(Readiness::Waiting("its tasks are being created".to_owned()));
        }
        Ok(Readiness::Ready(ready))
    }
}

fn listing_error(state: &State, volumes: &[String], error: &BackupError) -> DrillError {
    if matches!(error, BackupError::Busy) {
        return DrillError::Interrupted(error.to_string());
    }
    let repositories = volumes
        .iter()
        .filter_map(|it| state.repository_access(&state.backup_policy(it)?.destination, it));
    DrillError::Listing(repositories.fold(error.to_string(), |text, access| access.conceal(&text)))
}
