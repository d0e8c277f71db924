//! Fails a release after which a routed server answers with 5xx where it did not before.
//!
//! When the release begins, an old task of each server gets one request for each route. The routes that
//! worked are then requested from a new task until it answers, and `traffic` compares the requests of real
//! clients.
//!
//! An old task is one with the spec that a rollback would return to. Its results are stored with the release,
//! because a new leader, or a release that supersedes this one, may find none left. A server with neither
//! has nothing to be compared with, and is not checked.
//!
//! Errors are normal while an application warms up, or a backend of it is replaced. They fail the release
//! only at two points:
//!
//! - After the monitor time, if an old task still does better. That is just before a start-first update
//!   would stop it.
//! - Once everything else has converged. That covers stop-first updates, and unchanged servers in front
//!   of changed ones.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarmr_plan::{MAX_PROBATION, ReleaseFault, RequestCounts};
use swarmr_protocol::release::{RESPONSE_TIMEOUT, ReleaseFacts, ReleaseQuery, RouteRequest};
use swarmr_spec::routing::{ANY_HOST, BackendProtocol, HttpRoute};
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::command::ReleaseStep;
use swarmr_state::objects::release_progress::{ReleaseProgress, RouteResults};
use swarmr_state::{Feature, Service, State, Task};
use tokio::time::Instant;

use super::supervisor::Supervisor;
use super::traffic::{Generation, Traffic, WINDOW};

/// It must be well below the second by which a probation outlasts the default monitor time.
const INTERVAL: Duration = Duration::from_millis(300);
/// Any node's proxy may have the traffic, so a large cluster is polled less often.
const TRAFFIC_INTERVAL_PER_NODE: Duration = Duration::from_millis(20);
const TRAFFIC_DEADLINE: Duration = Duration::from_secs(1);
const RESPONSE_DEADLINE: Duration = RESPONSE_TIMEOUT.saturating_add(Duration::from_secs(2));
/// How often in a row a request must fail. The first may find a stale connection to a database.
const ATTEMPTS: u32 = 3;
/// The number of a server's routes that are requested.
const ROUTES_MAX: usize = 10;
const REMEDY: &str = "if it is still starting, add a healthcheck or raise deploy.update_config.monitor; \
    if that is intended, set x-swarmr.readiness: ignore-errors";

#[derive(Default)]
pub(super) struct RouteCheck {
    /// `None` until the old tasks have answered.
    servers: Option<Vec<Server>>,
}

struct Server {
    id: ServiceId,
    /// The start of the release.
    since: Timestamp,
    /// The spec versions before and after the release. `None` if it does not write the service.
    versions: Option<(u64, u64)>,
    routes: Vec<Route>,
    traffic: Traffic,
    trial: Option<Trial>,
    /// Set while errors that were found at convergence are measured again, because they may be from a
    /// backend's replacement that has just ended.
    measured_until: Option<Instant>,
}

/// A route that worked before the release. Its port or host may have changed.
struct Route {
    old: HttpRoute,
    new: HttpRoute,
}

/// The results of the requests to the task that is judged.
struct Trial {
    task: TaskId,
    generation: Generation,
    /// The number of consecutive failures, and the last of them.
    failures: u32,
    error: Option<String>,
    has_old_task_answered: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Response {
    Good,
    Bad(String),
    /// The task's node cannot tell.
    Unknown,
}

impl RouteCheck {
    /// Returns once the release has converged, and no server is in doubt.
    pub(super) async fn run(&mut self, supervisor: &Supervisor) -> Result<(), ReleaseFault> {
        if self.servers.is_none() {
            self.servers = Some(observe_old_tasks(supervisor).await);
        }
        let servers = self.servers.get_or_insert_default();
        let ids = Vec::from_iter(servers.iter().map(|server| server.id));
        let mut polled_at = Instant::now();
        loop {
            let has_converged = supervisor.has_converged();
            let state = supervisor.store.state();
            let nodes = u32::try_from(state.nodes().len()).unwrap_or(u32::MAX);
            let mut reports = Vec::new();
            if has_converged || polled_at.elapsed() >= TRAFFIC_INTERVAL_PER_NODE * nodes {
                reports = poll_traffic(supervisor, &ids).await;
                polled_at = Instant::now();
            }
            let mut requests = Vec::new();
            for server in servers.iter_mut() {
                server.record_traffic(&state, &reports);
                requests.push(server.request(supervisor, &state, has_converged));
            }
            join_all(requests).await;
            let now = supervisor.store.cluster_time(&state);
            let mut has_passed = has_converged;
            for server in servers.iter_mut() {
                if has_converged {
                    has_passed &= server.judge_at_convergence(Instant::now())?;
                } else {
                    server.judge_beside_old_tasks(&state, now)?;
                }
            }
            if has_passed {
                return Ok(());
            }
            supervisor.pause(INTERVAL, has_converged).await;
        }
    }
}

async fn observe_old_tasks(supervisor: &Supervisor) -> Vec<Server> {
    let state = supervisor.store.state();
    let Some(active) = supervisor.release(&state) else {
        return Vec::new();
    };
    let mut ids = Vec::new();
    let mut observations = Vec::new();
    for released in &active.release.services {
        if let Some(service) = state.service(released.id)
            && service.spec.checks_responses()
            && !active.is_rolling_back()
        {
            ids.push(service.id);
            observations.push(Server::observe(
                supervisor,
                &state,
                service,
                active.progress,
            ));
        }
    }
    let (servers, reports) = tokio::join!(join_all(observations), poll_traffic(supervisor, &ids));
    let mut servers = Vec::from_iter(servers.into_iter().flatten());
    for server in &mut servers {
        server.record_traffic(&state, &reports);
    }
    servers
}

async fn poll_traffic(
    supervisor: &Supervisor,
    services: &[ServiceId],
) -> Vec<(NodeId, Option<ReleaseFacts>)> {
    if services.is_empty() {
        return Vec::new();
    }
    let state = supervisor.store.state();
    let query = ReleaseQuery::Traffic(services.to_vec());
    let queries = Vec::from_iter(state.nodes().map(|node| (node.id, query.clone())));
    supervisor.ask_all(queries, TRAFFIC_DEADLINE).await
}

impl Server {
    fn new(id: ServiceId, since: Timestamp) -> Self {
        Self {
            id,
            since,
            versions: None,
            routes: Vec::new(),
            traffic: Traffic::default(),
            trial: None,
            measured_until: None,
        }
    }

    /// Returns `None` if the service did not serve routes before.
    async fn observe(
        supervisor: &Supervisor,
        state: &State,
        service: &Service,
        progress: &ReleaseProgress,
    ) -> Option<Self> {
        let mut server = Self::new(service.id, progress.since);
        let saved = progress.undo.services.get(service.name());
        let previous = match saved {
            Some(saved) => Some(&saved.as_ref()?.target),
            None => None,
        };
        server.versions = previous.map(|it| (it.spec_version, service.spec_version));
        let recorded = progress.route_results.get(&service.id);
        let old_task = server.oldest_task(state, Generation::Old);
        let old_routes = match (old_task, previous) {
            (Some(task), _) => service.spec_at(task.spec_version)?.routes(),
            (None, _) if recorded.is_none() => return None,
            (None, Some(previous)) => previous.spec.routes(),
            (None, None) => service.spec.routes(),
        };
        if old_routes.is_empty() {
            return None;
        }
        let routes = pair_routes(&old_routes, service.spec.routes());
        let mut results = recorded.cloned().unwrap_or_default();
        if let Some(task) = old_task {
            server.traffic.reported_share = reported_error_share(state, service.id);
            let mut unknown = Vec::from_iter(routes.iter().map(|route| &route.old));
            unknown.retain(|route| !results.contains_key(&route.address()));
            results.extend(record_results(supervisor, task, unknown).await);
        }
        for route in routes {
            match results.get(&route.old.address()) {
                Some(true) => server.routes.push(route),
                Some(false) => server.traffic.had_failing_route = true,
                None => {}
            }
        }
        Some(server)
    }

    /// Returns `None` for a task of a superseded release, which says nothing about either.
    fn generation(&self, task: &Task) -> Option<Generation> {
        match self.versions {
            _ if task.meta.created_at >= self.since => Some(Generation::New),
            None => Some(Generation::Old),
            Some((old, _)) if task.spec_version == old => Some(Generation::Old),
            Some((_, new)) => (task.spec_version == new).then_some(Generation::New),
        }
    }

    /// Leaves out the tasks that are paused because they are idle.
    fn oldest_task<'a>(&self, state: &'a State, of: Generation) -> Option<&'a Task> {
        let spec_version = state.service(self.id)?.spec_version;
        let tasks = state.tasks_of(self.id).map(|task| &**task);
        tasks
            .filter(|task| state.is_serving(task) && !task.is_paused())
            .filter(|task| self.generation(task) == Some(of))
            .filter(|task| of == Generation::Old || task.spec_version == spec_version)
            .min_by_key(|task| task.running_since)
    }

    fn record_traffic(&mut self, state: &State, reports: &[(NodeId, Option<ReleaseFacts>)]) {
        let now = Instant::now();
        for (node, facts) in reports {
            let Some(ReleaseFacts::Traffic(counted)) = facts else {
                continue;
            };
            let own = Vec::from_iter(counted.iter().filter_map(|counts| {
                let task = state.task(counts.task).filter(|it| it.service == self.id)?;
                Some((self.generation(task)?, counts))
            }));
            self.traffic.record(now, *node, &own);
        }
    }

    /// Requests the routes from a new task that has yet to answer, and at convergence from any task.
    async fn request(&mut self, supervisor: &Supervisor, state: &State, has_converged: bool) {
        let old = self.oldest_task(state, Generation::Old);
        let new = self.oldest_task(state, Generation::New);
        let previous = self.trial.take();
        let Some(task) = new.or(old.filter(|_| has_converged)) else {
            return;
        };
        let previous = previous.filter(|trial| trial.task == task.id);
        let failures = previous.as_ref().map_or(0, |trial| trial.failures);
        // While errors are measured again, the task has already answered at convergence.
        let is_due = has_converged && self.measured_until.is_none();
        if previous.is_some() && failures == 0 && !is_due {
            self.trial = previous;
            return;
        }
        let routes = Vec::from_iter(self.routes.iter().map(|route| &route.new));
        let error = first_error(request_all(supervisor, task, routes).await);
        let mut has_old_task_answered = false;
        if let Some(old) = old.filter(|_| error.is_some() && !has_converged) {
            let routes = Vec::from_iter(self.routes.iter().map(|route| &route.old));
            let responses = request_all(supervisor, old, routes).await;
            has_old_task_answered = responses.iter().all(|it| *it == Response::Good);
        }
        if error.is_some() || failures > 0 {
            // These errors are judged by the leader's own requests.
            self.traffic.forget_recent();
        }
        self.trial = Some(Trial {
            task: task.id,
            generation: new.map_or(Generation::Old, |_| Generation::New),
            failures: error.as_ref().map_or(0, |_| failures.saturating_add(1)),
            error,
            has_old_task_answered,
        });
    }

    fn judge_beside_old_tasks(
        &mut self,
        state: &State,
        now: Timestamp,
    ) -> Result<(), ReleaseFault> {
        self.measured_until = None;
        let (Some(trial), Some(service)) = (&self.trial, state.service(self.id)) else {
            return Ok(());
        };
        let monitor = service.spec.update_policy().monitor.min(MAX_PROBATION);
        let started = state.task(trial.task).and_then(|task| task.running_since);
        if started.is_none_or(|at| now < at + monitor) {
            return Ok(());
        }
        if trial.has_old_task_answered {
            self.check_responses(trial)?;
        }
        match self.traffic.excess(Generation::New) {
            Some(counts) if self.traffic.recent(Generation::Old).requests > 0 => {
                Err(self.traffic_fault(trial, counts))
            }
            _ => Ok(()),
        }
    }

    /// Returns `false` while it is in doubt.
    fn judge_at_convergence(&mut self, now: Instant) -> Result<bool, ReleaseFault> {
        let Some(trial) = &self.trial else {
            return Ok(true);
        };
        self.check_responses(trial)?;
        if trial.failures > 0 {
            return Ok(false);
        }
        match (self.traffic.excess(trial.generation), self.measured_until) {
            (Some(counts), Some(_)) => Err(self.traffic_fault(trial, counts)),
            (Some(_), None) => {
                self.traffic.forget_recent();
                self.measured_until = Some(now + WINDOW);
                Ok(false)
            }
            (None, until) => Ok(until.is_none_or(|until| until <= now)),
        }
    }

    fn check_responses(&self, trial: &Trial) -> Result<(), ReleaseFault> {
        match &trial.error {
            Some(error) if trial.failures >= ATTEMPTS => {
                Err(self.fault(trial, &format!("{error}, but worked before this release")))
            }
            _ => Ok(()),
        }
    }

    fn traffic_fault(&self, trial: &Trial, counts: RequestCounts) -> ReleaseFault {
        let RequestCounts { requests, errors } = counts;
        let problem = format!(
            "{errors} of its last {requests} requests got a 5xx status, far more than before this release"
        );
        self.fault(trial, &problem)
    }

    fn fault(&self, trial: &Trial, problem: &str) -> ReleaseFault {
        ReleaseFault {
            service: self.id,
            task: Some(trial.task),
            detail: format!("{problem}; {REMEDY}"),
        }
    }
}

/// Requests routes from an old task, and stores the results with the release.
async fn record_results(
    supervisor: &Supervisor,
    task: &Task,
    routes: Vec<&HttpRoute>,
) -> RouteResults {
    let responses = request_all(supervisor, task, routes.clone()).await;
    let mut results = RouteResults::new();
    for (route, response) in routes.into_iter().zip(responses) {
        if response != Response::Unknown {
            results.insert(route.address(), response == Response::Good);
        }
    }
    let can_store = supervisor.store.state().supports(Feature::RouteResults);
    if can_store && !results.is_empty() {
        let step = ReleaseStep::RecordRoutes {
            stack: supervisor.key.stack.clone(),
            index: supervisor.key.index,
            service: task.service,
            results: results.clone(),
        };
        if let Err(error) = supervisor.store.propose_local(step.into()).await {
            tracing::warn!(%error, "cannot record which routes worked before a release");
        }
    }
    results
}

/// Returns the highest share of errors that a node reports for one of the service's routes.
fn reported_error_share(state: &State, service: ServiceId) -> f64 {
    let nodes = state.nodes();
    let failing = nodes.flat_map(|node| &node.description.condition.failing_routes);
    let own = failing.filter(|route| route.service == service);
    f64::from(own.map(|route| route.percent).max().unwrap_or(0)) / 100.0
}

/// Finds the earlier form of each route that reaches the tasks over HTTP/1.1.
fn pair_routes(old: &[HttpRoute], new: Vec<HttpRoute>) -> Vec<Route> {
    let earlier = || old.iter().filter(|route| is_forwarded(route));
    let pairs = new.into_iter().filter_map(|new| {
        let old = earlier()
            .find(|it| it.address() == new.address())
            .or_else(|| earlier().find(|it| it.port == new.port && it.path() == new.path()))?
            .clone();
        is_forwarded(&new).then_some(Route { old, new })
    });
    pairs.take(ROUTES_MAX).collect()
}

fn is_forwarded(route: &HttpRoute) -> bool {
    route.redirect_to.is_none() && route.protocol == BackendProtocol::Http
}

/// Returns what the proxy would send for the route's own address.
fn request_for(route: &HttpRoute) -> RouteRequest {
    let host = match route.host().as_str() {
        ANY_HOST => "localhost".to_owned(),
        // Any label matches a wildcard.
        host => host.replacen('*', "www", 1),
    };
    // An application that insists on HTTPS would otherwise only redirect.
    let scheme = route.certificate_source().map_or("http", |_| "https");
    let forwarded = [
        ("host", host.as_str()),
        ("x-forwarded-host", host.as_str()),
        ("x-forwarded-for", "127.0.0.1"),
        ("x-forwarded-proto", scheme),
    ];
    let mut headers = BTreeMap::new();
    for (name, value) in forwarded {
        headers.insert(name.to_owned(), value.to_owned());
    }
    for name in &route.request_headers.remove {
        headers.remove(&name.to_ascii_lowercase());
    }
    for (name, value) in &route.request_headers.set {
        headers.insert(name.to_ascii_lowercase(), value.clone());
    }
    let path = if route.strip_prefix {
        "/"
    } else {
        route.path()
    };
    RouteRequest {
        port: route.port,
        tls: route.backend_tls.is_some(),
        path: path.to_owned(),
        headers,
    }
}

async fn request_all(
    supervisor: &Supervisor,
    task: &Task,
    routes: Vec<&HttpRoute>,
) -> Vec<Response> {
    let mut requests = Vec::new();
    for route in routes {
        requests.push(request_one(supervisor, task, route));
    }
    join_all(requests).await
}

async fn request_one(supervisor: &Supervisor, task: &Task, route: &HttpRoute) -> Response {
    let Some(node) = task.node else {
        return Response::Unknown;
    };
    let query = ReleaseQuery::Response {
        task: task.id,
        request: request_for(route),
    };
    let facts = supervisor.ask(node, query, RESPONSE_DEADLINE).await;
    let address = route.address();
    match facts {
        Some(ReleaseFacts::Status(status @ 500..)) => {
            Response::Bad(format!("{address} answers with status {status}"))
        }
        Some(ReleaseFacts::Status(_)) => Response::Good,
        // The proxy would answer with 502 or 504.
        Some(ReleaseFacts::NoResponse(why)) => {
            Response::Bad(format!("{address} does not answer ({why})"))
        }
        _ => Response::Unknown,
    }
}

fn first_error(responses: Vec<Response>) -> Option<String> {
    responses.into_iter().find_map(|response| match response {
        Response::Bad(error) => Some(error),
        Response::Good | Response::Unknown => None,
    })
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::load::TaskRequests;

    use super::*;

    fn routes(texts: &[&str]) -> Vec<HttpRoute> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn a_route_is_compared_with_its_earlier_form() {
        let old = routes(&["a.test=80", "a.test/api=81"]);
        let new = routes(&["a.test=90", "b.test/api=81", "a.test/new=80"]);
        let pairs = pair_routes(&old, new);
        let ports = Vec::from_iter(pairs.iter().map(|it| (it.old.port, it.new.port)));
        assert_eq!(ports, [(80, 90), (81, 81)]);
    }

    #[test]
    fn the_request_is_one_that_the_route_matches() {
        let mut route: HttpRoute = "*.a.test/api=81".parse().unwrap();
        let request = request_for(&route);
        assert_eq!(request.headers["host"], "www.a.test");
        assert_eq!((request.port, request.path.as_str()), (81, "/api"));
        route.strip_prefix = true;
        assert_eq!(request_for(&route).path, "/");
    }

    #[test]
    fn errors_at_convergence_fail_a_release_only_if_they_continue() {
        let task = TaskId::from_bits(1);
        for (later_errors, has_passed) in [(0, true), (10, false)] {
            let id = ServiceId::from_bits(1);
            let mut server = Server::new(id, Timestamp::default());
            server.trial = Some(Trial {
                task,
                generation: Generation::New,
                failures: 0,
                error: None,
                has_old_task_answered: false,
            });
            let mut judge = |now: Instant, requests: u64, errors: u64| {
                let totals = TaskRequests {
                    task,
                    requests,
                    errors,
                };
                let tasks = [(Generation::New, &totals)];
                server.traffic.record(now, NodeId::from_bits(1), &tasks);
                server.judge_at_convergence(now).ok()
            };
            let start = Instant::now();
            assert_eq!(judge(start, 10, 10), Some(false));
            let outcome = judge(start + WINDOW, 20, 10 + later_errors);
            assert_eq!(outcome, has_passed.then_some(true));
        }
    }
}
