//! Tests gossip's properties over many seeds, in virtual time.

use std::collections::BTreeSet;
use std::sync::Arc;

use gossipsim::{
    Machine as _, MemberEvent, Network, Pauses, Protocol, Swarmr, Transport, World, crashes,
    false_alarms, idle_bytes, spreads,
};
use swarmr_net::gossip::{Gossip, MemberRings, MemberState, NodeId, Output, Time, Timing};

const SECOND: u64 = 1_000_000;

fn cluster(count: usize, loss: f64, seed: u64) -> World<Swarmr> {
    let transport = Transport::Quic;
    let path = loss.into();
    Swarmr::cluster(count, Network { path, transport }, seed)
}

fn living(world: &World<Swarmr>) -> impl Iterator<Item = usize> {
    (0..world.len()).filter(|node| !world.is_crashed(*node))
}

/// Returns the number of distinct views among the live nodes.
fn views(world: &World<Swarmr>) -> usize {
    let views = living(world).map(|node| world.machine(node).gossip.view());
    views.collect::<BTreeSet<u64>>().len()
}

fn dead(world: &World<Swarmr>) -> Vec<(u64, usize, MemberEvent)> {
    let events = world.events.iter().copied();
    events
        .filter(|it| matches!(it.2, MemberEvent::Dead(_)))
        .collect()
}

#[test]
fn all_nodes_detect_crashes_within_time_limit() {
    for (loss, seed) in [(0.0, 1), (0.0, 2), (0.05, 3), (0.05, 4), (0.2, 5)] {
        let found = crashes::<Swarmr>(120, loss, seed, 8, SECOND, 6 * SECOND);
        for detection in found {
            let all = detection.all.expect("all nodes eventually learn of it");
            // A node that loses every copy of an update learns of it only when it compares views.
            let limit = if loss < 0.1 {
                5 * SECOND / 2
            } else {
                6 * SECOND
            };
            assert!(all < limit, "{all} µs at {loss} loss, seed {seed}");
        }
    }
}

#[test]
fn packet_loss_and_pauses_raise_no_false_alarm() {
    for (loss, stopped) in [(0.0, 0.0), (0.05, 0.0), (0.2, 0.0), (0.0, 0.1), (0.05, 0.1)] {
        for seed in 1..=2 {
            let stops = Pauses::of_share(stopped);
            let alarms = false_alarms::<Swarmr>(100, loss, stops, seed, 15);
            assert_eq!(alarms, 0, "{loss} loss, {stopped} stopped, seed {seed}");
        }
    }
}

/// Simulates minutes by default; `scripts/nightly` sets an hour.
#[test]
fn two_second_pauses_with_20_percent_loss_raise_no_false_alarm() {
    let seconds = std::env::var("SWARMR_TEST_GOSSIP_SECONDS");
    let seconds = seconds.map_or(60, |it| it.parse().expect("a number of seconds"));
    let stops = Pauses {
        share: 0.1,
        shortest: 2 * SECOND,
        longest: 2 * SECOND,
    };
    for (count, seed) in [(10, 1), (10, 2), (30, 3), (60, 4)] {
        let alarms = false_alarms::<Swarmr>(count, 0.2, stops, seed, seconds);
        assert_eq!(alarms, 0, "{count} nodes, seed {seed}");
    }
}

#[test]
fn cluster_wide_pause_does_not_slow_later_crash_detection() {
    let seeds = 1..=20;
    let times = seeds.clone().map(|seed| {
        let mut world = cluster(30, 0.0, seed);
        (0..30).for_each(|node| world.stop(node));
        world.run_for(SECOND / 5);
        (0..30).for_each(|node| world.resume(node));
        world.run_for(3 * SECOND + seed * SECOND / 40);
        world.events.clear();
        let at = world.now;
        world.crash(7);
        world.run_for(3 * SECOND);
        let last = dead(&world).last().map(|it| it.0 - at);
        last.expect("a crash is found")
    });
    // Heartbeats are staggered, so one of the eight neighbours got its last one nearly half a
    // second earlier.
    let mean = times.sum::<u64>() / seeds.count() as u64;
    assert!(mean < 1_050_000, "{mean} µs");
}

/// A node can have its own reason to doubt another, such as a manager that has lost its leader.
#[test]
fn doubted_node_is_probed_at_once_and_survives_if_alive() {
    let member_rings = Swarmr::member_rings(60);
    let seven = |id: &&NodeId| id.0 as u64 == 7;
    let seven = *member_rings
        .members()
        .iter()
        .find(seven)
        .expect("it is a member");
    for by in (10..60).step_by(10) {
        for crashes in [false, true] {
            let mut world = cluster(60, 0.0, by as u64);
            world.events.clear();
            if crashes {
                world.crash(7);
            }
            world.run_for(SECOND / 10);
            world.input(by, |machine, now, actions| {
                machine.gossip.doubt(Time::from_micros(now), seven);
                machine.wake(now, actions);
            });
            world.run_for(SECOND / 2);
            let dead_verdicts = dead(&world).len();
            assert_eq!(
                dead_verdicts,
                if crashes { 59 } else { 0 },
                "suspected by {by}"
            );
        }
    }
}

#[test]
fn paused_node_is_suspected_and_refutes() {
    for seed in 1..=3 {
        let mut world = cluster(60, 0.01, seed);
        world.events.clear();
        world.stop(7);
        world.run_for(3 * SECOND);
        let suspected = |it: &&(u64, usize, MemberEvent)| it.2 == MemberEvent::Suspect(7);
        assert!(world.events.iter().filter(suspected).count() >= 59);
        world.resume(7);
        world.run_for(2 * SECOND);
        assert_eq!(dead(&world), []);
        let alive = |it: &&(u64, usize, MemberEvent)| it.2 == MemberEvent::Alive(7);
        assert!(world.events.iter().filter(alive).count() >= 59);
        assert_eq!(views(&world), 1);
    }
}

#[test]
fn paused_node_is_declared_dead_after_five_to_eight_seconds() {
    let mut world = cluster(60, 0.0, 1);
    world.events.clear();
    let at = world.now;
    world.stop(7);
    world.run_for(9 * SECOND);
    let dead = dead(&world);
    assert_eq!(dead.len(), 59, "{dead:?}");
    assert!(
        dead.iter()
            .all(|it| it.0 - at > 5 * SECOND && it.0 - at < 8 * SECOND)
    );
}

#[test]
fn membership_converges_after_partition_heals() {
    for seed in 1..=2 {
        let mut world = cluster(60, 0.01, seed);
        world.partition(|node| (node % 2) as u8);
        world.run_for(25 * SECOND);
        let view_count = views(&world);
        assert!(view_count >= 2, "no node detected it");
        world.events.clear();
        world.heal();
        world.run_for(15 * SECOND);
        assert_eq!(views(&world), 1, "seed {seed}");
        for node in living(&world) {
            let gossip = &world.machine(node).gossip;
            for id in Swarmr::member_rings(60).members() {
                assert_eq!(
                    gossip.member_state(*id),
                    Some(MemberState::Alive),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn restarted_node_is_seen_alive_by_all() {
    let member_rings = Swarmr::member_rings(60);
    let mut world = cluster(60, 0.05, 1);
    world.crash(9);
    world.run_for(4 * SECOND);
    world.events.clear();
    let now = world.now;
    world.restart(9, Swarmr::start(9, 77, &member_rings, 1, now));
    world.run_for(5 * SECOND);
    let alive = world
        .events
        .iter()
        .filter(|it| it.2 == MemberEvent::Alive(9));
    assert_eq!(alive.count(), 59);
    assert_eq!(views(&world), 1);
}

#[test]
fn changes_reach_all_nodes_quickly_even_under_heavy_loss() {
    for (loss, limit) in [
        (0.0, SECOND / 50),
        (0.01, 3 * SECOND / 10),
        (0.2, 3 * SECOND),
    ] {
        for time in spreads::<Swarmr>(120, loss, 1, 15, 10 * SECOND) {
            let time = time.expect("all nodes eventually learn of it");
            assert!(time < limit, "{time} µs at {loss} loss");
        }
    }
}

#[test]
fn idle_bandwidth_is_independent_of_cluster_size() {
    let [small, large] = [50, 200].map(|count| idle_bytes::<Swarmr>(count, 0.0, 1, 5));
    assert!(
        small < 2_000.0 && large < 2_000.0,
        "{small} and {large} B/s"
    );
    assert!((large - small).abs() < 200.0, "{small} and {large} B/s");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = |seed| {
        let mut world = cluster(40, 0.1, seed);
        world.crash(3);
        world.stop(4);
        world.run_for(4 * SECOND);
        (world.sent(), world.events)
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn nodes_outside_the_cluster_are_ignored() {
    let drain = |gossip: &mut Gossip| std::iter::from_fn(|| gossip.take()).collect::<Vec<_>>();
    let members = [1, 2, 3].map(NodeId);
    let all = Arc::new(MemberRings::new(members.into_iter().chain([NodeId(66)])));
    let now = Time::from_micros(SECOND);
    let mut outsider = Gossip::new(NodeId(66), 9, 9, Timing::default(), now);
    outsider.set_members(now, all);
    let mut node = Gossip::new(NodeId(1), 0, 1, Timing::default(), now);
    node.set_members(now, Arc::new(MemberRings::new(members)));
    drain(&mut node);
    let view = node.view();
    let mut datagrams = 0;
    for output in drain(&mut outsider) {
        if let Output::Send { datagram, .. } = output {
            datagrams += 1;
            node.receive(now, NodeId(66), &datagram);
            assert_eq!(drain(&mut node), []);
            // Relayed by a member, the message concerns an unknown node and is ignored.
            node.receive(now, NodeId(2), &datagram);
            let events = |it: &Output| matches!(it, Output::Event(_));
            assert!(!drain(&mut node).iter().any(events));
        }
    }
    assert!(datagrams > 0);
    assert_eq!(node.view(), view);
    assert_eq!(node.member_state(NodeId(66)), None);
}
