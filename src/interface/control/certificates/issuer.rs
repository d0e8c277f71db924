//! The loop that starts the work that is due, while this manager is the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_spec::routing::CertificateSource;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::routing::CertificateChange;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::job::{self, Job};
use super::schedule::{self, DesiredCertificates, Provider, Schedule};
use super::{proxies, renewal_info};
use crate::daemon::{Control, is_leader};

/// Minimum time between two passes, however often the state changes.
const PASS_INTERVAL: Duration = Duration::from_millis(200);
/// Interval of passes while work is due. Neither the leadership nor the proxies can be watched.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of passes while no work is scheduled.
const IDLE_INTERVAL: Nanos = Nanos::from_secs(24 * 3600);
/// How long a new leader leaves an order that is under way to its predecessor.
const HANDOVER_DELAY: Duration = Duration::from_secs(10);
const REMOVALS_PER_PASS: usize = 16;

/// The kinds of jobs. Each has its own limit, so that a slow ACME server or DNS provider does not
/// delay the other certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JobKind {
    Cluster,
    Http,
    Dns,
}

impl JobKind {
    fn of(provider: &Provider) -> Self {
        match provider.source {
            CertificateSource::Acme if provider.uses_dns => Self::Dns,
            CertificateSource::Acme => Self::Http,
            _ => Self::Cluster,
        }
    }

    const fn limit(self) -> usize {
        match self {
            Self::Cluster => 16,
            Self::Http | Self::Dns => 4,
        }
    }
}

/// Issues, renews and removes certificates. Runs until the server shuts down.
pub(crate) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    let renewal_info = renewal_info::follow(control.clone());
    let issuer = Issuer {
        control,
        account_lock: Arc::default(),
        desired: DesiredCertificates::new(),
        jobs: BTreeMap::new(),
        term: None,
        idle_until: None,
    };
    shutdown
        .run_until_cancelled(async { tokio::join!(issuer.run(), renewal_info) })
        .await;
}

struct Issuer {
    control: Arc<dyn Control>,
    account_lock: Arc<Mutex<()>>,
    desired: DesiredCertificates,
    /// Jobs continue if the leadership is lost, because any manager can commit their results.
    jobs: BTreeMap<String, (Provider, AbortOnDropHandle<()>)>,
    /// The last term in which this manager led, and when it noticed that.
    term: Option<(u64, Instant)>,
    /// Set while no work is due, and neither routes nor certificates change.
    idle_until: Option<Timestamp>,
}

impl Issuer {
    async fn run(mut self) {
        let mut states = self.control.watch_state();
        let mut previous: Option<Arc<State>> = None;
        loop {
            let state = states.borrow_and_update().clone();
            if !has_work(&state) {
                self.jobs.clear();
                previous = None;
                drop(state);
                if states.wait_for(|state| has_work(state)).await.is_err() {
                    return;
                }
                continue;
            }
            match previous.filter(|previous| !routes_may_differ(previous, &state)) {
                Some(previous) if state.has_same_certificates(&previous) => {}
                Some(_) => self.idle_until = None,
                None => {
                    self.desired = schedule::desired(&state);
                    self.idle_until = None;
                }
            }
            let pause = self.pass(&state).await;
            previous = Some(state);
            sleep(PASS_INTERVAL).await;
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sleep(pause.saturating_sub(PASS_INTERVAL)) => {}
            }
        }
    }

    /// Starts what is due, and returns the time until the next pass.
    async fn pass(&mut self, state: &State) -> Duration {
        let desired = &self.desired;
        self.jobs.retain(|host, (provider, task)| {
            !task.is_finished() && desired.get(host) == Some(&*provider)
        });
        let now = self.control.cluster_time(state);
        if let Some(until) = self.idle_until.filter(|until| *until > now) {
            return (until - now).to_std();
        }
        let Schedule {
            issue,
            remove,
            next,
        } = schedule::decide(state, desired, now);
        if issue.is_empty() && remove.is_empty() {
            let until = *self.idle_until.insert(next.unwrap_or(now + IDLE_INTERVAL));
            return (until - now).to_std();
        }
        self.idle_until = None;
        let consensus = self.control.consensus();
        if is_leader(&consensus, &self.control.standing()) {
            let known = self.term.filter(|(term, _)| *term == consensus.term);
            let (_, since) = *self
                .term
                .insert(known.unwrap_or((consensus.term, Instant::now())));
            let is_new = since.elapsed() < HANDOVER_DELAY;
            let is_taken = |host: &str| is_new && state.route_challenge(host).is_some();
            let issue: Vec<String> = issue.into_iter().filter(|host| !is_taken(host)).collect();
            self.start(&issue, JobKind::Cluster).await;
            self.remove(remove).await;
            self.start(&issue, JobKind::Http).await;
            self.start(&issue, JobKind::Dns).await;
        }
        BUSY_INTERVAL
    }

    /// Starts jobs for those of `hosts` that are of `kind`, up to its limit.
    async fn start(&mut self, hosts: &[String], kind: JobKind) {
        let running = self.jobs.iter();
        let running = running.filter(|(_, (provider, _))| JobKind::of(provider) == kind);
        let mut busy: BTreeSet<&str> = running.map(|(host, _)| proven_name(host, kind)).collect();
        let free_slots = kind.limit().saturating_sub(busy.len());
        let jobs = hosts.iter().filter_map(|host| {
            let provider = self.desired.get(host);
            let provider = provider.filter(|it| JobKind::of(it) == kind)?;
            busy.insert(proven_name(host, kind)).then(|| Job {
                control: self.control.clone(),
                account_lock: self.account_lock.clone(),
                host: host.clone(),
                provider: provider.clone(),
            })
        });
        let jobs: Vec<Job> = jobs.take(free_slots).collect();
        let needs_proxy = !jobs.is_empty() && kind == JobKind::Http;
        if needs_proxy && !proxies::any_running(&*self.control).await {
            return;
        }
        for job in jobs {
            let host = job.host.clone();
            let provider = job.provider.clone();
            let task = AbortOnDropHandle::new(tokio::spawn(job.run()));
            self.jobs.insert(host, (provider, task));
        }
    }

    async fn remove(&self, hosts: Vec<String>) {
        for host in hosts.into_iter().take(REMOVALS_PER_PASS) {
            if let Err(error) =
                job::commit(&*self.control, CertificateChange::Remove { host }).await
            {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "failed to remove an unused certificate"
                );
                return;
            }
        }
    }
}

/// A domain and its wildcard have the same TXT record, which many providers overwrite. Their orders
/// must therefore not overlap.
fn proven_name(host: &str, kind: JobKind) -> &str {
    let domain = host.strip_prefix("*.").filter(|_| kind == JobKind::Dns);
    domain.unwrap_or(host)
}

fn has_work(state: &State) -> bool {
    state.needs_proxies()
        || state.route_certificates().next().is_some()
        || state.challenge_hosts().next().is_some()
}

/// Most changes concern only tasks, and reading all routes again for each would be expensive.
fn routes_may_differ(previous: &State, state: &State) -> bool {
    let version = |state: &State| {
        state
            .cluster()
            .map(|it| (it.id, it.meta.version, state.level()))
    };
    let dns_secret = state
        .cluster()
        .and_then(|cluster| cluster.spec.routing().dns_secret());
    version(previous) != version(state)
        || !state.has_same_routes(previous)
        || dns_secret.is_some_and(|name| state.route_secret(name) != previous.route_secret(name))
}
