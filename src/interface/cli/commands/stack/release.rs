//! Begins a release when its turn has come, and follows it until the cluster has finished it.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::format::age;
use swarmr_api_types::operation::Operation;
use swarmr_api_types::release::{
    ReleaseFailure, ReleaseFailureKind, ReleaseStatus, RollbackStatus, StackRelease,
};
use swarmr_api_types::service::HoldReason;
use swarmr_client::api;
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan, label_of};
use swarmr_compose::advice_with_keys;
use swarmr_spec::Nanos;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::log_tail::log_tail;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, word};
use crate::progress::{PollTimer, RETRY_DELAY, RETRY_TIMEOUT};

/// How often in a row a plan may be outdated by the time that it is applied.
pub(super) const ATTEMPTS: usize = 20;

/// One that has failed already may need the release as its remedy.
fn is_starting_services(operation: &Operation) -> bool {
    operation.has_worked() && operation.error.is_empty()
}

/// One run of `stack deploy`, `stack diff`, `stack rollback` or `stack restore`.
pub(super) struct ReleaseCommand<'a> {
    pub(super) context: &'a Context,
    pub(super) stack: &'a str,
    pub(super) mode: DeployMode,
    pub(super) is_detached: bool,
    pub(super) is_quiet: bool,
    /// Applies to the wait for a turn, and again to the release.
    pub(super) timeout: Option<Nanos>,
    /// Whether the cluster fails the release at its timeout, and rolls it back.
    pub(super) always_rolls_back: bool,
}

impl ReleaseCommand<'_> {
    /// Returns the plan that was printed or applied.
    pub(super) async fn run(
        &self,
        plan: impl AsyncFn() -> Result<Plan, Failure>,
    ) -> Result<Plan, Failure> {
        let mut interrupt = signal(SignalKind::interrupt())
            .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
        let interrupted = |message: &str| {
            Failure::new(Exit::Interrupted, format!("interrupted: {message}"))
                .next(self.history_hint())
        };
        let (plan, number) = tokio::select! {
            begun = self.begin(plan) => begun?,
            _ = interrupt.recv() => return Err(interrupted("if the release has begun, the cluster finishes it")),
        };
        if let Some(number) = number.filter(|_| !self.is_detached) {
            tokio::select! {
                result = self.follow(number, &plan) => result?,
                _ = interrupt.recv() => return Err(interrupted(&format!("release {number} continues in the background"))),
            }
        }
        Ok(plan)
    }

    /// Also returns the release to follow, if there is one.
    async fn begin(
        &self,
        make_plan: impl AsyncFn() -> Result<Plan, Failure>,
    ) -> Result<(Plan, Option<u64>), Failure> {
        let deadline = self.deadline();
        let mut attempts = 0;
        loop {
            let is_starting = self
                .wait_for_operations(deadline, |it| it.blocks_deployments)
                .await?;
            let plan = make_plan().await?;
            // The release would end the operation before its services are back.
            if is_starting && !plan.supersedes() {
                self.wait_for_operations(deadline, is_starting_services)
                    .await?;
                continue;
            }
            let number = if self.mode == DeployMode::DryRun {
                if let Some(ahead) = plan.release_ahead() {
                    self.context.say(&format!(
                        "{} has not finished, so the plan may change",
                        self.describe(ahead)
                    ));
                }
                None
            } else if let Some(identical) = plan.identical_release() {
                self.note(&format!("{} has the same specs", self.describe(identical)));
                Some(identical.release)
            } else if let Some(ahead) = plan.release_ahead() {
                self.wait_for_turn(ahead, deadline).await?;
                attempts = 0;
                continue;
            } else if plan.has_changes() || (plan.needs_release() && !self.is_detached) {
                attempts += 1;
                match plan.apply(&self.context.client).await {
                    Err(error) if error.is_stale() && attempts < ATTEMPTS => {
                        sleep(RETRY_DELAY).await;
                        continue;
                    }
                    Err(_) if attempts < ATTEMPTS && self.is_blocked().await => continue,
                    applied => Some(applied?),
                }
            } else {
                None
            };
            let reported = self.report(&plan);
            // Once a release has begun, a closed pipe must not decide the exit code.
            if number.is_none() {
                reported?;
            }
            return Ok((plan, number));
        }
    }

    fn report(&self, plan: &Plan) -> Result<(), Failure> {
        let mut change_log = ChangeLog::new(self.context, self.mode, self.is_quiet);
        plan.report(&mut change_log)
            .map_err(|error| Failure::from_stdout_error(&error))?;
        match plan.preview.rollback_to {
            Some(to) => self.report_rollback(to, plan.has_changes()),
            None if !plan.has_changes() => self.report_unchanged(&plan.preview.unconverged),
            None => {}
        }
        Ok(())
    }

    fn report_rollback(&self, to: u64, has_changes: bool) {
        let stack = self.stack;
        self.note(&match self.mode {
            _ if !has_changes => {
                format!("nothing to change: stack {stack} already has the specs of release {to}")
            }
            DeployMode::DryRun => format!("stack {stack} would return to release {to}"),
            DeployMode::Apply => format!("stack {stack} is returning to release {to}"),
        });
    }

    fn report_unchanged(&self, unconverged: &[String]) {
        if unconverged.is_empty() {
            self.note("nothing to change");
        } else {
            self.note(&format!(
                "the specs are up to date, but these services have not converged: {}",
                unconverged.join(", ")
            ));
        }
    }

    /// The cluster refuses a release that does not fit, so an error here counts as no operation.
    async fn operations(&self) -> Vec<Operation> {
        let query = [("stack", self.stack), ("active", "true")];
        let listed = self.context.client.operations(&query).await;
        listed.ok().flatten().unwrap_or_default()
    }

    async fn is_blocked(&self) -> bool {
        let operations = self.operations().await;
        operations.iter().any(|it| it.blocks_deployments)
    }

    /// Waits while an operation on the stack's volumes is ahead. Returns whether one is starting services.
    async fn wait_for_operations(
        &self,
        deadline: Option<Instant>,
        is_ahead: fn(&Operation) -> bool,
    ) -> Result<bool, Failure> {
        if self.mode == DeployMode::DryRun {
            return Ok(false);
        }
        let mut shown = None;
        let timer = PollTimer::start();
        loop {
            let operations = self.operations().await;
            let Some(ahead) = operations.iter().rfind(|it| is_ahead(it)) else {
                return Ok(operations.iter().any(is_starting_services));
            };
            let (kind, id) = (ahead.kind.word(), ahead.id);
            let hint = format!("\"swarmr operation cancel {id}\" cancels it");
            if shown.replace(id) != Some(id) {
                let volumes = ahead.volume_names();
                self.context
                    .say(&format!("waiting for {kind} {id} of {volumes}; {hint}"));
            }
            if deadline.is_some_and(|it| Instant::now() >= it) {
                let message =
                    format!("timed out: {kind} {id} has not finished, so nothing was changed");
                return Err(Failure::new(Exit::TimedOut, message).next(format!("{hint}.")));
            }
            timer.tick().await;
        }
    }

    pub(super) async fn wait_for_turn(
        &self,
        ahead: &StackRelease,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let description = self.describe(ahead);
        self.context.say(&format!(
            "waiting for {description}; a deployment with --supersede replaces it"
        ));
        let mut shown = BTreeMap::new();
        let timer = PollTimer::start();
        while let Some(release) = self
            .poll(ahead.release)
            .await?
            .filter(StackRelease::blocks_deployments)
        {
            self.show_pending(&release, &mut shown);
            if deadline.is_some_and(|it| Instant::now() >= it) {
                let message =
                    format!("timed out: {description} has not finished, so nothing was changed");
                return Err(Failure::new(Exit::TimedOut, message)
                    .next("Try again later, or deploy with --supersede."));
            }
            timer.tick().await;
        }
        Ok(())
    }

    /// Succeeds only if this release does, or reaches a step that awaits promotion.
    async fn follow(&self, number: u64, plan: &Plan) -> Result<(), Failure> {
        let deadline = self.deadline().filter(|_| !self.always_rolls_back);
        let mut shown = BTreeMap::new();
        let mut failed: Option<(StackRelease, SafeText)> = None;
        let timer = PollTimer::start();
        loop {
            let Some(release) = self.poll(number).await? else {
                // The history goes with the stack, as after the rollback of a first deployment.
                if failed.is_none() && !plan.has_services() {
                    return Ok(());
                }
                return Err(match failed {
                    Some((release, log)) => {
                        self.failure(&release, &log).next("The stack was removed.")
                    }
                    None => Failure::new(
                        Exit::Conflict,
                        format!(
                            "stack {} was removed before release {number} had finished",
                            self.stack
                        ),
                    ),
                });
            };
            let is_late = deadline.is_some_and(|it| Instant::now() >= it);
            match release.status {
                ReleaseStatus::Succeeded => {
                    self.show_converged(&release, &mut shown);
                    if !release.message.is_empty() {
                        self.context.say(&format!("warning: {}", release.message));
                    }
                    self.show_task_warnings().await;
                    return Ok(());
                }
                ReleaseStatus::Superseded => {
                    let message = format!("release {number} was superseded: {}", release.message);
                    return Err(Failure::new(Exit::Conflict, message).next(self.history_hint()));
                }
                ReleaseStatus::Failed => {
                    let log = match failed {
                        Some((_, log)) => log,
                        None => self.begin_failure(&release).await,
                    };
                    if !release.in_progress || is_late {
                        return Err(self.failure(&release, &log));
                    }
                    self.show_pending(&release, &mut shown);
                    failed = Some((release, log));
                }
                ReleaseStatus::Deploying if release.hold.is_some() => return self.held(&release),
                ReleaseStatus::Deploying if is_late => return Err(self.timed_out(&release)),
                ReleaseStatus::Deploying => {
                    self.show_converged(&release, &mut shown);
                    self.show_pending(&release, &mut shown);
                }
            }
            timer.tick().await;
        }
    }

    /// Returns `None` if the release is no longer kept. It outlasts an election or a restart of the daemon.
    async fn poll(&self, number: u64) -> Result<Option<StackRelease>, Failure> {
        let started = Instant::now();
        loop {
            match self
                .context
                .client
                .stack_releases(self.stack)
                .await
                .map_err(Failure::from)
            {
                Ok(releases) => return Ok(releases.into_iter().find(|it| it.release == number)),
                Err(failure) if failure.exit == Exit::NotFound => return Ok(None),
                Err(failure)
                    if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
                        && started.elapsed() < RETRY_TIMEOUT =>
                {
                    sleep(RETRY_DELAY).await
                }
                Err(failure) => {
                    return Err(failure.next(format!(
                        "The cluster finishes release {number} by itself. {}",
                        self.history_hint()
                    )));
                }
            }
        }
    }

    /// `shown` has the reasons that were printed for each service that has not converged.
    fn show_pending(&self, release: &StackRelease, shown: &mut BTreeMap<String, BTreeSet<String>>) {
        for service in &release.pending {
            // Each restart has another time in its reason.
            let wording = service.reason.replace(|it: char| it.is_ascii_digit(), "");
            if shown
                .entry(service.name.clone())
                .or_default()
                .insert(wording)
            {
                self.note(&format!(
                    "service {}: {}",
                    service.name,
                    advice_with_keys(&service.reason)
                ));
            }
        }
    }

    fn show_converged(
        &self,
        release: &StackRelease,
        shown: &mut BTreeMap<String, BTreeSet<String>>,
    ) {
        shown.retain(|name, _| {
            let is_pending = release.pending.iter().any(|it| it.name == *name);
            if !is_pending {
                self.note(&format!("service {name} converged"));
            }
            is_pending
        });
    }

    /// Warns about closed ports and images that could not be refreshed.
    async fn show_task_warnings(&self) {
        let request = api::tasks::list().filters(&[label_of(self.stack)]);
        let tasks = self.context.call(request).await.unwrap_or_default();
        let running = tasks.iter().filter(|task| {
            word(&task.status.state) == "running" && word(&task.desired_state) == "running"
        });
        let errors: BTreeSet<&str> = running.map(crate::progress::task_error).collect();
        for warning in errors.iter().filter(|it| it.starts_with("warning: ")) {
            self.context.say(warning);
        }
    }

    /// Returns the end of the failing task's log, before a rollback can remove that task.
    async fn begin_failure(&self, release: &StackRelease) -> SafeText {
        if release.in_progress {
            self.note(&format!(
                "release {} has failed: rolling back {}",
                release.release, self.stack
            ));
            // The rollback may take much longer than the failure did.
            self.note(&advice_with_keys(&release.message));
        }
        match release.failure.as_ref().and_then(|it| it.task) {
            Some(task) => log_tail(self.context, task).await.unwrap_or_default(),
            None => SafeText::default(),
        }
    }

    fn failure(&self, release: &StackRelease, log: &SafeText) -> Failure {
        let mut failure = Failure::error(format!(
            "release {} failed: {}",
            release.release,
            advice_with_keys(&release.message)
        ));
        failure.message.push(log);
        let Some(ReleaseFailure { kind, service, .. }) = &release.failure else {
            return failure;
        };
        failure.exit = Exit::from(*kind);
        let stack = self.stack;
        let diagnosis = match kind {
            // The rollback removes a service that the release has created.
            _ if release.rollback.is_some()
                && release
                    .services
                    .iter()
                    .any(|it| it.name == *service && it.revision == 1) =>
            {
                String::new()
            }
            ReleaseFailureKind::Unschedulable if release.rollback.is_none() => {
                format!(" \"swarmr service explain {service}\" shows why no node fits.")
            }
            _ => format!(
                " \"swarmr service ps {service}\" shows its tasks, and \"swarmr service logs {service}\" their output."
            ),
        };
        failure.next(match release.rollback {
            Some(RollbackStatus::Completed) => format!("The stack was rolled back.{diagnosis} Fix the cause, and deploy again."),
            Some(RollbackStatus::InProgress) => format!("The stack is being rolled back.{diagnosis} {}", self.history_hint()),
            // A rollback without --to would return to the same release.
            None if release.rollback_to.is_some() => format!("The stack could not return to an earlier release.{diagnosis} Deploy a fix, or choose another from \"swarmr stack history {stack}\" for \"swarmr stack rollback --to RELEASE {stack}\"."),
            None if release.release == 1 => format!("The stack's services remain.{diagnosis} Fix the cause and deploy again, or run \"swarmr stack rm {stack}\"."),
            None => format!("The stack was not rolled back.{diagnosis} Deploy a fix, or return to a release that succeeded with \"swarmr stack rollback {stack}\". If the last one no longer works, choose another with --to."),
        })
    }

    fn held(&self, release: &StackRelease) -> Result<(), Failure> {
        let message = format!(
            "release {} is on hold: {}",
            release.release, release.message
        );
        if release.hold == Some(HoldReason::Promotion) {
            // The step that the file asks for has succeeded, and the next is up to the user.
            self.context.say(&message);
            return Ok(());
        }
        Err(Failure::new(Exit::RolledBack, message).next("\"swarmr service resume\" continues it."))
    }

    fn timed_out(&self, release: &StackRelease) -> Failure {
        let failure = match release.pending.iter().find(|it| it.unschedulable) {
            Some(service) => Failure::new(
                Exit::Unschedulable,
                format!(
                    "{}: tasks cannot be scheduled: {}",
                    service.name, service.reason
                ),
            ),
            None => Failure::new(Exit::TimedOut, format!("timed out: {}", release.message)),
        };
        failure.next(format!(
            "Release {} continues in the background. {}",
            release.release,
            self.history_hint()
        ))
    }

    pub(super) fn waits(&self) -> bool {
        self.mode == DeployMode::Apply && !self.is_detached
    }

    pub(super) fn note(&self, text: &str) {
        if !self.is_quiet {
            self.context.say(text);
        }
    }

    fn describe(&self, release: &StackRelease) -> String {
        let age = age::ago(release.created_at, self.context.now()).to_lowercase();
        format!("release {} (by {}, {age})", release.release, release.author)
    }

    fn history_hint(&self) -> String {
        format!("\"swarmr stack history {}\" shows its status.", self.stack)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timeout.map(|it| Instant::now() + it.to_std())
    }
}
