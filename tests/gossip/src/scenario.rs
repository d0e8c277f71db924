//! The measured scenarios, for either implementation.

use crate::cost::Transport;
use crate::machine::{Machine, MemberEvent};
use crate::memberlist::Memberlist;
use crate::rng::SeededRng;
use crate::swarmr::Swarmr;
use crate::world::{Network, Path, World};

const SECOND: u64 = 1_000_000;

/// A state machine from which a cluster can be built.
pub trait Protocol: Machine + Sized {
    const TRANSPORT: Transport;

    fn cluster(count: usize, network: Network, seed: u64) -> World<Self>;
}

impl Protocol for Swarmr {
    const TRANSPORT: Transport = Transport::Quic;

    fn cluster(count: usize, network: Network, seed: u64) -> World<Self> {
        Self::steady_cluster(count, network, seed)
    }
}

impl Protocol for Memberlist {
    const TRANSPORT: Transport = Transport::Udp;

    fn cluster(count: usize, network: Network, seed: u64) -> World<Self> {
        Self::steady_cluster(count, network, seed)
    }
}

/// Detection times for one crash, in microseconds after it. `None` if not reached before the run
/// ends.
#[derive(Debug, Clone, Copy)]
pub struct Detection {
    /// When the first node declared it dead.
    pub first: Option<u64>,
    /// When all live nodes had declared it dead.
    pub all: Option<u64>,
}

/// Crashes nodes one after another, and measures detection until `patience` after the last crash.
pub fn crashes<M: Protocol>(
    count: usize,
    path: impl Into<Path>,
    seed: u64,
    crashed: usize,
    pause: u64,
    time_limit: u64,
) -> Vec<Detection> {
    let mut world = network::<M>(count, path, seed);
    let mut rng = SeededRng::new(seed ^ 0xc4a5);
    let mut when = Vec::new();
    while when.len() < crashed {
        let node = rng.below(count as u64) as usize;
        if world.is_crashed(node) {
            continue;
        }
        world.crash(node);
        when.push((node, world.now));
        world.run_for(pause / 2 + rng.below(pause.max(1)));
    }
    world.run_for(time_limit);
    let living = (0..count).filter(|it| !world.is_crashed(*it)).count();
    let detection_of = |(node, at): &(usize, u64)| {
        let verdicts = world.events.iter().filter(|(_, by, events)| {
            *events == MemberEvent::Dead(*node) && !world.is_crashed(*by)
        });
        let times: Vec<u64> = verdicts.map(|(when, ..)| when - at).collect();
        Detection {
            first: times.first().copied(),
            all: (times.len() >= living)
                .then(|| times.last().copied())
                .flatten(),
        }
    };
    when.iter().map(detection_of).collect()
}

/// Measures how long each change takes to reach all nodes, in microseconds. `None` if it exceeds
/// `patience`.
pub fn spreads<M: Protocol>(
    count: usize,
    path: impl Into<Path>,
    seed: u64,
    changes: usize,
    time_limit: u64,
) -> Vec<Option<u64>> {
    let mut world = network::<M>(count, path, seed);
    let mut rng = SeededRng::new(seed ^ 0x5b3d);
    let spread = |_| {
        world.events.clear();
        let node = rng.below(count as u64) as usize;
        let at = world.now;
        world.change(node);
        let mut received = 0;
        let mut seen = 0;
        while received < count - 1 && world.now < at + time_limit {
            world.run_for(SECOND / 20);
            let new = &world.events[seen..];
            received += new
                .iter()
                .filter(|it| it.2 == MemberEvent::Changed(node))
                .count();
            seen = world.events.len();
        }
        let last = world
            .events
            .iter()
            .rev()
            .find(|it| it.2 == MemberEvent::Changed(node));
        last.filter(|_| received >= count - 1).map(|it| it.0 - at)
    };
    (0..changes).map(spread).collect()
}

/// Returns the bytes per second that an idle node sends.
pub fn idle_bytes<M: Protocol>(
    count: usize,
    path: impl Into<Path>,
    seed: u64,
    seconds: u64,
) -> f64 {
    let mut world = network::<M>(count, path, seed);
    world.run_for(12 * SECOND);
    let before = world.sent();
    world.run_for(seconds * SECOND);
    (world.sent() - before) as f64 / count as f64 / seconds as f64
}

/// Settings for pausing processes while their kernels keep running.
#[derive(Debug, Clone, Copy)]
pub struct Pauses {
    /// The fraction of nodes that is paused at any moment, chosen at random each time.
    pub share: f64,
    /// Minimum and maximum length of a pause, in microseconds.
    pub shortest: u64,
    pub longest: u64,
}

impl Pauses {
    /// Pauses `share` of the nodes for 0.5 to 5 seconds each.
    pub const fn of_share(share: f64) -> Self {
        Self {
            share,
            shortest: SECOND / 2,
            longest: 5 * SECOND,
        }
    }
}

/// Runs a cluster and counts how often a live node is declared dead. A node runs for at least a
/// second between pauses.
pub fn false_alarms<M: Protocol>(
    count: usize,
    path: impl Into<Path>,
    stops: Pauses,
    seed: u64,
    seconds: u64,
) -> usize {
    let mut world = network::<M>(count, path, seed);
    let mut rng = SeededRng::new(seed ^ 0xa11e);
    let paused_count = (count as f64 * stops.share) as usize;
    let mut resume_at: Vec<(u64, usize)> = Vec::new();
    let mut free_at = vec![0; count];
    let mut alarms = Alarms::default();
    let end = world.now + seconds * SECOND;
    while world.now < end {
        while resume_at.len() < paused_count {
            let node = rng.below(count as u64) as usize;
            if world.is_up(node) && free_at[node] <= world.now {
                world.stop(node);
                let pause = stops.shortest + rng.below(stops.longest - stops.shortest + 1);
                resume_at.push((world.now + pause, node));
            }
        }
        world.run_for(SECOND / 50);
        let now = world.now;
        resume_at.retain(|(at, node)| {
            let is_due = *at <= now;
            if is_due {
                world.resume(*node);
                free_at[*node] = now + SECOND;
            }
            !is_due
        });
        alarms.count(&mut world);
    }
    alarms.number
}

#[derive(Debug, Default)]
struct Alarms {
    number: usize,
    /// The nodes recently declared dead. Verdicts from several nodes count as one alarm.
    recent: Vec<(u64, usize)>,
}

impl Alarms {
    fn count<M: Machine>(&mut self, world: &mut World<M>) {
        let events = std::mem::take(&mut world.events);
        self.recent.retain(|(at, _)| world.now < at + 30 * SECOND);
        for (at, _, events) in events {
            if let MemberEvent::Dead(node) = events
                && !world.is_crashed(node)
                && !self.recent.iter().any(|it| it.1 == node)
            {
                self.number += 1;
                self.recent.push((at, node));
            }
        }
    }
}

fn network<M: Protocol>(count: usize, path: impl Into<Path>, seed: u64) -> World<M> {
    let network = Network {
        path: path.into(),
        transport: M::TRANSPORT,
    };
    M::cluster(count, network, seed)
}

/// Returns a quantile, in which `None` counts as the longest time. Returns `None` if `times` is
/// empty or the quantile is such a value.
pub fn quantile(times: &[Option<u64>], share: f64) -> Option<u64> {
    let mut times: Vec<u64> = times.iter().map(|it| it.unwrap_or(u64::MAX)).collect();
    times.sort_unstable();
    let at = ((times.len() as f64 * share) as usize).min(times.len().checked_sub(1)?);
    times.get(at).copied().filter(|it| *it != u64::MAX)
}
