//! Releases that move, swap, rename and protect routes. In every state on the way, a request fails only if the
//! plan has announced it, and no protected address is open.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{from_value, json};
use swarmr_plan::{WorkQueue, finish_release};
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{Nanos, NetworkId, ServiceId, ServiceSpec};
use swarmr_state::assignment::{AssignedRoute, Assignment, Stamp};
use swarmr_state::command::{ReleaseCommit, ReleaseStep, ServiceChange};
use swarmr_state::judge::gaps::{Gap, GapCause};
use swarmr_state::objects::release::ReleaseOrigin;
use swarmr_state::objects::release_progress::{Baseline, StackObject};
use swarmr_state::{ClusterVersion, Op, Rejected, Reply};
use test_support::routed_stack::{ADDRESSES, Access, RoutedStack, covers};

use crate::agents::Image;
use crate::assignments::Sessions;
use crate::rounds::rounds;
use crate::world::World;

const STACK: &str = "shop";
/// Longer than the slowest chain of updates.
const PATIENCE_S: u32 = 600;
/// A version whose tasks never get ready.
const HANGS: u64 = u64::MAX;

#[derive(Debug, Clone, Copy)]
enum Ending {
    Succeeds,
    /// The service with this index gets a version that never starts.
    Fails(usize),
    /// The next release follows after so many seconds.
    Superseded(u32),
}

struct Cluster {
    world: World,
    queue: WorkQueue,
    sessions: Sessions,
    network: NetworkId,
    /// The requests that must be answered in every state.
    promised: Vec<&'static str>,
    /// The releases so far, for the report of a failure.
    history: String,
}

impl Cluster {
    /// Returns a cluster that runs the default stack.
    fn new(seed: u64, level: ClusterVersion) -> Self {
        let mut world = World::at_level(seed, level);
        world.agents.jitter(seed);
        world
            .agents
            .set_image(&format!("app:{HANGS}"), Image::Hangs);
        let network = NetworkId::from_bits(world.id());
        let spec = from_value(json!({"Name": "app"})).expect("a network");
        world.propose(Op::CreateNetwork { id: network, spec });
        let mut cluster = Self {
            world,
            queue: WorkQueue::new_leader(),
            sessions: Sessions::default(),
            network,
            promised: Vec::new(),
            history: String::new(),
        };
        cluster.begin(&RoutedStack::default(), false);
        assert!(cluster.finish(), "{}", cluster.report());
        cluster
    }

    fn spec(&self, stack: &RoutedStack, name: &str) -> ServiceSpec {
        let mut spec: ServiceSpec = from_value(json!({
            "Name": format!("{STACK}_{name}"),
            "Labels": {STACK_LABEL: STACK},
            "TaskTemplate": {
                "ContainerSpec": {"Image": format!("app:{}", stack.services[name])},
                "Networks": [{"Target": self.network.to_string()}],
            },
            "Mode": {"Replicated": {"Replicas": 1 + u64::from(name.ends_with(['2', '5', '8']))}},
            "UpdateConfig": {"Parallelism": 1, "Monitor": Nanos::from_secs(1)},
        }))
        .expect("a spec");
        let routes = stack.routes_of(name, "shop_").into_iter();
        spec.swarmr.get_or_insert_default().routes =
            routes.map(|it| it.parse().expect("a route")).collect();
        spec
    }

    /// Begins a release that prunes, and returns the gaps of its plan. With `promises`, all other requests that
    /// are answered now and have a route afterwards must be answered throughout, also in a rollback.
    fn begin(&mut self, stack: &RoutedStack, promises: bool) -> Vec<Gap> {
        let mut effects = Vec::new();
        for name in stack.services.keys() {
            let spec = self.spec(stack, name);
            match self.world.state.service_named(&spec.name).cloned() {
                Some(stored) if *stored.spec == spec => {}
                Some(stored) => effects.push(Op::UpdateService {
                    id: stored.id,
                    version: stored.meta.version,
                    change: Box::new(ServiceChange::Spec(spec)),
                    login: None,
                }),
                None => effects.push(Op::CreateService {
                    id: ServiceId::from_bits(self.world.id()),
                    spec: Box::new(spec),
                    login: None,
                }),
            }
        }
        let state = &self.world.state;
        let obsolete = state.stack_services(STACK).filter(|it| {
            !stack
                .services
                .contains_key(it.name().trim_start_matches("shop_"))
        });
        let fails = stack.services.values().any(|it| *it == HANGS);
        let commit = ReleaseCommit {
            stack: STACK.to_owned(),
            author: "ci".to_owned(),
            origin: ReleaseOrigin::Deploy(Arc::default()),
            seen: state.index(),
            effects,
            removals: obsolete.map(|it| StackObject::Service(it.id)).collect(),
            skips_migrations: false,
            skipped: [].into(),
            baseline: Baseline::default(),
            always_rolls_back: true,
            timeout: fails.then_some(Nanos::from_secs(60)),
            is_rotation: false,
            snapshot: None,
            inputs: None,
        };
        self.history += &format!("release at index {}: {stack:?}\n", state.index());
        let next = state.simulate_release(&commit, &mut |_, _| Ok::<_, Rejected>(()));
        let next = next.unwrap_or_else(|why| panic!("{why}\n{}", self.report()));
        let gaps = state.release_gaps(&next, STACK, self.world.time());
        self.history += &format!("  announced: {gaps:?}\n");
        let assignment = self.assignment();
        self.promised = Vec::from_iter(ADDRESSES.into_iter().filter(|request| {
            promises
                && is_answered(&assignment, request)
                && stack.route_for(request).is_some()
                && !gaps.iter().any(|gap| {
                    covers(&gap.address, request) && (fails || gap.cause != GapCause::Rollback)
                })
        }));
        self.propose(ReleaseStep::Commit(commit).into());
        gaps
    }

    /// Follows the release and its rollback to the end, and returns whether it has succeeded.
    fn finish(&mut self) -> bool {
        self.advance(PATIENCE_S);
        let state = &self.world.state;
        assert!(
            state.active_release(STACK).is_none(),
            "the release does not end\n{}",
            self.report()
        );
        state
            .newest_release(STACK)
            .is_some_and(|it| it.has_succeeded())
    }

    /// Unlike [`World::advance`], this checks the state after each command, and lets a service that awaits a
    /// successor notice it only at its next timer.
    fn advance(&mut self, seconds: u32) {
        for _ in 0..seconds {
            for _ in 0..20 {
                let changes = self
                    .queue
                    .pass(&self.world.state, self.world.time())
                    .changes;
                if changes.is_empty() {
                    break;
                }
                self.propose(Op::Plan(changes));
            }
            let Some(active) = self.world.state.active_release(STACK) else {
                return;
            };
            if let Some(step) = finish_release(&self.world.state, active, self.world.time()) {
                self.propose(step.into());
            }
            let now = self.world.now + Nanos::from_secs(1);
            self.world.now = now;
            let reports = self.world.agents.tick(&self.world.state, now);
            if !reports.is_empty() {
                self.propose(Op::Report(reports));
            }
        }
    }

    fn propose(&mut self, op: Op) {
        let reply = self.world.propose(op);
        assert!(
            !matches!(reply, Reply::Rejected(_)),
            "{reply:?}\n{}",
            self.report()
        );
        self.sessions.check(&self.world.state);
        let assignment = self.assignment();
        for request in ADDRESSES {
            let fails = self.promised.contains(&request) && !is_answered(&assignment, request);
            assert!(!fails, "{request} fails\n{}", self.report());
            let is_open = entry_for(&assignment, request)
                .is_some_and(|it| !it.route.is_protected() && self.must_be_protected(it, request));
            assert!(!is_open, "{request} is open\n{}", self.report());
        }
    }

    /// Returns whether the current specs protect a request, or the spec of a task that may get it.
    fn must_be_protected(&self, entry: &AssignedRoute, request: &str) -> bool {
        let state = &self.world.state;
        let nearest = |routes: Vec<HttpRoute>| {
            let matching = routes
                .into_iter()
                .filter(|it| covers(&it.address(), request));
            matching.max_by_key(|it| (it.address().len(), it.is_protected()))
        };
        let removals = state.active_release(STACK).map(|it| &it.progress.removals);
        let staying = state
            .services()
            .filter(|it| removals.is_none_or(|all| !all.contains(&StackObject::Service(it.id))));
        let service = state.service(entry.service).expect("the route's service");
        let own_specs = entry.backends.iter().filter_map(|backend| {
            let spec = service.spec_at(state.task(backend.task)?.spec_version)?;
            Some(if service.is_redeployed_by(spec) {
                spec
            } else {
                &service.spec
            })
        });
        let mut own = own_specs.filter_map(|spec| nearest(spec.routes()));
        nearest(staying.flat_map(|it| it.spec.routes()).collect())
            .is_some_and(|it| it.is_protected())
            || own.any(|it| it.is_protected() && covers(&entry.route.address(), &it.address()))
    }

    fn assignment(&self) -> Assignment {
        let state = &self.world.state;
        let node = state.nodes().next().expect("a node").id;
        state
            .assignment(node, Stamp::default(), &BTreeSet::new())
            .expect("an assignment")
    }

    fn report(&self) -> String {
        let state = &self.world.state;
        let mut lines = vec![format!("{}state at index {}:", self.history, state.index())];
        for it in state.assigned_routes() {
            let tasks = it.backends.iter().filter_map(|it| state.task(it.task));
            let versions = Vec::from_iter(tasks.map(|task| task.spec_version));
            lines.push(format!(
                "  {} -> {}, spec versions {versions:?}",
                it.route, it.service_name
            ));
        }
        for it in state.services() {
            let tasks = state.tasks_of(it.id).filter(|task| !task.has_ended());
            let tasks = Vec::from_iter(
                tasks.map(|task| (task.spec_version, task.desired, task.status.state)),
            );
            let rollout = it.rollout.as_ref().map(|rollout| &rollout.message);
            lines.push(format!(
                "  {} at {}, {rollout:?}: {tasks:?}",
                it.name(),
                it.spec_version
            ));
        }
        lines.join("\n")
    }
}

fn entry_for<'a>(assignment: &'a Assignment, request: &str) -> Option<&'a AssignedRoute> {
    let routes = assignment.routing.routes.iter();
    let matching = routes.filter(|it| covers(&it.route.address(), request));
    matching.max_by_key(|it| it.route.address().len())
}

fn is_answered(assignment: &Assignment, request: &str) -> bool {
    entry_for(assignment, request).is_some_and(|it| {
        let has_login = || {
            assignment
                .auth_route(it)
                .is_some_and(|auth| !auth.backends.is_empty())
        };
        !it.backends.is_empty()
            && it
                .backends
                .iter()
                .all(|backend| backend.port(&it.route) == Some(80))
            && (it.route.forward_auth.is_none() || has_login())
    })
}

fn ending() -> impl Strategy<Value = Ending> {
    prop_oneof![
        4 => Just(Ending::Succeeds),
        1 => (0..8usize).prop_map(Ending::Fails),
        1 => (0..15u32).prop_map(Ending::Superseded),
    ]
}

proptest! {
    #![proptest_config(rounds(24))]

    #[test]
    fn random_releases_fail_only_announced_requests_and_open_nothing(
        seed in any::<u64>(),
        level in prop::sample::select(vec![ClusterVersion::OLDEST_LIVE, ClusterVersion::NEWEST]),
        releases in prop::collection::vec((prop::collection::vec(any::<u64>(), 1..5), ending()), 1..5),
    ) {
        run_releases(&mut Cluster::new(seed, level), releases);
    }
}

fn run_releases(cluster: &mut Cluster, releases: Vec<(Vec<u64>, Ending)>) {
    let mut stack = RoutedStack::default();
    let mut serial = 2;
    for (changes, ending) in releases {
        for choice in changes {
            serial += 1;
            stack.change(choice, serial);
        }
        let is_settled = cluster.world.state.active_release(STACK).is_none();
        match ending {
            Ending::Succeeds => {
                cluster.begin(&stack, is_settled);
                assert!(cluster.finish(), "the release fails\n{}", cluster.report());
            }
            Ending::Superseded(seconds) => {
                cluster.begin(&stack, is_settled);
                cluster.advance(seconds);
            }
            Ending::Fails(index) => {
                let mut broken = stack.clone();
                let count = broken.services.len();
                *broken
                    .services
                    .values_mut()
                    .nth(index % count)
                    .expect("a service") = HANGS;
                cluster.begin(&broken, is_settled);
                assert!(
                    !cluster.finish(),
                    "the release succeeds\n{}",
                    cluster.report()
                );
            }
        }
    }
}

/// Returns the default stack with new code for `app1`, which gives `a.test` to `service`.
fn moved_to(service: &str) -> RoutedStack {
    let mut stack = RoutedStack::default();
    stack
        .services
        .extend([("app1".to_owned(), 1), (service.to_owned(), 1)]);
    service.clone_into(&mut stack.routes.get_mut("a.test").expect("a route").service);
    stack
}

#[test]
fn a_move_and_its_rollback_have_no_gap() {
    for service in ["app2", "app3"] {
        let mut cluster = Cluster::new(1, ClusterVersion::NEWEST);
        let mut stack = moved_to(service);
        stack.services.insert("worker".to_owned(), HANGS);
        assert_eq!(cluster.begin(&stack, true), []);
        assert_eq!(cluster.promised, ADDRESSES);
        assert!(!cluster.finish(), "{}", cluster.report());
    }
}

#[test]
fn a_new_authentication_service_has_no_gap() {
    for level in [ClusterVersion::OLDEST_LIVE, ClusterVersion::NEWEST] {
        let mut cluster = Cluster::new(1, level);
        let mut stack = RoutedStack::default();
        stack
            .services
            .extend([("login1".to_owned(), 1), ("login3".to_owned(), 1)]);
        stack
            .routes
            .get_mut("a.test/admin")
            .expect("a route")
            .access = Access::Login("login3".to_owned());
        assert_eq!(cluster.begin(&stack, true), []);
        assert!(cluster.finish(), "{}", cluster.report());
    }
}

#[test]
fn a_swap_with_new_code_is_announced() {
    let mut cluster = Cluster::new(1, ClusterVersion::NEWEST);
    let mut stack = moved_to("app2");
    "app1".clone_into(&mut stack.routes.get_mut("b.test").expect("a route").service);
    let gaps = cluster.begin(&stack, true);
    let gaps = Vec::from_iter(gaps.iter().map(|it| (it.address.as_str(), it.cause)));
    assert_eq!(
        gaps,
        [
            ("a.test", GapCause::Unordered),
            ("b.test", GapCause::Unordered)
        ]
    );
    assert!(cluster.finish(), "{}", cluster.report());
}

#[test]
fn a_rollback_that_removes_the_new_service_first_is_announced() {
    let mut cluster = Cluster::new(1, ClusterVersion::OLDEST_LIVE);
    let mut stack = moved_to("app3");
    stack.services.insert("worker".to_owned(), HANGS);
    let gap = Gap {
        address: "a.test".to_owned(),
        service: "shop_app1".to_owned(),
        cause: GapCause::Rollback,
    };
    assert_eq!(cluster.begin(&stack, true), [gap]);
    assert!(!cluster.finish(), "{}", cluster.report());
}

#[test]
fn a_new_path_that_never_serves_stays_with_the_shorter_one_in_the_rollback() {
    let mut cluster = Cluster::new(1, ClusterVersion::NEWEST);
    let mut stack = RoutedStack::default();
    let mut route = stack.routes["a.test"].clone();
    "app3".clone_into(&mut route.service);
    stack.routes.insert("a.test/api", route);
    stack.services.insert("app3".to_owned(), HANGS);
    assert_eq!(cluster.begin(&stack, true), []);
    assert_eq!(cluster.promised, ADDRESSES);
    assert!(!cluster.finish(), "{}", cluster.report());
}
