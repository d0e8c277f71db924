//! Every outage ends: once the links are back, each node soon knows every other as alive.

use std::ops::Range;

use gossipsim::{Machine as _, Network, Protocol as _, SeededRng, Swarmr, Transport, World};
use swarmr_net::gossip::{MemberState, Time};

const SECOND: u64 = 1_000_000;
const TWO_DAYS: u64 = 2 * 24 * 3_600 * SECOND;
/// Nodes must serve again within 5 s. The simulation has neither ARP nor a dial that is already
/// backing off, so gossip gets less.
const BOUND: u64 = 3 * SECOND;

/// A set of links that lose every packet.
#[derive(Debug, Clone, Copy)]
enum Cut {
    All,
    /// Nodes are on this many sides.
    Sides(u64),
    Isolate(usize),
    /// The node receives, but cannot send.
    Outbound(usize),
    Inbound(usize),
    /// Packets from one half to the other are lost, and those in the other direction arrive.
    OneWayHalves,
    /// Each direction of each link is cut with this probability.
    Random(f64),
}

impl Cut {
    fn generate(count: usize, rng: &mut SeededRng) -> Self {
        let node = rng.below(count as u64) as usize;
        match rng.below(7) {
            0 => Self::All,
            1 => Self::Sides(2 + rng.below(4)),
            2 => Self::Isolate(node),
            3 => Self::Outbound(node),
            4 => Self::Inbound(node),
            5 => Self::OneWayHalves,
            _ => Self::Random(rng.share()),
        }
    }

    fn apply(self, world: &mut World<Swarmr>, rng: &mut SeededRng) {
        match self {
            Self::All => world.cut(|_, _| true),
            Self::Sides(count) => {
                let sides: Vec<u64> = (0..world.len()).map(|_| rng.below(count)).collect();
                world.cut(|from, to| sides[from] != sides[to]);
            }
            Self::Isolate(node) => world.cut(|from, to| from == node || to == node),
            Self::Outbound(node) => world.cut(|from, _| from == node),
            Self::Inbound(node) => world.cut(|_, to| to == node),
            Self::OneWayHalves => world.cut(|from, to| from % 2 < to % 2),
            Self::Random(share) => world.cut(|_, _| rng.gen_bool(share)),
        }
    }
}

fn cluster(count: usize, seed: u64) -> World<Swarmr> {
    let network = Network {
        path: 0.0.into(),
        transport: Transport::Quic,
    };
    let mut world = Swarmr::cluster(count, network, seed);
    world.record_events = false;
    world
}

/// Returns a node that does not know another as alive, that other node, and its state.
fn find_absent(world: &World<Swarmr>) -> Option<(usize, usize, Option<MemberState>)> {
    let running = || (0..world.len()).filter(|node| !world.is_crashed(*node));
    let pairs = running().flat_map(|node| running().map(move |other| (node, other)));
    let mut states = pairs.map(|(node, other)| {
        let state = world.machine(node).gossip.member_state(Swarmr::id(other));
        (node, other, state)
    });
    states.find(|(.., state)| *state != Some(MemberState::Alive))
}

#[track_caller]
fn assert_heals(world: &mut World<Swarmr>, history: &str) {
    world.heal();
    world.run_for(BOUND);
    assert_eq!(find_absent(world), None, "{history}");
    // No verdict from the outage may take effect later.
    world.record_events = true;
    world.run_for(2 * SECOND);
    assert_eq!(world.events, [], "{history}");
}

/// Returns a time from 1 s to two days. Half are short enough to end while verdicts are forming.
fn outage_length(rng: &mut SeededRng) -> u64 {
    let longest = if rng.gen_bool(0.5) {
        30 * SECOND
    } else {
        TWO_DAYS
    };
    (SECOND as f64 * ((longest / SECOND) as f64).powf(rng.share())) as u64
}

/// Runs one to three cuts in a row for each seed. Of a cut that is longer than `simulated`, the
/// middle is skipped. `scripts/nightly` multiplies the seeds.
fn check_random_outages(count: usize, seeds: Range<u64>, simulated: u64) {
    let factor = std::env::var("SWARMR_TEST_GOSSIP_SEED_FACTOR");
    let factor = factor.map_or(1, |it| it.parse().expect("a number"));
    for seed in seeds.start..seeds.end * factor {
        let mut rng = SeededRng::new(seed);
        let mut world = cluster(count, seed);
        world.kernels_answer = rng.gen_bool(0.7);
        let mut history = format!("{count} nodes, seed {seed}");
        for _ in 0..=rng.below(3) {
            let cut = Cut::generate(count, &mut rng);
            let length = outage_length(&mut rng);
            history += &format!(", {cut:?} for {} ms", length / 1_000);
            cut.apply(&mut world, &mut rng);
            world.run_for(length.min(simulated));
            if length > simulated + 2 * SECOND {
                world.skip(length - simulated - 2 * SECOND);
                world.run_for(2 * SECOND);
            }
        }
        assert_heals(&mut world, &history);
    }
}

#[test]
fn small_clusters_heal_after_random_cuts() {
    for count in [2, 3, 5] {
        check_random_outages(count, 0..100, 60 * SECOND);
    }
}

#[test]
fn a_hundred_nodes_heal_after_random_cuts() {
    check_random_outages(100, 0..6, 12 * SECOND);
}

#[test]
fn a_hundred_nodes_heal_after_each_has_declared_all_others_dead() {
    let mut world = cluster(100, 1);
    world.cut(|_, _| true);
    world.run_for(200 * SECOND);
    assert!((0..100).all(|node| world.machine(node).gossip.neighbours().count() == 0));
    world.skip(TWO_DAYS);
    assert_heals(&mut world, "all links");
}

#[test]
fn retries_do_not_slow_down_in_two_days() {
    let mut world = cluster(2, 1);
    world.cut(|_, _| true);
    world.run_for(TWO_DAYS);
    assert_heals(&mut world, "two days");
}

#[test]
fn nodes_that_stay_off_do_not_delay_the_others() {
    for seed in 0..20 {
        let mut world = cluster(9, seed);
        (2..9).for_each(|node| world.crash(node));
        world.cut(|_, _| true);
        world.run_for(30 * SECOND);
        assert_heals(&mut world, &format!("seed {seed}"));
    }
}

#[test]
fn doubt_revives_a_dead_node_that_answers() {
    let mut world = cluster(2, 1);
    world.cut(|_, _| true);
    world.run_for(20 * SECOND);
    // Just after both nodes' own attempts, so that neither makes another in time.
    while (0..2).any(|node| world.machine(node).wake_at() < world.now + SECOND / 5) {
        world.run_for(SECOND / 100);
    }
    world.heal();
    world.input(0, |machine, now, actions| {
        machine.gossip.doubt(Time::from_micros(now), Swarmr::id(1));
        machine.wake(now, actions);
    });
    world.run_for(SECOND / 10);
    assert_eq!(find_absent(&world), None);
}
