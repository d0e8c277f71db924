//! Asks the API how far a change has come.

use std::time::Duration;

use hyper::StatusCode;
use swarmr_api_types::format::capitalised;
use swarmr_api_types::operation::OperationKind;
use swarmr_api_types::protection::{RequestOutcome, Requested};
use swarmr_api_types::release::{ReleaseStatus, RollbackStatus};
use swarmr_api_types::service::HoldReason;
use swarmr_client::watch::{Line, Operation, ServiceWatch, WaitStatus};
use swarmr_client::{Client, ClientError, api};
use swarmr_compose::advice_with_keys;
use swarmr_http_server::InProcessClient;
use swarmr_spec::Timestamp;
use swarmr_spec::file::FileId;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::revision::RevisionCause;
use swarmr_state::{Service, State};

use super::{Outcome, Subject, Verdict, root_id};
use crate::parts::{path, restore_path};

/// The rest of the page waits meanwhile.
const DEADLINE: Duration = Duration::from_secs(3);

/// Fills in one outcome.
struct Judge<'a> {
    api: &'a InProcessClient,
    client: Client,
    state: &'a State,
    outcome: Outcome,
}

pub(super) async fn judge(api: &InProcessClient, subject: &Subject) -> Outcome {
    let state = api.state();
    let mut judge = Judge {
        api,
        client: api.client().with_deadline(DEADLINE),
        state: &state,
        outcome: Outcome::default(),
    };
    let judged = match subject {
        Subject::Service {
            name,
            id,
            operation,
            revision,
            since,
        } => {
            judge.outcome.title = match operation.run {
                Some(run) => format!("Run {run} of {name}"),
                None if operation.rollback_requested => format!("Rollback of {name}"),
                None => format!("Change of {name}"),
            };
            let service = state.find_service(name).ok();
            if !id.is_empty() && service.is_some_and(|it| it.id.to_string() != *id) {
                let reason = format!("Service {name} has been removed and created again since.");
                judge.conclude(Verdict::Unknown, reason);
                return judge.outcome;
            }
            judge
                .service(name, operation.clone(), *revision, *since)
                .await
        }
        Subject::Secret(name, version) => judge.secret(name, *version).await,
        Subject::Release(stack, number) => judge.release(stack, *number).await,
        Subject::Drain(node) => judge.drain(node).await,
        Subject::Operation(id) => judge.operation(*id).await,
        Subject::Backup(volume, id) => judge.backup(volume, *id).await,
        Subject::Root(former) => judge.root(former).await,
    };
    match judged {
        Ok(()) => {}
        Err(ClientError::Refused {
            status, message, ..
        }) if status.is_client_error() => {
            judge.conclude(Verdict::Unknown, message);
        }
        // An election may be in progress.
        Err(error) => judge.conclude(
            Verdict::Pending,
            format!("Its progress cannot be read: {error}"),
        ),
    }
    judge.outcome
}

impl Judge<'_> {
    fn conclude(&mut self, verdict: Verdict, reason: impl Into<String>) {
        self.outcome.verdict = verdict;
        self.outcome.reason = reason.into();
    }

    fn note(&mut self, note: impl Into<String>) {
        self.outcome.notes.push(note.into());
    }

    async fn service(
        &mut self,
        name: &str,
        operation: Operation,
        revision: u64,
        since: Timestamp,
    ) -> Result<(), ClientError> {
        let service = self.state.find_service(name).ok();
        if operation.run.is_none() && service.is_some_and(|it| has_changed_since(it, revision)) {
            self.conclude(
                Verdict::Unknown,
                format!("Service {name} has been changed again since."),
            );
            return Ok(());
        }
        let elapsed = (self.api.now() - since).to_std();
        let mut watch = ServiceWatch::new(name, operation);
        let progress = watch.poll(&self.client, elapsed).await?;
        self.outcome.lines = progress.lines;
        self.outcome.notes.extend(progress.notes);
        match progress.status.failure() {
            Some(reason) => self.conclude(Verdict::Failed, reason),
            None if progress.status == WaitStatus::Waiting => self.conclude(Verdict::Pending, ""),
            None => self.conclude(Verdict::Succeeded, ""),
        }
        if let Some(service) = service.filter(|_| self.outcome.verdict == Verdict::Failed) {
            let failed = self.state.tasks_of(service.id).filter(|it| it.has_failed());
            let newest = failed.max_by_key(|it| it.meta.created_at);
            self.outcome.culprit = newest.map(|it| (name.to_owned(), it.id));
        }
        Ok(())
    }

    /// Waits for one service after another, as the command does.
    async fn secret(&mut self, name: &str, version: u64) -> Result<(), ClientError> {
        self.outcome.title = format!("Rotation of secret {name}");
        let state = self.state;
        let secret = state.find_secret(name).ok();
        let Some(secret) = secret.filter(|it| it.number == version) else {
            self.conclude(
                Verdict::Unknown,
                "The secret has been replaced or removed since.",
            );
            return Ok(());
        };
        let id: FileId = secret.id.into();
        let since = secret.meta.created_at;
        let mut updated = Vec::new();
        for service in state.services() {
            let mut revisions = service.revisions.iter();
            let first = revisions.find(|it| it.spec.files().any(|file| file.id == id));
            if let Some(first) =
                first.filter(|_| service.job.is_none() && !service.spec.is_workload())
            {
                updated.push((service, first.number));
            }
        }
        self.conclude(Verdict::Succeeded, "");
        if updated.is_empty() {
            self.note(
                "The new value is stored. No running service mounts it, so none has tried it.",
            );
        }
        for (service, revision) in updated {
            let mut operation = Operation::update(None);
            let earlier = service.rollout.as_ref().filter(|it| it.started_at < since);
            operation.before = earlier.map(|it| it.started_at.to_string());
            self.service(service.name(), operation, revision, since)
                .await?;
            if self.outcome.verdict != Verdict::Succeeded {
                self.outcome.reason = format!("{}: {}", service.name(), self.outcome.reason);
                break;
            }
        }
        if self.outcome.verdict == Verdict::Failed {
            self.note("The new value stays stored, and the next deployment uses it. If it is wrong, rotate it again.");
        }
        Ok(())
    }

    async fn release(&mut self, stack: &str, number: u64) -> Result<(), ClientError> {
        self.outcome.title = format!("Release {number} of {stack}");
        let releases = match self.client.stack_releases(stack).await {
            Err(ClientError::Refused { status, .. }) if status == StatusCode::NOT_FOUND => {
                Vec::new()
            }
            releases => releases?,
        };
        let Some(release) = releases.iter().find(|it| it.release == number) else {
            if releases.is_empty() && number == 1 {
                self.conclude(Verdict::Failed, "");
                self.note(
                    "The stack was removed, as happens when its first release is rolled back.",
                );
            } else {
                self.conclude(Verdict::Unknown, "The release is no longer kept.");
            }
            return Ok(());
        };
        let verdict = match (release.status, release.hold) {
            (ReleaseStatus::Succeeded, _) => Verdict::Succeeded,
            // The step that the file asks for has succeeded, and the next is up to the user.
            (ReleaseStatus::Deploying, Some(HoldReason::Promotion)) => Verdict::Succeeded,
            (ReleaseStatus::Deploying, None) => Verdict::Pending,
            (ReleaseStatus::Failed, _) if release.in_progress => Verdict::Pending,
            _ => Verdict::Failed,
        };
        let explanation = advice_with_keys(&release.explanation());
        match release.status {
            ReleaseStatus::Superseded => {
                self.conclude(verdict, format!("superseded: {explanation}"))
            }
            ReleaseStatus::Deploying if release.hold.is_some() => {
                self.conclude(verdict, format!("on hold: {explanation}"));
            }
            // The lines have the reasons.
            ReleaseStatus::Deploying => self.conclude(verdict, ""),
            ReleaseStatus::Succeeded | ReleaseStatus::Failed => self.conclude(verdict, explanation),
        }
        let pending = release.pending.iter();
        self.outcome.lines = pending
            .map(|it| Line::plain(&it.name, advice_with_keys(&it.reason)))
            .collect();
        let failure = release.failure.as_ref();
        self.outcome.culprit = failure.and_then(|it| Some((it.service.clone(), it.task?)));
        let stored = self
            .state
            .stack_history(stack)
            .and_then(|it| it.release(number));
        if release.rollback == Some(RollbackStatus::Completed)
            && stored.is_some_and(|it| it.is_rotation)
        {
            self.note("The secret keeps its earlier value.");
        }
        Ok(())
    }

    async fn drain(&mut self, id: &str) -> Result<(), ClientError> {
        "Drain".clone_into(&mut self.outcome.title);
        if self.api.namespaces().is_some() {
            // The node would seem empty once the user's own tasks have left.
            self.conclude(
                Verdict::Unknown,
                "Only users of the whole cluster see all tasks of a node.",
            );
            return Ok(());
        }
        let node = self.client.call(api::nodes::inspect(id)).await?;
        self.outcome.title = format!("Drain of {}", node.name());
        let Some(drain) = node.swarmr.as_ref().and_then(|it| it.drain.as_ref()) else {
            let availability = node.spec.availability;
            self.conclude(
                Verdict::Failed,
                format!("The node's availability was changed to {availability}."),
            );
            return Ok(());
        };
        let tasks = drain.tasks.iter();
        self.outcome.lines = tasks
            .map(|it| Line::plain(&it.name, it.reason.clone()))
            .collect();
        if drain.tasks.is_empty() {
            self.conclude(Verdict::Succeeded, "The node runs no tasks.");
        } else if drain.is_kept_by_data() {
            self.conclude(
                Verdict::Failed,
                "The node keeps the tasks whose data is on its disk.",
            );
            for task in drain.tasks.iter().filter(|it| !it.global) {
                self.note(format!("{}: {}", task.name, task.reason));
            }
        }
        Ok(())
    }

    async fn operation(&mut self, id: u64) -> Result<(), ClientError> {
        self.outcome.title = format!("Operation {id}");
        let operation = self.client.operation(id).await?;
        let kind = capitalised(operation.kind.word());
        self.outcome.title = format!("{kind} of {}", operation.volume_names());
        let verdict = match operation.error.as_str() {
            _ if !operation.has_result() => Verdict::Pending,
            "" => Verdict::Succeeded,
            _ => Verdict::Failed,
        };
        self.conclude(verdict, operation.error.clone());
        self.outcome.lines = vec![Line::plain(&operation.status(), operation.message.clone())];
        if operation.total > 0 {
            let copied = Line::transfer("copied".to_owned(), operation.done, operation.total);
            self.outcome.lines.push(copied);
        }
        let failure = operation.failure.as_ref();
        self.outcome.culprit = failure.and_then(|it| Some((it.service.clone(), it.task?)));
        self.outcome.notes.clone_from(&operation.warnings);
        let mut names = operation
            .volumes
            .iter()
            .map(|it| self.state.namespace_of(&it.name));
        let may_change = names.all(|it| self.api.role_in(it) >= Some(ClientRole::Operator));
        let is_restore = matches!(
            operation.kind,
            OperationKind::Restore | OperationKind::Undelete
        );
        let kept = &operation.replaced_snapshot;
        if verdict == Verdict::Pending {
            let cancel = path(&["operations", &id.to_string(), "cancel"]);
            self.outcome.action = may_change.then_some(("Cancel it", cancel));
        } else if let Some(stack) = operation.stacks.first().filter(|_| !kept.is_empty()) {
            self.note(format!(
                "The data that it replaced is kept as snapshot {kept} of stack {stack}."
            ));
            self.outcome.action = may_change.then(|| ("Undo it", restore_path(stack, kept)));
        } else if is_restore
            && verdict == Verdict::Failed
            && operation.volumes.iter().all(|it| !it.replaced)
        {
            self.note("The volumes have their previous content.");
        }
        Ok(())
    }

    async fn root(&mut self, former: &str) -> Result<(), ClientError> {
        "Rotation of the root CA".clone_into(&mut self.outcome.title);
        let nodes = self.client.call(api::nodes::list()).await?;
        let swarm = self.client.call(api::swarm::inspect()).await?;
        if !swarm.has_one_root(&nodes) {
            let down = nodes.iter().filter(|it| it.is_down());
            let advice = || "is down: start it, or remove it".to_owned();
            self.outcome.lines = down.map(|it| Line::plain(it.name(), advice())).collect();
        } else if root_id(&swarm.tls_info.trust_root) == former {
            self.conclude(
                Verdict::Failed,
                "It was aborted, and the cluster keeps its root CA.",
            );
        } else {
            self.conclude(Verdict::Succeeded, "The join tokens have changed.");
        }
        Ok(())
    }

    async fn backup(&mut self, name: &str, id: u64) -> Result<(), ClientError> {
        self.outcome.title = format!("Backup of {name}");
        let volume = self.client.call(api::volumes::inspect(name)).await?;
        let requested = Requested {
            id,
            ..Requested::default()
        };
        match volume.backups.map(|it| requested.backup_outcome(&it.state)) {
            None => self.conclude(Verdict::Failed, "Its backups have been turned off."),
            Some(RequestOutcome::Waiting(reason)) => self.conclude(Verdict::Pending, reason),
            Some(RequestOutcome::Failed(error)) => self.conclude(Verdict::Failed, error),
            Some(RequestOutcome::Succeeded(time)) => {
                self.conclude(
                    Verdict::Succeeded,
                    format!("It has the data of {}.", time.whole_seconds()),
                );
            }
        }
        Ok(())
    }
}

/// Returns whether a user has given the service another spec after `revision`.
fn has_changed_since(service: &Service, revision: u64) -> bool {
    let mut later = service.revisions.iter().filter(|it| it.number > revision);
    later.any(|it| !matches!(it.cause, RevisionCause::RolledBackByItself { .. }))
}
