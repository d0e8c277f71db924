//! Tests of backend selection: weights, sticky clients, hairpin connections, and elements changed
//! by another program.

use std::collections::BTreeMap;
use std::slice::from_ref;

use net::balance::Protocol;

use crate::containers::{Server, assert_unreachable, read_response};
use crate::fixtures::{Overlay, desired, published, vip};
use crate::lab::{Lab, exec, ip};

const CALLS: usize = 1000;

/// Two hosts; containers at .11 and .12 on the first, .21 on the second.
fn site() -> (Lab, Overlay, Vec<String>) {
    let overlay = Overlay::new(1, &[(11, 0), (12, 0), (21, 1)]);
    let mut lab = Lab::new(2);
    let bridge = overlay.bridge();
    lab.add_bridge(0, &bridge, overlay.ip(1));
    lab.add_bridge(1, &bridge, overlay.ip(2));
    let containers = overlay.containers.clone();
    let containers = containers
        .iter()
        .map(|(last, host)| lab.add_container(*host, &[(&bridge, overlay.ip(*last))]))
        .collect();
    (lab, overlay, containers)
}

fn serve(containers: &[String]) -> Vec<Server> {
    let named = containers.iter().zip(["a", "b", "c"]);
    named
        .map(|(netns, name)| Server::start(netns, 8080, name))
        .collect()
}

/// Counts the responses per server.
fn answers(replies: impl Iterator<Item = String>) -> BTreeMap<char, usize> {
    let mut answers = BTreeMap::new();
    for output in replies {
        let name = output.chars().next().unwrap_or('?');
        *answers.entry(name).or_default() += 1;
    }
    answers
}

#[test]
fn a_service_that_calls_itself_never_fails() {
    let (mut lab, overlay, containers) = site();
    let _servers = serve(&containers);
    for backends in [&[11][..], &[11, 12, 21]] {
        for (index, host) in lab.hosts[..2].iter_mut().enumerate() {
            let mut desired = desired(from_ref(&overlay), index, 2);
            desired.balance.vips = vec![vip(&overlay, 100, backends)];
            host.apply(desired);
        }
        let replies = (0..CALLS).map(|_| read_response(&containers[0], overlay.ip(100), 8080));
        let answers = answers(replies);
        assert_eq!(answers.len(), backends.len(), "{answers:?}");
        assert_eq!(answers.values().sum::<usize>(), CALLS);
    }
}

#[test]
fn backend_with_three_slots_gets_triple_the_traffic() {
    let (mut lab, overlay, containers) = site();
    let _servers = serve(&containers);
    let mut desired = desired(from_ref(&overlay), 0, 2);
    desired.balance.vips = vec![vip(&overlay, 100, &[11, 11, 12, 11])];
    lab.hosts[0].apply(desired);
    let replies = (0..CALLS).map(|_| read_response(&lab.hosts[0].netns, overlay.ip(100), 8080));
    let answers = answers(replies);
    // Eight standard deviations on either side of 750.
    assert!((640..860).contains(&answers[&'a']), "{answers:?}");
}

#[test]
fn large_service_is_balanced_over_all_its_slots() {
    let (mut lab, overlay, containers) = site();
    let _servers = serve(&containers);
    let outside = lab.outside();
    for quarter in [5, 150, 9] {
        let backends = [11, 11, 11, 12].repeat(quarter);
        let addresses: Vec<_> = backends.iter().map(|last| overlay.ip(*last)).collect();
        let mut desired = desired(from_ref(&overlay), 0, 2);
        desired.balance.vips = vec![vip(&overlay, 100, &backends)];
        desired.balance.published = vec![published(Protocol::Tcp, 80, &addresses)];
        let host = &mut lab.hosts[0];
        host.apply(desired);
        assert_eq!(host.compare(), [""; 0]);
        for (from, to, port) in [
            (&host.netns, overlay.ip(100), 8080),
            (&outside, host.address, 80),
        ] {
            let answers = answers((0..CALLS).map(|_| read_response(from, to, port)));
            assert!((640..860).contains(&answers[&'a']), "{answers:?}");
            assert_eq!(answers[&'a'] + answers[&'b'], CALLS);
        }
    }
}

#[test]
fn sticky_client_reaches_one_backend_through_any_host() {
    let (mut lab, overlay, containers) = site();
    let _servers = serve(&containers);
    let backends = [11, 12, 21].map(|last| overlay.ip(last));
    for (index, host) in lab.hosts[..2].iter_mut().enumerate() {
        let mut port = published(Protocol::Tcp, 80, &backends);
        port.sticky = true;
        let mut desired = desired(from_ref(&overlay), index, 2);
        desired.balance.published = vec![port];
        host.apply(desired);
    }
    let outside = lab.outside();
    // Different clients reach different backends: 40 of them do not all get the same one.
    let mut all = BTreeMap::new();
    for last in 101..141 {
        ip(&outside, "addr flush dev eth0");
        ip(&outside, &format!("addr add 192.168.77.{last}/24 dev eth0"));
        let hosts = [lab.hosts[0].address, lab.hosts[1].address];
        let calls = hosts.iter().cycle().take(6);
        let answers = answers(calls.map(|host| read_response(&outside, *host, 80)));
        assert_eq!(answers.len(), 1, "client {last}: {answers:?}");
        all.extend(answers);
    }
    assert_eq!(all.len(), 3, "{all:?}");
}

#[test]
fn externally_changed_element_is_restored() {
    let (mut lab, overlay, containers) = site();
    let _servers = serve(&containers);
    let desired = |backends: &[u8]| {
        let mut desired = desired(from_ref(&overlay), 0, 2);
        desired.balance.vips = vec![vip(&overlay, 100, backends)];
        desired
    };
    lab.hosts[0].apply(desired(&[11]));
    lab.hosts[0].reconcile();
    // Keep the number and shape of the elements, so that only the value reveals the change.
    let netns = lab.hosts[0].netns.clone();
    let tamper = "delete element ip swarmr backends { 10.0.1.100 . 0 } ; \
                     add element ip swarmr backends { 10.0.1.100 . 0 : 10.0.1.77 }";
    exec(&netns, "nft", tamper);
    assert_unreachable(&netns, overlay.ip(100), 8080);
    lab.hosts[0].reconcile();
    assert_eq!(read_response(&netns, overlay.ip(100), 8080), "a 10.0.1.1");
    // Later changes use element edits again.
    lab.hosts[0].apply(desired(&[12]));
    assert_eq!(read_response(&netns, overlay.ip(100), 8080), "b 10.0.1.1");
    exec(
        &netns,
        "nft",
        "delete element ip swarmr backends { 10.0.1.100 . 0 }",
    );
    lab.hosts[0].apply(desired(&[11]));
    assert_eq!(read_response(&netns, overlay.ip(100), 8080), "a 10.0.1.1");
}
