//! Runs the hooks and probes of one container.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::Runtime;
use swarmr_runtime::probe::{Exec, ExecOutcome, NetworkProbe, ProbeProtocol};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, Hook, HttpAction, PortRef, Probe};
use swarmr_spec::service::Protocol;
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::PodWorker;
use crate::backoff::Backoff;
use crate::task::pod::has_secrets;
use crate::task::pod::record::{Checks, Instance};
use crate::task::workload::environment::Environment;
use crate::volumes::Volumes;
use crate::worker::limit::ConcurrencyLimit;

/// Deadline for one `postStart` hook.
const HOOK_TIMEOUT: Duration = Duration::from_secs(3600);
/// The first pause between readiness probes. It doubles up to the period, so that a container that
/// starts quickly does not wait a whole period for its traffic.
const INITIAL_PROBE_DELAY: Duration = Duration::from_millis(250);
/// Minimum interval between updates of a reason alone, because a command's output may differ in
/// every run.
const REASON_INTERVAL: Duration = Duration::from_secs(5);

/// The kubelet's user agents, by which applications filter their access logs.
const KUBELET_PROBE: &str = "kube-probe/1.34";
const KUBELET_HOOK: &str = "kube-lifecycle/1.34";

/// A running container, and everything that is needed to probe it.
pub(super) struct Target {
    runtime: Arc<dyn Runtime>,
    volumes: Arc<Volumes>,
    limit: Arc<ConcurrencyLimit>,
    spec: Arc<ServiceSpec>,
    options: ContainerOptions,
    container: ContainerStatus,
    address: Option<IpAddr>,
}

/// Why a probe or a hook did not pass.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Container(String),
    /// The engine could not run the command, which says nothing about the container.
    #[error("{0}")]
    Engine(String),
}

/// Why a container must be stopped.
#[derive(Debug, thiserror::Error)]
enum CheckFailure {
    #[error("postStart hook failed: {0}")]
    PostStart(Failure),
    #[error("startup probe failed: {0}")]
    Startup(Failure),
    #[error("liveness probe failed: {0}")]
    Liveness(Failure),
}

/// The background task that checks a container for as long as it runs.
pub(super) struct Monitor {
    checks: watch::Receiver<Checks>,
    _running: AbortOnDropHandle<()>,
}

struct Checker {
    target: Target,
    started: Instant,
    checks: watch::Sender<Checks>,
    changed: Arc<Notify>,
}

impl PodWorker {
    pub(super) fn target(&self, position: usize, container: &Instance) -> Target {
        let overlay = self.config.networks.first().map(|it| it.address);
        let mut options = self.members[position].options.clone();
        if self.config.spec.semantics().expands_variables {
            expand_probes(&mut options);
        }
        Target {
            runtime: self.base.shared.runtime.clone(),
            volumes: self.base.shared.volumes.clone(),
            limit: self.base.shared.probes.clone(),
            spec: self.config.spec.clone(),
            options,
            container: container.status(),
            address: overlay.or(self.address).map(IpAddr::from),
        }
    }
}

/// Expands `$(NAME)` in the commands of probes. A word that would become too long stays as it is.
fn expand_probes(options: &mut ContainerOptions) {
    let mut literals = Environment::of_literals(&options.variables);
    let probes = [
        &mut options.startup_probe,
        &mut options.readiness_probe,
        &mut options.liveness_probe,
    ];
    for word in probes.into_iter().flatten().flat_map(|it| &mut it.command) {
        if let Ok(expanded) = literals.expand(word) {
            *word = expanded.value;
        }
    }
}

impl Monitor {
    /// Continues from `checks` for a container that has run for `age`.
    pub(super) fn start(
        target: Target,
        checks: Checks,
        runs_hooks: bool,
        age: Duration,
        changed: Arc<Notify>,
    ) -> Self {
        let (sender, checks) = watch::channel(checks);
        let checker = Checker {
            target,
            started: Instant::now().checked_sub(age).unwrap_or_else(Instant::now),
            checks: sender,
            changed,
        };
        let running = tokio::spawn(async move {
            let failure = checker.run(runs_hooks).await.err();
            let stop_reason = failure.as_ref().map(CheckFailure::to_string);
            checker.update(|checks| checks.stop_reason = checks.stop_reason.take().or(stop_reason));
        });
        Self {
            checks,
            _running: AbortOnDropHandle::new(running),
        }
    }

    pub(super) fn checks(&self) -> Checks {
        self.checks.borrow().clone()
    }
}

impl Checker {
    /// Returns an error as soon as the container must be stopped.
    async fn run(&self, runs_hooks: bool) -> Result<(), CheckFailure> {
        let options = &self.target.options;
        if runs_hooks && !options.post_start.is_empty() {
            self.report_reason("waiting for its postStart hook".to_owned());
            let ran = self.target.run_hooks(&options.post_start, HOOK_TIMEOUT);
            ran.await.map_err(CheckFailure::PostStart)?;
        }
        let has_started = self.checks.borrow().has_started;
        if let Some(probe) = options.startup_probe.as_ref().filter(|_| !has_started) {
            self.report_reason("waiting for its startup probe".to_owned());
            self.watch_startup(probe).await?;
        }
        self.update(|checks| checks.has_started = true);
        tokio::try_join!(self.watch_liveness(), self.watch_readiness()).map(drop)
    }

    async fn watch_startup(&self, probe: &Probe) -> Result<(), CheckFailure> {
        let mut schedule = ProbeSchedule::new(probe, self.first_probe_at(probe));
        while let Err(why) = schedule.next(&self.target, true).await {
            let why = CheckFailure::Startup(why);
            if schedule.failures >= probe.failure_threshold() {
                return Err(why);
            }
            self.set_unready(why.to_string(), &mut schedule);
        }
        Ok(())
    }

    async fn watch_liveness(&self) -> Result<(), CheckFailure> {
        let Some(probe) = &self.target.options.liveness_probe else {
            return Ok(());
        };
        let mut schedule = ProbeSchedule::new(probe, self.started + probe.initial_delay().to_std());
        loop {
            if let Err(why) = schedule.next(&self.target, true).await
                && schedule.failures >= probe.failure_threshold()
            {
                return Err(CheckFailure::Liveness(why));
            }
        }
    }

    async fn watch_readiness(&self) -> Result<(), CheckFailure> {
        let set_ready = || self.update(|it| (it.ready, it.reason) = (Some(true), String::new()));
        let Some(probe) = &self.target.options.readiness_probe else {
            set_ready();
            return Ok(());
        };
        let mut schedule = ProbeSchedule::new(probe, self.first_probe_at(probe));
        let ready = self.checks.borrow().ready;
        if ready == Some(false) {
            self.report_reason("waiting for its readiness probe".to_owned());
            schedule.fast_retry();
        }
        loop {
            let result = schedule.next(&self.target, false).await;
            let ready = self.checks.borrow().ready;
            match result {
                Ok(()) if ready.is_none() || schedule.successes >= probe.success_threshold() => {
                    set_ready();
                }
                Err(why)
                    if ready == Some(false) || schedule.failures >= probe.failure_threshold() =>
                {
                    self.set_unready(format!("readiness probe failed: {why}"), &mut schedule);
                }
                _ => {}
            }
        }
    }

    /// Returns when a probe first runs. The age of a container that was adopted without a record is
    /// unknown, so it gets no initial delay.
    fn first_probe_at(&self, probe: &Probe) -> Instant {
        match self.checks.borrow().ready {
            None => self.started,
            Some(_) => self.started + probe.initial_delay().to_std(),
        }
    }

    fn set_unready(&self, reason: String, schedule: &mut ProbeSchedule<'_>) {
        let is_due = schedule
            .reason_reported_at
            .is_none_or(|at| at.elapsed() >= REASON_INTERVAL);
        if is_due || self.checks.borrow().ready != Some(false) {
            schedule.reason_reported_at = Some(Instant::now());
            self.update(|checks| (checks.ready, checks.reason) = (Some(false), reason));
        }
    }

    fn report_reason(&self, reason: String) {
        self.update(|checks| checks.reason = reason);
    }

    fn update(&self, change: impl FnOnce(&mut Checks)) {
        let is_changed = self.checks.send_if_modified(|checks| {
            let before = checks.clone();
            change(checks);
            *checks != before
        });
        if is_changed {
            self.changed.notify_one();
        }
    }
}

/// The schedule of one probe, and its consecutive results.
struct ProbeSchedule<'a> {
    probe: &'a Probe,
    due: Instant,
    /// Shortens the pauses until the first success.
    fast_retry: Option<Backoff>,
    successes: u32,
    failures: u32,
    reason_reported_at: Option<Instant>,
}

impl<'a> ProbeSchedule<'a> {
    const fn new(probe: &'a Probe, due: Instant) -> Self {
        Self {
            probe,
            due,
            fast_retry: None,
            successes: 0,
            failures: 0,
            reason_reported_at: None,
        }
    }

    fn fast_retry(&mut self) {
        let period = self.probe.period().to_std();
        self.fast_retry = Some(Backoff::new(INITIAL_PROBE_DELAY.min(period), period));
    }

    /// Waits for the next result that counts. With `is_fatal`, failures of a paused container do
    /// not, because a backup pauses it.
    async fn next(&mut self, target: &Target, is_fatal: bool) -> Result<(), Failure> {
        loop {
            sleep_until(self.due).await;
            let began = Instant::now();
            let period = self.probe.period().to_std();
            let mut result = target.limit.run(target.probe(self.probe)).await;
            // Only one more try, or frequent snapshots could hide a container that hangs.
            if result.is_err() && target.resumed_since(began).await {
                result = target.limit.run(target.probe(self.probe)).await;
            }
            self.fast_retry = self.fast_retry.take().filter(|_| result.is_err());
            self.due = began + self.fast_retry.as_mut().map_or(period, Backoff::pause);
            match result {
                Ok(()) => {
                    self.successes = self.successes.saturating_add(1);
                    self.failures = 0;
                    return Ok(());
                }
                Err(Failure::Engine(error)) => tracing::debug!(error, "cannot run a probe"),
                Err(Failure::Container(_)) if is_fatal && target.is_paused().await => {}
                Err(why) => {
                    self.successes = 0;
                    self.failures = self.failures.saturating_add(1);
                    return Err(why);
                }
            }
        }
    }
}

impl Target {
    /// Runs hooks in order, up to the first that fails.
    pub(super) async fn run_hooks(&self, hooks: &[Hook], timeout: Duration) -> Result<(), Failure> {
        for hook in hooks {
            let result = match (&hook.http, hook.sleep) {
                (Some(http), _) => {
                    self.request(&http.port, http_protocol(http), KUBELET_HOOK, timeout)
                        .await
                }
                (None, Some(time)) => {
                    sleep(time.to_std()).await;
                    Ok(())
                }
                (None, None) => {
                    let exec = Exec {
                        command: hook.command.clone(),
                        user: hook.user.clone(),
                        dir: hook.dir.clone(),
                        env: hook.env.clone(),
                        timeout,
                    };
                    self.exec(exec).await
                }
            };
            result?;
        }
        Ok(())
    }

    async fn probe(&self, probe: &Probe) -> Result<(), Failure> {
        let timeout = probe.timeout().to_std();
        let (port, protocol) = match (&probe.http, &probe.tcp, &probe.grpc) {
            (Some(http), _, _) => (&http.port, http_protocol(http)),
            (_, Some(port), _) => (port, ProbeProtocol::Tcp),
            (_, _, Some(grpc)) => {
                let service = grpc.service.clone();
                (&grpc.port, ProbeProtocol::Grpc { service })
            }
            (None, None, None) => {
                let exec = Exec {
                    command: probe.command.clone(),
                    timeout,
                    ..Exec::default()
                };
                return self.exec(exec).await;
            }
        };
        self.request(port, protocol, KUBELET_PROBE, timeout).await
    }

    async fn request(
        &self,
        port: &PortRef,
        protocol: ProbeProtocol,
        kubelet_agent: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let unknown = || Failure::Container(format!("the task has no TCP port named {port}"));
        let number = self.spec.resolve_port(port, Protocol::Tcp);
        let probe = NetworkProbe {
            address: self.address,
            port: number.ok_or_else(unknown)?,
            protocol,
            user_agent: self.spec.is_workload().then(|| kubelet_agent.to_owned()),
        };
        let probed = self.runtime.probe(&self.container, &probe, timeout).await;
        probed.map_err(Failure::Container)
    }

    async fn exec(&self, exec: Exec) -> Result<(), Failure> {
        let container = self.container.id.to_string();
        let why = match self.runtime.exec(&container, &exec).await {
            Ok(ExecOutcome::Exited { code: 0, .. }) => return Ok(()),
            // The reason is shown to viewers, and the output could contain a secret.
            Ok(ExecOutcome::Exited { code, output })
                if output.trim().is_empty() || has_secrets(&self.spec) =>
            {
                format!("exit code {code}")
            }
            Ok(ExecOutcome::Exited { code, output }) => {
                let words: Vec<&str> = output.split_whitespace().collect();
                format!("exit code {code}: {}", words.join(" "))
            }
            Ok(ExecOutcome::TimedOut) => format!("the command timed out after {:?}", exec.timeout),
            Err(error) if error.is_passing() => return Err(Failure::Engine(error.to_string())),
            Err(error) => error.to_string(),
        };
        Err(Failure::Container(why))
    }

    /// Waits while a snapshot pauses the container. Returns whether one has done so since `began`.
    async fn resumed_since(&self, began: Instant) -> bool {
        let container = self.container.id.to_string();
        let resumed_at = self.volumes.resumed_at(&container).await;
        resumed_at.is_some_and(|at| at >= began)
    }

    async fn is_paused(&self) -> bool {
        let container = self.container.id.to_string();
        self.runtime.is_paused(&container).await == Ok(true)
    }
}

fn http_protocol(http: &HttpAction) -> ProbeProtocol {
    ProbeProtocol::Http {
        path: http.path().to_owned(),
        tls: http.tls,
        headers: http.headers.clone(),
    }
}
