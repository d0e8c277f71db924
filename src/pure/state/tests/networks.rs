//! Networks, ports, and how both appear in assignments.

use swarmr_spec::NetworkSpec;
use swarmr_spec::extension::{Connections, PortExtension};

use super::rules::{create_network, create_spec, rejected, update};
use super::*;
use crate::assignment::Stamp;
use crate::command::{Change, ServiceChange};
use crate::objects::node::NodeState;
use crate::objects::rejected::Rejected;
use crate::store::check::check;

#[test]
fn subnets_do_not_overlap() {
    let mut log = Log::started();
    let why = rejected(create_network(&mut log, 2, "a", "10.0.0.0/25"));
    assert!(matches!(why, Rejected::SubnetOverlaps { .. }), "{why}");
    for id in 2..17 {
        create_network(&mut log, id, &format!("n{id}"), "");
    }
    let why = rejected(create_network(&mut log, 17, "full", ""));
    assert!(matches!(why, Rejected::PoolExhausted { .. }), "{why}");
}

#[test]
fn network_in_use_cannot_be_removed() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "");
    log.create(1, on_network(named("web"), 2));
    let why = rejected(log.apply(Op::RemoveNetwork { id: network(2) }));
    assert!(matches!(why, Rejected::InUse { .. }), "{why}");
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.apply(Op::RemoveNetwork { id: network(2) }), Reply::Done);
}

#[test]
fn task_also_needs_a_free_address_for_its_node() {
    let mut log = Log::started();
    log.worker(2);
    create_network(&mut log, 2, "app", "10.9.0.0/29");
    log.create(1, on_network(named("web"), 2));
    log.running(1, 1, 1);
    log.running(2, 1, 2);
    let new = new_task(&log.state, 3, 1, 3);
    let assign_to_other_node = Change::Assign {
        task: task(3),
        node: node(2),
    };
    log.plan(vec![Change::CreateTask(new), assign_to_other_node]);
    assert_eq!(log.state.task(task(3)).unwrap().node, None);
    assert_eq!(check(&log.state), []);
}

#[test]
fn ingress_network_is_unique_and_replaceable() {
    let mut log = Log::started();
    let ingress = log.state.ingress().unwrap().id;
    let other = NetworkSpec {
        name: "mesh".to_owned(),
        ingress: true,
        ..NetworkSpec::default()
    };
    let why = rejected(create_spec(&mut log, 7, other.clone()));
    assert!(why.to_string().contains("already present"), "{why}");
    log.create(1, publishing(named("web"), 80, PublishMode::Ingress));
    let remove = |log: &mut Log| log.apply(Op::RemoveNetwork { id: ingress });
    assert!(matches!(rejected(remove(&mut log)), Rejected::InUse { .. }));
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(remove(&mut log), Reply::Done);

    let create = |log: &mut Log| {
        log.apply(Op::CreateService {
            id: service(2),
            spec: Box::new(publishing(named("web"), 80, PublishMode::Ingress)),
            login: None,
        })
    };
    let why = rejected(create(&mut log));
    assert!(why.to_string().contains("--ingress"), "{why}");
    create_spec(&mut log, 7, other);
    assert!(matches!(create(&mut log), Reply::Written { .. }));
    assert_eq!(log.state.ingress().unwrap().id, network(7));
}

#[test]
fn ports_of_the_mesh_belong_to_one_service() {
    let mut log = Log::started();
    log.create(1, publishing(named("web"), 80, PublishMode::Ingress));
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        let why = rejected(log.create(2, publishing(named("other"), 80, mode)));
        let text = why.to_string();
        assert!(
            text.starts_with("port 80/tcp is already in use by service web"),
            "{text}"
        );
    }
    log.create(3, publishing(named("h1"), 81, PublishMode::Host));
    let reply = log.create(4, publishing(named("h2"), 81, PublishMode::Host));
    assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
    log.create(5, publishing(named("any"), 0, PublishMode::Ingress));
    let allocated = log.state.service(service(5)).unwrap().endpoint.ports[0].published_port;
    assert!((30_000..=32_767).contains(&allocated));
    let mut other = publishing(named("any"), 0, PublishMode::Ingress);
    other.task_template.force_update = 1;
    update(&mut log, 5, ServiceChange::Spec(other));
    let kept = log.state.service(service(5)).unwrap().endpoint.ports[0].published_port;
    assert_eq!(kept, allocated, "an update keeps the port");
}

#[test]
fn services_share_a_port_at_different_addresses() {
    let mut log = Log::started();
    let at = |name: &str, mode, ip: &str| {
        let mut spec = publishing(named(name), 80, mode);
        let port = PortExtension {
            host_ips: vec![ip.parse().unwrap()],
            ..PortExtension::about(&spec.ports()[0])
        };
        spec.swarmr.get_or_insert_default().ports = vec![port];
        spec
    };
    let mesh = PublishMode::Ingress;
    let host = PublishMode::Host;
    log.create(1, at("one", mesh, "192.0.2.5"));
    for (id, spec) in [
        (2, at("two", mesh, "192.0.2.6")),
        (3, at("three", host, "192.0.2.7")),
        (4, at("four", mesh, "::")),
    ] {
        let reply = log.create(id, spec);
        assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
    }
    for (spec, taken) in [
        (at("five", mesh, "192.0.2.5"), "192.0.2.5:80/tcp"),
        (at("five", mesh, "192.0.2.7"), "192.0.2.7:80/tcp"),
        (at("five", host, "::1"), "[::1]:80/tcp"),
        (publishing(named("five"), 80, mesh), "80/tcp"),
    ] {
        let why = rejected(log.create(5, spec)).to_string();
        let start = format!("port {taken} is already in use by service ");
        assert!(why.starts_with(&start), "{why}");
    }
}

#[test]
fn connections_are_kept_for_stopping_tasks_but_not_on_down_nodes() {
    let mut log = Log::started();
    create_network(&mut log, 8, "app", "");
    log.create(1, on_network(named("web"), 8));
    log.running(1, 1, 1);
    let held = |log: &Log| {
        let assigned = log.state.assignment(node(1), Stamp::default(), &[].into());
        let networks = assigned.unwrap().networks;
        let app = networks.into_iter().find(|it| it.id == network(8)).unwrap();
        app.held
    };
    let address = log.state.task(task(1)).unwrap().attachments[0].address;
    assert_eq!(held(&log), [address]);
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(held(&log), [address]);
    log.observe(1, NodeState::Down);
    assert!(held(&log).is_empty());
}

#[test]
fn task_weight_comes_from_its_node_label() {
    let mut log = Log::started();
    create_network(&mut log, 8, "app", "");
    let mut spec = on_network(named("web"), 8);
    let extension = spec.swarmr.get_or_insert_default();
    extension.connections = Some(Connections {
        weight_label: "size".to_owned(),
        prefer_local: true,
        ..Connections::default()
    });
    log.create(1, spec);
    log.running(1, 1, 1);
    let assigned = |log: &Log| {
        let assigned = log.state.assignment(node(1), Stamp::default(), &[].into());
        let mut networks = assigned.unwrap().networks.into_iter();
        let app = networks.find(|it| it.id == network(8)).unwrap();
        let web = app.services.first().unwrap().clone();
        (web.endpoints[0].weight, web.prefer_local, web.sticky)
    };
    assert_eq!(assigned(&log), (1, true, false));
    let known = log.state.node(node(1)).unwrap();
    let mut spec = known.spec.clone();
    let version = known.meta.version;
    spec.labels.insert("size".to_owned(), "3".to_owned());
    let before = log.state.touched().assignments();
    log.apply(Op::UpdateNode {
        id: node(1),
        version,
        spec,
        drain_limit: None,
    });
    assert_eq!(assigned(&log), (3, true, false));
    assert!(
        log.state.touched().assignments() > before,
        "assignments were not marked as changed"
    );
}
