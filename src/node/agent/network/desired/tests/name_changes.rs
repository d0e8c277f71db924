//! Names that are kept between assignments equal those that are built from scratch.

use proptest::prelude::*;
use swarmr_state::assignment::ServicePort;
use swarmr_state::objects::standalone::AttachedContainer;

use super::*;

/// Few, so that services often share them.
const NAMES: [&str; 6] = ["db", "DB.", "team_s3", "s4.team", "tasks.s5", "s6.1"];
const NAMESPACES: [&str; 3] = ["", "", "team"];

fn numbered(number: u8) -> NetworkService {
    let namespace = NAMESPACES[usize::from(number) % NAMESPACES.len()];
    let name = match namespace {
        "" => format!("s{number}"),
        namespace => format!("{namespace}_s{number}"),
    };
    let mut task = endpoint(number.into(), 1, REMOTE_NODE, true);
    task.slot = Slot::Replica(1);
    NetworkService {
        service: ServiceId::from_bits(number.into()),
        namespace: namespace.to_owned(),
        endpoints: vec![task],
        ..service(&name, Some(ip(3, number)))
    }
}

fn with_services(count: u8, has_namespaces: bool) -> Assignment {
    let mut assignment = assignment();
    let services = (0..count).map(numbered);
    let services = services.filter(|it| has_namespaces || it.namespace.is_empty());
    assignment.networks[0].services = services.map(Arc::new).collect();
    assignment
}

/// Makes the change that `kind` and `choice` select to the service `number`, or to what surrounds it.
fn change(assignment: &mut Assignment, out: &mut Exclusions, number: u8, kind: u8, choice: u8) {
    let name = NAMES[usize::from(choice) % NAMES.len()].to_owned();
    let network = &mut assignment.networks[0];
    let id = ServiceId::from_bits(number.into());
    let position = match network.services.binary_search_by_key(&id, |it| it.service) {
        Ok(position) => position,
        Err(position) => return network.services.insert(position, numbered(number).into()),
    };
    let service = Arc::make_mut(&mut network.services[position]);
    let task = &mut service.endpoints[0];
    match kind {
        0 | 1 => service.aliases = vec![name],
        2 => task.hostname = name,
        3 => task.serving ^= true,
        4 => task.starting ^= true,
        5 => task.address = ip(1, 20 + choice),
        6 => task.node = LOCAL_NODE,
        7 => service.virtual_address = None,
        8 => service.stack = Some(format!("stack{}", choice % 2)),
        9 => service.ports.push(ServicePort {
            name: "http".to_owned(),
            protocol: Protocol::Tcp,
            target: choice.into(),
        }),
        10 => {
            out.dead.insert(task.task);
        }
        11 => {
            let container = AttachedContainer {
                id: "abc".to_owned(),
                network: APP,
                address: Some(ip(1, 20 + choice)),
                mac: None,
                names: vec![name],
                running: true,
            };
            network.containers = vec![(REMOTE_NODE, container)];
        }
        12 => network.subnet6 = Some("fd00:1::/64".parse().unwrap()),
        _ => drop(network.services.remove(position)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn kept_names_equal_new_ones(
        has_namespaces in any::<bool>(),
        changes in prop::collection::vec((0..8u8, 0..14u8, 0..6u8, any::<bool>()), 1..40),
    ) {
        let mut assignment = with_services(90, has_namespaces);
        let mut out = Exclusions::default();
        let mut cache = NameCache::default();
        for (number, kind, choice, is_seen) in changes {
            change(&mut assignment, &mut out, number, kind, choice);
            if is_seen {
                let expected = NameCache::default().update(&assignment, &out);
                prop_assert!(cache.update(&assignment, &out) == expected);
            }
        }
    }
}

#[test]
fn a_changed_service_costs_the_same_on_a_small_and_a_large_network() {
    for count in [30, 200] {
        let mut assignment = with_services(count, true);
        let mut out = Exclusions::default();
        let mut cache = NameCache::default();
        cache.update(&assignment, &out);
        cache.update(&assignment, &out);
        assert_eq!(cache.built_services, 0);
        change(&mut assignment, &mut out, 1, 3, 0);
        cache.update(&assignment, &out);
        assert_eq!(cache.built_services, 1);
    }
}
