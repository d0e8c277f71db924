//! Tests of the DNS records, and of which clients see them.

use swarmr_net::dns::Served;
use swarmr_state::assignment::ServicePort;

use super::*;
use crate::network::names::add_own_names;

#[test]
fn names_resolve_to_virtual_addresses_tasks_and_slots() {
    let desired = default_desired_state();
    for name in ["web", "www"] {
        assert_eq!(names(&desired, 0, name).unwrap(), [ip(1, 100)]);
        let tasks = format!("tasks.{name}");
        assert_eq!(names(&desired, 0, &tasks).unwrap(), [ip(1, 21), ip(1, 22)]);
    }
    assert_eq!(names(&desired, 0, "web.2").unwrap(), [ip(1, 22)]);
    let container = format!("web.1.{}", TaskId::from_bits(1));
    assert_eq!(names(&desired, 0, &container).unwrap(), [ip(1, 21)]);
    // The name exists, but has no address while the task is not serving.
    assert!(names(&desired, 0, "web.3").unwrap().is_empty());
    // Without a VIP, the name resolves to the tasks.
    assert_eq!(names(&desired, 1, "db").unwrap(), [ip(2, 24)]);
    assert_eq!(names(&desired, 1, "web"), None);
    let pointers = &desired.dns.networks[0].pointers;
    assert_eq!(pointers[&IpAddr::from(ip(1, 100))], "web");
    assert_eq!(pointers[&IpAddr::from(ip(1, 21))], container);
}

#[test]
fn ports_list_the_tasks_that_serve_them() {
    let mut assignment = assignment();
    Arc::make_mut(&mut assignment.networks[0].services[0]).ports = vec![ServicePort {
        name: "http".to_owned(),
        protocol: Protocol::Tcp,
        target: 80,
    }];
    let dead = BTreeSet::from([TaskId::from_bits(1)]);
    let served = |dead: &BTreeSet<TaskId>| {
        let desired = desired_state(&assignment, &out(dead), &Underlay::default());
        desired.dns.networks[0].served.clone()
    };
    let srv_record = |task: u64| Served {
        target: format!("web.{task}.{}", TaskId::from_bits(u128::from(task))),
        port: 80,
    };
    let all = served(&BTreeSet::new());
    for name in ["_80._tcp.web", "_http._tcp.web", "_http._tcp.www"] {
        assert_eq!(all[name], [srv_record(1), srv_record(2)], "{name}");
    }
    assert_eq!(served(&dead)["_80._tcp.web"], [srv_record(2)]);
}

#[test]
fn shared_alias_resolves_to_both_services() {
    let mut assignment = assignment();
    let mut api = service("api", Some(ip(1, 101)));
    api.aliases = vec!["www".to_owned()];
    assignment.networks[0].services.push(Arc::new(api));
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    assert_eq!(names(&desired, 0, "www").unwrap(), [ip(1, 100), ip(1, 101)]);
}

#[test]
fn dns_callers_map_every_address_of_current_tasks_only() {
    let mut assignment = assignment();
    // Another task has stopped, and task 1 has reused its address.
    let mut stopped = assignment.tasks[0].clone();
    stopped.id = TaskId::from_bits(u128::MAX);
    stopped.want = DesiredPhase::Stopped;
    stopped.attachments.truncate(1);
    assignment.tasks.push(stopped);
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let both = [APP.to_string(), DB.to_string()];
    assert_eq!(desired.dns.callers[&ip(1, 21)], both);
    assert_eq!(desired.dns.callers[&ip(2, 21)], both);
    assert_eq!(desired.dns.callers[&ip(1, 23)], [APP.to_string()]);
    assert!(!desired.dns.callers.contains_key(&ip(1, 22)));
}

#[test]
fn names_are_dual_stack_on_ipv6_networks_except_the_mesh() {
    let mut assignment = assignment();
    let app = &mut assignment.networks[0];
    app.subnet6 = Some("fd00:1::/64".parse().unwrap());
    let ipv6 = |last: u16| IpAddr::from([0xfd00, 1, 0, 0, 0, 0, 0, last]);
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let subnet6 = desired.overlay.networks[0].subnet6;
    assert_eq!(subnet6.unwrap().to_string(), "fd00:1::/64");
    assert_eq!(desired.overlay.networks[1].subnet6, None);
    let both = vec![ip(1, 100).into(), ipv6(100)];
    assert_eq!(names(&desired, 0, "web"), Some(both));
    let tasks = vec![ip(1, 21).into(), ip(1, 22).into(), ipv6(21), ipv6(22)];
    assert_eq!(names(&desired, 0, "tasks.web"), Some(tasks));
    assert_eq!(desired.dns.networks[0].pointers[&ipv6(100)], "web");
    assert_eq!(desired.balance.published[0].backends6, [ip(1, 22)]);

    assignment.networks[0].ingress = true;
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    assert_eq!(names(&desired, 0, "web"), Some(vec![ip(1, 100).into()]));
    assert!(desired.overlay.networks[0].subnet6.is_some());

    let without = restrict_to_host(assignment, false);
    let desired = desired_state(&without, &Exclusions::default(), &Underlay::default());
    assert_eq!(
        desired.overlay.networks[0].subnet6, None,
        "a host without IPv6"
    );
    assert_eq!(without.networks.len(), 2);
}

#[test]
fn a_starting_task_resolves_only_while_no_serving_task_has_the_name() {
    let mut assignment = assignment();
    let endpoints = &mut Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints;
    endpoints[0].hostname = "Primary".to_owned();
    endpoints[0].container = "0123456789ab".to_owned();
    endpoints[2].hostname = "primary".to_owned();
    endpoints[2].starting = true;
    let desired = desired_state_of(&assignment);
    assert_eq!(names(&desired, 0, "primary"), Some(addresses(1, &[21])));
    assert_eq!(
        names(&desired, 0, "0123456789ab"),
        Some(addresses(1, &[21]))
    );
    assert_eq!(names(&desired, 0, "web.3"), Some(addresses(1, &[23])));
    assert_eq!(
        names(&desired, 0, "tasks.web"),
        Some(addresses(1, &[21, 22]))
    );

    Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints[0].serving = false;
    let desired = desired_state_of(&assignment);
    assert_eq!(names(&desired, 0, "primary"), Some(addresses(1, &[23])));
}

#[test]
fn a_host_name_that_is_also_its_services_name_leads_to_a_starting_task() {
    let mut assignment = assignment();
    let endpoints = &mut Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints;
    endpoints[2].hostname = "WWW".to_owned();
    endpoints[2].starting = true;
    let desired = desired_state_of(&assignment);
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 21), ip(1, 22)]);

    for endpoint in &mut Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints {
        endpoint.serving = false;
        endpoint.starting = true;
    }
    let desired = desired_state_of(&assignment);
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 23)]);
    assert_eq!(names(&desired, 0, "www"), Some(addresses(1, &[100])));
    assert_eq!(names(&desired, 0, "tasks.www"), Some(Vec::new()));

    Arc::make_mut(&mut assignment.networks[0].services[0]).virtual_address = None;
    let desired = desired_state_of(&assignment);
    assert_eq!(names(&desired, 0, "www"), Some(addresses(1, &[23])));
}

#[test]
fn stacks_that_share_an_alias_each_get_their_own_service() {
    let member = |stack: &str, last| NetworkService {
        aliases: vec!["db".to_owned()],
        stack: Some(stack.to_owned()),
        ..service(&format!("{stack}_db"), Some(ip(1, last)))
    };
    let mut assignment = assignment();
    assignment.networks[0].services = vec![member("shop", 101).into(), member("blog", 102).into()];
    let desired = desired_state_of(&assignment);
    let stacks = &desired.dns.networks[0].stacks;
    assert_eq!(stacks["shop"].names["db"], addresses(1, &[101]));
    assert_eq!(stacks["blog"].names["db"], addresses(1, &[102]));
    assert_eq!(names(&desired, 0, "db"), Some(addresses(1, &[101, 102])));
}

#[test]
fn a_standalone_container_is_routed_and_resolved_but_cannot_take_a_services_name() {
    let container = swarmr_state::objects::standalone::AttachedContainer {
        id: "abc".to_owned(),
        network: APP,
        address: Some(ip(1, 50)),
        mac: None,
        names: vec!["debug".to_owned(), "web".to_owned()],
        running: true,
    };
    let mut assignment = assignment();
    assignment.networks[0].containers = vec![(REMOTE_NODE, container)];
    let desired = desired_state_of(&assignment);
    assert_eq!(names(&desired, 0, "debug"), Some(addresses(1, &[50])));
    assert_eq!(names(&desired, 0, "web"), Some(addresses(1, &[100])));
    let remote = DesiredRemote::new(ip(1, 50), Ipv4Addr::new(192, 0, 2, 2));
    assert!(desired.overlay.networks[0].remotes.contains(&remote));
}

#[test]
fn a_local_task_that_is_not_ready_keeps_only_its_own_names_and_its_connections() {
    let out = Exclusions {
        unready: [TaskId::from_bits(1)].into(),
        ..Exclusions::default()
    };
    let desired = desired_state(&assignment(), &out, &Underlay::default());
    assert_eq!(names(&desired, 0, "tasks.web"), Some(addresses(1, &[22])));
    assert_eq!(names(&desired, 0, "web.1"), Some(addresses(1, &[21])));
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 22)]);
    assert_eq!(desired.balance.published[0].backends, [ip(1, 22)]);
    assert!(desired.balance.held.contains(ip(1, 21)));
}

#[test]
fn a_deployed_services_name_leads_to_its_starting_tasks_while_its_ports_stay_closed() {
    let mut assignment = assignment();
    let web = Arc::make_mut(&mut assignment.networks[0].services[0]);
    web.reaches_starting = true;
    web.endpoints[2].starting = true;
    web.endpoints[2].container = "0123456789ab".to_owned();
    let desired = desired_state_of(&assignment);
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 21), ip(1, 22)]);
    assert_eq!(desired.balance.published[0].service, ip(1, 100));

    for endpoint in &mut Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints {
        endpoint.serving = false;
        endpoint.starting = true;
    }
    assignment.published[0].backends.clear();
    let desired = desired_state_of(&assignment);
    assert_eq!(names(&desired, 0, "web"), Some(addresses(1, &[100])));
    // The others have no container yet.
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 23)]);
    assert!(desired.balance.published[0].service.is_unspecified());
}

#[test]
fn a_starting_tasks_own_names_lead_to_itself() {
    let member = |stack: &str, last| NetworkService {
        aliases: vec!["db".to_owned()],
        stack: Some(stack.to_owned()),
        ..service(&format!("{stack}_db"), Some(ip(1, last)))
    };
    let mut assignment = assignment();
    let services = &mut assignment.networks[0].services;
    Arc::make_mut(&mut services[0]).reaches_starting = true;
    services.extend([member("shop", 101), member("blog", 102)].map(Arc::new));
    let mut table = desired_state_of(&assignment).dns;
    let starting = ip(1, 23);
    table.clients.entry(starting).or_default().stack = Some("shop".to_owned());
    add_own_names(&mut table, &assignment);
    let key = table.clients[&starting].stack.as_ref().unwrap();
    let own = &table.networks[0].stacks[key].names;
    for name in ["web", "www"] {
        assert_eq!(own[name], addresses(1, &[23]), "{name}");
    }
    assert_eq!(own["db"], addresses(1, &[101]));
    // The task that serves keeps the VIP.
    assert!(!table.clients.contains_key(&ip(1, 21)));
}
