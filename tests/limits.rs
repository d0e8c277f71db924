//! A property test of the limits on the cluster as a whole. They are scaled down, so that short
//! random histories reach all of them.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::Config;
use serde_json::json;
use swarmr_control::admission::limits::{self, CLUSTER, ClusterLimits};
use swarmr_plan::WorkQueue;
use swarmr_spec::config::Payload;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{
    ClientId, ConfigId, ConfigSpec, NetworkId, NetworkSpec, NodeId, Role, ServiceId, ServiceSpec,
    Timestamp, TokenId,
};
use swarmr_state::assignment::Stamp;
use swarmr_state::backup::{Backup, BackupKey, SALT_BYTES};
use swarmr_state::command::{NodeObservation, ServiceAction, ServiceChange};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::registry::Credential;
use swarmr_state::objects::token::JoinToken;
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{Command, Op, Reply, State};

const SMALL: ClusterLimits = ClusterLimits {
    services: 4,
    tasks: 9,
    ports: 4,
    records: 8,
    service_spec_bytes: 3 << 10,
    networks: 3,
    files: 3,
    file_bytes: 2 << 10,
    clients: 2,
    registries: 2,
    ..CLUSTER
};
const NODE: NodeId = NodeId::from_bits(1);

fn apply(state: &mut State, op: Op) -> Reply {
    state.apply(state.index() + 1, Command::new(state.clock(), op))
}

fn cluster() -> State {
    let mut state = State::default();
    let mut init = begun_by(add_node(1, Role::Manager));
    init.subnet_prefix = 27;
    apply(&mut state, Op::InitCluster(Box::new(init)));
    let ready = NodeObservation {
        node: NODE,
        state: Some((NodeState::Ready, String::new())),
        description: None,
        addr: None,
    };
    apply(&mut state, Op::ObserveNodes(vec![ready]));
    state
}

/// Creates or updates the service `web{id}`.
fn write_service(state: &State, id: u128, replicas: usize, ports: usize, padding: usize) -> Op {
    let spec: ServiceSpec = serde_json::from_value(json!({
        "Name": format!("web{id}"),
        "Labels": {"notes": "x".repeat(padding)},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "EndpointSpec": {"Ports": vec![json!({"TargetPort": 80}); ports]},
    }))
    .unwrap();
    let id = ServiceId::from_bits(id);
    let login = None;
    match state.service(id) {
        Some(service) => Op::UpdateService {
            id,
            version: service.meta.version,
            change: Box::new(ServiceChange::Spec(spec)),
            login,
        },
        None => Op::CreateService {
            id,
            spec: Box::new(spec),
            login,
        },
    }
}

fn some_write(state: &State, (kind, [a, b, c]): (u8, [usize; 3])) -> Op {
    let id = u128::from(state.index()) + 100;
    let name = format!("object{id}");
    match kind {
        0..=3 => write_service(state, id, a % 5, b % 3, c % 900),
        4 => Op::CreateNetwork {
            id: NetworkId::from_bits(id),
            spec: Box::new(NetworkSpec {
                name,
                ..NetworkSpec::default()
            }),
        },
        5 | 6 => Op::CreateConfig {
            id: ConfigId::from_bits(id),
            spec: Box::new(ConfigSpec {
                name,
                data: Payload(vec![b'x'; 512 * (1 + a % 3) + b % 2].into()),
                ..ConfigSpec::default()
            }),
        },
        7 => Op::CreateClient {
            id: ClientId::from_bits(id),
            name,
            role: ClientRole::Viewer,
            namespaces: Default::default(),
            expires_at: Timestamp(i64::MAX),
        },
        _ => Op::SetRegistry {
            name,
            credential: Credential::Helper("pass".to_owned()),
        },
    }
}

/// Returns how a refusal must name each limit that `state` exceeds. Counts the objects themselves,
/// not the state's totals.
fn exceeded(state: &State) -> Vec<&'static str> {
    let sum = |of: fn(&ServiceSpec) -> usize| state.services().map(|it| of(&it.spec)).sum();
    let config_bytes = state.configs().map(|it| it.spec.data.0.len()).sum();
    let records = sum(|it| it.ports().len() * it.replicas().unwrap() as usize);
    let amounts: [(usize, u64, &str); 10] = [
        (records, SMALL.records, "8 network records"),
        (
            state.services().count(),
            SMALL.services,
            "4 services per cluster",
        ),
        (
            sum(|it| it.replicas().unwrap() as usize),
            SMALL.tasks,
            "9 tasks per cluster",
        ),
        (
            sum(|it| it.ports().len()),
            SMALL.ports,
            "4 published ports per cluster",
        ),
        (
            sum(|it| serde_json::to_vec(it).unwrap().len()),
            SMALL.service_spec_bytes,
            "3 KiB for all service specs",
        ),
        (
            state.networks().count(),
            SMALL.networks,
            "3 networks per cluster",
        ),
        (
            state.configs().count(),
            SMALL.files,
            "3 secrets and configs per cluster",
        ),
        (
            config_bytes,
            SMALL.file_bytes,
            "2 KiB for all secrets and configs",
        ),
        (
            state.clients().count(),
            SMALL.clients,
            "2 clients per cluster",
        ),
        (
            state.registries().count(),
            SMALL.registries,
            "2 registries per cluster",
        ),
    ];
    let exceeded = amounts.into_iter().filter(|it| it.0 as u64 > it.1);
    exceeded.map(|it| it.2).collect()
}

fn plan(state: &mut State) {
    let mut queue = WorkQueue::new_leader();
    for _ in 0..10 {
        let changes = queue.pass(state, state.clock()).changes;
        if changes.is_empty() {
            return;
        }
        apply(state, Op::Plan(changes));
    }
    panic!("the planner does not converge");
}

fn removals(state: &State) -> Vec<Op> {
    let services = state.services().map(|it| Op::RemoveService { id: it.id });
    let networks = state.networks().filter(|it| !it.spec.ingress);
    let registries = state.registries().map(|it| it.name.clone());
    services
        .chain(networks.map(|it| Op::RemoveNetwork { id: it.id }))
        .chain(state.configs().map(|it| Op::RemoveConfig { id: it.id }))
        .chain(state.clients().map(|it| Op::RemoveClient { id: it.id }))
        .chain(registries.map(|name| Op::RemoveRegistry { name }))
        .collect()
}

proptest! {
    #![proptest_config(Config { cases: 100, failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_write_is_refused_exactly_when_it_would_exceed_a_limit(
        writes in prop::collection::vec((0..9u8, any::<[usize; 3]>()), 1..50),
    ) {
        let mut state = cluster();
        for write in writes {
            let op = some_write(&state, write);
            let mut after = state.clone();
            let admitted = limits::check(&op, &state, &SMALL);
            let reply = apply(&mut after, op);
            prop_assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
            let exceeded = exceeded(&after);
            match admitted.map_err(|error| error.to_string()) {
                Ok(()) => {
                    prop_assert_eq!(exceeded, [""; 0]);
                    state = after;
                }
                Err(error) => {
                    let is_named = |limit: &&str| error.contains(&format!("the limit is {limit}"));
                    prop_assert!(exceeded.iter().any(is_named), "{error}; expected {exceeded:?}");
                }
            }
        }
        plan(&mut state);
        let assigned = state.assignment(NODE, Stamp::default(), &BTreeSet::new()).unwrap();
        prop_assert_eq!(assigned.tasks.len() as u64, state.total_footprint().replicas);

        let key = BackupKey::new([7; 32]);
        let backup = Backup::write(&state, 1, state.clock(), &key, [9; SALT_BYTES]).unwrap();
        let (_, mut restored) = Backup::read(&backup, &key).unwrap();
        prop_assert_eq!(removals(&restored), removals(&state));
        prop_assert_eq!(restored.total_footprint(), state.total_footprint());
        for removal in removals(&state) {
            prop_assert_eq!(apply(&mut restored, removal), Reply::Done);
        }
        prop_assert_eq!(restored.total_footprint(), Default::default());
        prop_assert_eq!(restored.file_bytes(), 0);
    }
}

#[test]
fn a_stored_service_above_a_limit_runs_and_can_be_scaled_and_shrunk_but_not_enlarged() {
    let mut state = cluster();
    let stored = write_service(&state, 1, 9, 0, 3 << 20);
    apply(&mut state, stored);
    plan(&mut state);
    assert_eq!(state.tasks_on(NODE).count(), 9);
    let check = |replicas, padding, limits| {
        let update = write_service(&state, 1, replicas, 0, padding);
        limits::check(&update, &state, limits).map_err(|error| error.to_string())
    };
    assert_eq!(check(10, 3 << 20, &CLUSTER), Ok(()));
    assert_eq!(check(9, 5 << 19, &CLUSTER), Ok(()));
    let error = check(9, 7 << 19, &CLUSTER).unwrap_err();
    assert!(error.contains("the limit is 2 MiB as JSON"), "{error}");

    let fewer_tasks = ClusterLimits {
        tasks: 5,
        ..CLUSTER
    };
    assert_eq!(check(8, 0, &fewer_tasks), Ok(()));
    let error = check(10, 0, &fewer_tasks).unwrap_err();
    assert!(error.contains("got 10: the limit is 5 tasks"), "{error}");
}

fn refusal(op: &Op, state: &State) -> String {
    limits::check(op, state, &SMALL).unwrap_err().to_string()
}

#[test]
fn a_rollback_counts_against_the_totals() {
    let mut state = cluster();
    for (id, replicas, ports) in [(1, 6, 1), (1, 1, 0), (2, 1, 4), (3, 3, 0)] {
        let write = write_service(&state, id, replicas, ports, 0);
        apply(&mut state, write);
    }
    let id = ServiceId::from_bits(1);
    let to_previous = Op::UpdateService {
        id,
        version: state.service(id).unwrap().meta.version,
        change: Box::new(ServiceChange::RollBack),
        login: None,
    };
    let error = refusal(&to_previous, &state);
    assert!(error.contains("got 10: the limit is 9 tasks"), "{error}");

    let steer = ServiceAction::RollBackTo { revision: 1 };
    let to_revision = Op::SteerService { id, steer };
    let error = refusal(&to_revision, &state);
    assert!(error.contains("got 5: the limit is 4 published"), "{error}");
    assert!(!error.contains("9 tasks"), "it keeps its replicas: {error}");

    let id = ServiceId::from_bits(2);
    apply(&mut state, Op::RemoveService { id });
    for rollback in [to_previous, to_revision] {
        assert_eq!(limits::check(&rollback, &state, &SMALL), Ok(()));
    }
}

#[test]
fn new_labels_of_a_config_count_against_the_total() {
    let mut state = cluster();
    let id = ConfigId::from_bits(1);
    let spec = |data: usize, label: usize| {
        Box::new(ConfigSpec {
            name: "app".to_owned(),
            data: Payload(vec![b'x'; data].into()),
            labels: [("k".to_owned(), "x".repeat(label - 1))].into(),
            ..ConfigSpec::default()
        })
    };
    let stored = spec(1_024, 500);
    apply(&mut state, Op::CreateConfig { id, spec: stored });
    let update = |data, label| Op::UpdateConfig {
        id,
        version: state.index(),
        spec: spec(data, label),
    };
    for data in [0, 1_024] {
        assert_eq!(limits::check(&update(data, 1_024), &state, &SMALL), Ok(()));
        let error = refusal(&update(data, 1_025), &state);
        assert!(
            error.contains("got 2049 bytes: the limit is 2 KiB"),
            "{error}"
        );
    }
}

#[test]
fn the_label_of_a_join_token_is_limited() {
    let token = Op::CreateToken(Box::new(JoinToken {
        id: TokenId::from_bits(1),
        label: "x".repeat(256 << 10),
        role: Role::Worker,
        text: String::new(),
        created_at: Timestamp(1),
        expires_at: None,
        uses: None,
        used: 0,
    }));
    let error = refusal(&token, &cluster());
    assert!(error.contains("the limit is 256 KiB"), "{error}");
}
