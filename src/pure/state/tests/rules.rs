//! Rules for the cluster and its nodes, and helpers that the other tests share.

use swarmr_spec::NetworkSpec;

use super::*;
use crate::command::ServiceChange;
use crate::objects::network::Held;
use crate::objects::node::NodeState;
use crate::objects::rejected::Rejected;
use crate::objects::task::TaskState;
use crate::store::check::check;

pub(super) fn update(log: &mut Log, id: u128, change: ServiceChange) -> Reply {
    let version = log.version_of(id);
    log.apply(Op::UpdateService {
        login: None,
        id: service(id),
        version,
        change: Box::new(change),
    })
}

pub(super) fn create_network(log: &mut Log, id: u128, name: &str, subnet: &str) -> Reply {
    let mut spec = NetworkSpec {
        name: name.to_owned(),
        ..NetworkSpec::default()
    };
    if !subnet.is_empty() {
        spec.ipam.config = vec![swarmr_spec::network::IpamConfig {
            subnet: subnet.to_owned(),
            ..swarmr_spec::network::IpamConfig::default()
        }];
    }
    create_spec(log, id, spec)
}

pub(super) fn create_spec(log: &mut Log, id: u128, spec: NetworkSpec) -> Reply {
    log.apply(Op::CreateNetwork {
        id: network(id),
        spec: Box::new(spec),
    })
}

pub(super) fn rejected(reply: Reply) -> Rejected {
    match reply {
        Reply::Rejected(why) => why,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn second_cluster_init_is_rejected() {
    let mut log = Log::started();
    assert_eq!(rejected(log.apply(init())), Rejected::ClusterExists);
    assert!(log.state.ingress().is_some());
}

#[test]
fn failed_cluster_init_is_atomic() {
    let mut log = Log::default();
    log.apply(Op::AddNode(Box::new(add_node(1, Role::Manager))));
    let why = rejected(log.apply(init()));
    assert!(matches!(why, Rejected::NameTaken { .. }), "{why}");
    assert!(log.state.cluster().is_none());
}

#[test]
fn command_timestamps_are_monotonic_when_clocks_go_back() {
    let mut log = Log::started();
    log.create(1, named("a"));
    log.now -= 1_000_000;
    log.create(2, named("b"));
    let created_at = |id| log.state.service(service(id)).unwrap().meta.created_at;
    assert!(created_at(2) > created_at(1));
    assert_eq!(log.state.clock(), created_at(2));
}

#[test]
fn adding_a_node_is_idempotent() {
    let mut log = Log::started();
    let add = || Op::AddNode(Box::new(add_node(2, Role::Worker)));
    let first = log.apply(add());
    assert!(matches!(first, Reply::Written { .. }));
    // The first reply was lost, and the operation was proposed to the next leader.
    assert_eq!(log.apply(add()), first);
    assert_eq!(log.state.nodes().count(), 2);
}

#[test]
fn node_removal_orphans_its_tasks() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    log.placed(1, 1, 1, 2);
    let remove = |force| Op::RemoveNode { id: node(2), force };
    let why = rejected(log.apply(remove(false)));
    assert!(matches!(why, Rejected::NodeNotDown { .. }), "{why}");
    assert_eq!(log.apply(remove(true)), Reply::Done);
    let found = log.state.task(task(1)).unwrap();
    assert_eq!(found.status.state, TaskState::Orphaned);
    assert!(!found.is_wanted());
}

#[test]
fn last_manager_cannot_be_removed() {
    let mut log = Log::started();
    log.worker(2);
    let why = rejected(log.apply(Op::RemoveNode {
        id: node(1),
        force: true,
    }));
    assert!(matches!(why, Rejected::LastManager { .. }), "{why}");
}

#[test]
fn node_down_time_is_that_of_the_first_observation() {
    let mut log = Log::started();
    log.observe(1, NodeState::Down);
    let since = log.state.node(node(1)).unwrap().status.since;
    log.observe(1, NodeState::Down);
    assert_eq!(log.state.node(node(1)).unwrap().status.since, since);
}

#[test]
fn state_check_detects_violations() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "");
    log.create(
        1,
        publishing(on_network(named("web"), 2), 80, PublishMode::Ingress),
    );
    log.running(1, 1, 1);
    assert_eq!(check(&log.state), []);
    let broken = |break_it: &dyn Fn(&mut State)| {
        let mut state = log.state.clone();
        break_it(&mut state);
        !check(&state).is_empty()
    };
    assert!(broken(&|state| {
        let at = crate::objects::meta::Meta::new(1, Timestamp(1));
        let stray = crate::objects::task::Task::new(new_task(state, 9, 9, 1), at);
        state.tasks.insert_all(vec![std::sync::Arc::new(stray)]);
    }));
    assert!(broken(&|state| {
        state.service_names.clear();
    }));
    assert!(broken(&|state| {
        state.change_network(network(2), |network| network.held = Held::default());
    }));
    assert!(broken(&|state| {
        let service = state.services.get_mut(&service(1)).unwrap();
        std::sync::Arc::make_mut(service).specs.clear();
    }));
    assert!(broken(&|state| {
        state.tasks = crate::store::tasks::Tasks::default();
        state.rebuild_indexes();
    }));
    assert!(broken(&|state| {
        state.nodes.clear();
    }));
    assert!(broken(&|state| {
        let web = state.services.get(&service(1)).unwrap().clone();
        let mut duplicate = std::sync::Arc::unwrap_or_clone(web);
        duplicate.id = service(2);
        duplicate.endpoint.virtual_addresses.clear();
        state
            .services
            .insert(service(2), std::sync::Arc::new(duplicate));
        state.rebuild_indexes();
    }));
}
