//! Tests of the element edits, against a model of the kernel's sets and maps.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use proptest::prelude::*;

use super::super::element::Set;
use super::super::segment::Segment;
use super::super::{DesiredBalancing, Protocol};
use super::*;

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, last)
}

/// `10.0.1.0/24`, and `10.0.2.0/24` which is internal.
fn subnets() -> Vec<Segment<Ipv4Addr>> {
    vec![subnet(1, false), subnet(2, true)]
}

fn subnet(third: u8, internal: bool) -> Segment<Ipv4Addr> {
    let ip = |last| Ipv4Addr::new(10, 0, third, last);
    Segment {
        bridge: format!("br{third}"),
        vni: u32::from(third),
        internal,
        path_mtu: None,
        gateway: ip(1),
        first: ip(0),
        last: ip(255),
        subnet: format!("10.0.{third}.0/24"),
        peers: Vec::new(),
    }
}

fn family_inputs(
    segments: Vec<Segment<Ipv4Addr>>,
    local_vips: Vec<Ipv4Addr>,
    balance: &DesiredBalancing,
) -> FamilyInputs<'_, Ipv4Addr> {
    FamilyInputs {
        local_containers: &[],
        source_routed: &[],
        segments,
        local_vips,
        vips: Cow::Borrowed(&balance.vips),
        vip_ports: Cow::Borrowed(&balance.vip_ports),
        published: Cow::Borrowed(&balance.published),
        relayed: Vec::new(),
        asleep: Vec::new(),
        tunnels: &[],
        tunnel_peers: &[],
        tunnel_ports: BTreeSet::new(),
        node_addresses: &[],
        redirect: None,
        host_access: false,
    }
}

fn vip(last: u8, backends: &[u8], sticky: bool) -> DesiredVip {
    DesiredVip {
        name: format!("web-{last}"),
        address: ip(last),
        backends: backends.iter().map(|it| ip(*it)).collect(),
        sticky,
    }
}

fn port(number: u16, backends: Vec<Ipv4Addr>) -> DesiredPort {
    DesiredPort {
        name: "web".to_owned(),
        protocol: Protocol::Tcp,
        port: number,
        host_ip: None,
        target_port: 8080,
        targets: Vec::new(),
        proxy: None,
        service: ip(100),
        backends,
        backends6: Vec::new(),
        sticky: false,
        masquerade: false,
    }
}

fn balance(vips: Vec<DesiredVip>, published: Vec<DesiredPort>) -> DesiredBalancing {
    DesiredBalancing {
        vips,
        published,
        ..DesiredBalancing::default()
    }
}

/// A model of the kernel: one value per key of each set.
#[derive(Debug, Clone, Default, PartialEq)]
struct Kernel(BTreeMap<(Set, String), Element<Ipv4Addr>>);

impl Kernel {
    fn apply(&mut self, edits: &[Edit<Ipv4Addr>]) {
        for edit in edits {
            let key = (edit.element().set(), edit.element().key());
            match edit {
                Edit::Delete(element) => {
                    assert_eq!(self.0.remove(&key).as_ref(), Some(element), "{key:?}");
                }
                Edit::Add(element) => {
                    let before = self.0.insert(key.clone(), element.clone());
                    assert_eq!(before, None, "{key:?}");
                }
            }
        }
    }

    /// Returns the possible backends for `service` if the class is looked up in `at` and the slot
    /// in `then`.
    fn slot_backends(
        at: &Self,
        then: &Self,
        service: Ipv4Addr,
        classes: &BTreeSet<Class>,
    ) -> Vec<Option<Ipv4Addr>> {
        let matched = classes.iter().find(|class| {
            at.0.contains_key(&(Set::Services(**class), service.to_string()))
        });
        let slots = matched.map_or(0, |class| class.slots);
        let backend = |place| {
            let key = (Set::Backends, format!("{service} . {place}"));
            match then.0.get(&key) {
                Some(Element::Backend { address, .. }) => Some(*address),
                _ => None,
            }
        };
        // A missing slot fails a connection only if the rules have no further attempt.
        let required = matched.map_or(0, |class| class.required_slots());
        let optional = (required..slots).map(backend).take_while(Option::is_some);
        (0..required).map(backend).chain(optional).collect()
    }
}

#[test]
fn service_change_edits_no_other_service() {
    let mut slots = BackendSlots::default();
    let mut vips = vec![
        vip(100, &[11, 12, 13], false),
        vip(101, &[14], false),
        vip(102, &[15], false),
    ];
    let desired = balance(vips.clone(), Vec::new());
    slots.sync(&family_inputs(subnets(), Vec::new(), &desired));
    vips[0].backends.remove(0);
    let desired = balance(vips, Vec::new());
    let change = slots.sync(&family_inputs(subnets(), Vec::new(), &desired));
    let class = |slots| Class {
        sticky: false,
        slots,
    };
    let backend = |place, last| Element::Backend {
        service: ip(100),
        place,
        address: ip(last),
    };
    let service = |slots| Element::Service {
        class: class(slots),
        address: ip(100),
        comment: "web-100".to_owned(),
    };
    assert_eq!(
        change.edits,
        [
            Edit::Delete(Element::HairpinBackend(ip(11))),
            Edit::Delete(backend(0, 11)),
            Edit::Add(service(2)),
            // The third slot and the larger class stay, for packets that are picking one of three
            // slots at this moment.
            Edit::Add(backend(0, 13)),
        ]
    );
    assert!(change.left);
}

#[test]
fn scaling_a_large_service_keeps_its_class_and_leaves_no_surplus_slot() {
    let mut slots = BackendSlots::default();
    let mut kernel = Kernel::default();
    for count in [17, 60, 20, 3, 90, 16] {
        let old = kernel.clone();
        let backends: Vec<u8> = (2..2 + count).collect();
        let desired = balance(vec![vip(100, &backends, false)], Vec::new());
        let change = slots.sync(&family_inputs(subnets(), Vec::new(), &desired));
        kernel.apply(&change.edits);
        let (classes, _) = slots.classes();
        let mut picked = Kernel::slot_backends(&kernel, &kernel, ip(100), classes);
        picked.sort_unstable();
        let expected: Vec<_> = backends.iter().map(|last| Some(ip(*last))).collect();
        assert_eq!(picked, expected);
        let in_flight = Kernel::slot_backends(&old, &kernel, ip(100), classes);
        assert!(in_flight.iter().all(|backend| expected.contains(backend)));
    }
    assert_eq!(slots.classes().0.len(), 3);
}

#[test]
fn unreachable_backends_are_omitted() {
    let mut slots = BackendSlots::default();
    let far = Ipv4Addr::new(198, 51, 100, 1);
    let internal = Ipv4Addr::new(10, 0, 2, 11);
    let mut lost = vip(100, &[], false);
    lost.backends = vec![far, internal];
    let desired = balance(vec![lost], vec![port(80, vec![far])]);
    slots.sync(&family_inputs(subnets(), Vec::new(), &desired));
    assert_eq!(
        slots.elements(),
        [
            Element::Held(PortBinding::everywhere(Protocol::Tcp, 80)),
            Element::VipAddress(ip(100))
        ]
    );
}

#[test]
fn backend_with_weight_two_gets_twice_the_slots() {
    let mut slots = BackendSlots::default();
    let desired = balance(vec![vip(100, &[11, 12, 11], false)], Vec::new());
    slots.sync(&family_inputs(subnets(), Vec::new(), &desired));
    let elements = slots.elements();
    let slot_backends = |to: u8| {
        let mut slot_backends = elements.iter();
        let backend = |it: &&Element<Ipv4Addr>| matches!(it, Element::Backend { address, .. } if *address == ip(to));
        slot_backends.by_ref().filter(backend).count()
    };
    assert_eq!((slot_backends(11), slot_backends(12)), (2, 1));
}

#[test]
fn a_name_cannot_break_out_of_its_comment() {
    assert_eq!(comment("a\"; flush ruleset \n#"), "aflushruleset");
}

fn arbitrary_balancing() -> impl Strategy<Value = DesiredBalancing> {
    let backends = || prop::collection::vec(10_u8..20, 0..5);
    let vips = prop::collection::btree_map(100_u8..106, (backends(), any::<bool>()), 0..5);
    let ports = prop::collection::btree_map(80_u16..86, backends(), 0..5);
    (vips, ports).prop_map(|(vips, ports)| {
        let vips = vips
            .iter()
            .map(|(last, (it, sticky))| vip(*last, it, *sticky));
        let ports = ports
            .iter()
            .map(|(number, it)| port(*number, it.iter().map(|last| ip(*last)).collect()));
        balance(vips.collect(), ports.collect())
    })
}

proptest! {
    #[test]
    fn incremental_edits_converge_without_dropping_connections(
        states in prop::collection::vec((arbitrary_balancing(), any::<bool>()), 1..8),
    ) {
        let mut slots = BackendSlots::default();
        let mut kernel = Kernel::default();
        let mut before = DesiredBalancing::default();
        for (desired, local_vips) in &states {
            let old = kernel.clone();
            let subnets = if *local_vips {
                subnets()
            } else {
                vec![subnet(1, false)]
            };
            let local_vips = local_vips.then(|| ip(105));
            let change = slots.sync(&family_inputs(subnets, local_vips.into_iter().collect(), desired));
            kernel.apply(&change.edits);
            let expected: BTreeSet<Element<Ipv4Addr>> = slots.elements().into_iter().collect();
            let observed: BTreeSet<Element<Ipv4Addr>> = kernel.0.values().cloned().collect();
            prop_assert_eq!(&observed, &expected);
            for vip in &desired.vips {
                let (classes, _) = slots.classes();
                let set: BTreeSet<Ipv4Addr> = vip.backends.iter().copied().collect();
                let slot_backends = Kernel::slot_backends(&kernel, &kernel, vip.address, classes);
                let now: BTreeSet<_> = slot_backends.iter().copied().flatten().collect();
                prop_assert_eq!(&now, &set);
                prop_assert!(slot_backends.len() == vip.backends.len());
                // During the change, a packet may see the old class and the new slots.
                let served = before.vips.iter().any(|it: &DesiredVip| {
                    it.address == vip.address && !it.backends.is_empty()
                });
                if served && !vip.backends.is_empty() {
                    let slot_backends = Kernel::slot_backends(&old, &kernel, vip.address, classes);
                    prop_assert!(!slot_backends.is_empty() && slot_backends.iter().all(Option::is_some));
                }
            }
            before = desired.clone();
        }
    }

    #[test]
    fn packet_in_flight_during_update_matches_a_later_class(
        first in arbitrary_balancing(), second in arbitrary_balancing(), passed in 0_usize..12,
    ) {
        let mut slots = BackendSlots::default();
        let mut old = Kernel::default();
        old.apply(&slots.sync(&family_inputs(subnets(), Vec::new(), &first)).edits);
        let mut new = old.clone();
        new.apply(&slots.sync(&family_inputs(subnets(), Vec::new(), &second)).edits);
        let (classes, _) = slots.classes();
        for vip in second.vips.iter().filter(|it| !it.backends.is_empty()) {
            let served = first.vips.iter().any(|it| it.address == vip.address && !it.backends.is_empty());
            // The first rules are evaluated before the change, and the others after it.
            let matching_class = classes.iter().enumerate().find(|(position, class)| {
                let kernel = if *position < passed { &old } else { &new };
                kernel.0.contains_key(&(Set::Services(**class), vip.address.to_string()))
            });
            prop_assert!(!served || matching_class.is_some());
        }
    }
}
