//! Properties of autoscaled services under arbitrary load.

use proptest::prelude::*;
use swarmr_spec::{Nanos, Timestamp};

use crate::loads::{Amount, is_due};
use crate::nodes::Machine;
use crate::rounds::rounds;
use crate::specs::{Settings, spec};
use crate::world::{START, World};

/// Monitors a service with a target of 100 connections per second for each task.
struct AutoscaleMonitor {
    min: u64,
    max: u64,
    window: Nanos,
    /// Connections per second at each of the leader's evaluations.
    loads: Vec<(Timestamp, f64)>,
    replicas: u64,
}

impl AutoscaleMonitor {
    fn check(&mut self, world: &World, load: f64) {
        let replicas = replicas(world);
        assert!(
            (self.min..=self.max).contains(&replicas),
            "{replicas} tasks"
        );
        if is_due(world.now - START) {
            self.loads.push((world.now, load));
        }
        if replicas < self.replicas {
            let recent = self.loads.iter().rev();
            let recent = recent.take_while(|(at, _)| world.now - *at < self.window);
            for (at, load) in recent {
                let is_enough = self.is_enough(replicas, *load);
                assert!(is_enough, "{replicas} tasks, with {load} at {at}");
            }
        }
        self.replicas = replicas;
    }

    /// Returns whether no task is more than 10% above the target.
    fn is_enough(&self, replicas: u64, load: f64) -> bool {
        replicas == self.max || replicas as f64 * 110.0 + 1.0 >= load
    }
}

fn replicas(world: &World) -> u64 {
    let service = world.state.services().next().expect("a service");
    service.spec.replicas().expect("a number")
}

fn load(world: &mut World, requests_per_s: f64) {
    let load = world.loads.entry("web".to_owned()).or_default();
    load.insert("requests".to_owned(), Amount::Shared(requests_per_s));
}

proptest! {
    #![proptest_config(rounds(60))]

    #[test]
    fn autoscaler_respects_bounds_and_window_and_converges(
        seed in any::<u64>(),
        (min, more) in (1..4u64, 1..16u64),
        window_s in 20..80i64,
        phases in prop::collection::vec((0..2_500u32, 5..90i64, prop::bool::weighted(0.2)), 1..7),
    ) {
        let max = min + more;
        let window = Nanos::from_secs(window_s);
        let settings = format!("min={min},max={max},requests=100/s,scale-down-after={window_s}s");
        let words = [("replicas", min.to_string()), ("autoscale", settings)];
        let words: Settings = words.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let mut world = World::new(seed);
        world.add_node(&Machine::named("n2"));
        world.create_service(spec("web", &words));
        let mut monitor = AutoscaleMonitor { min, max, window, loads: Vec::new(), replicas: min };
        let mut last = 0.0;
        for (requests_per_s, seconds, crashes) in phases {
            last = f64::from(requests_per_s);
            load(&mut world, last);
            world.advance(Nanos::from_secs(seconds), |world| monitor.check(world, last));
            if crashes {
                world.crash_leader();
            }
        }
        // With constant load, the replica count converges and stays there.
        let settle_time = Nanos::from_secs(3 * window_s + 120);
        world.advance(settle_time, |world| monitor.check(world, last));
        let settled = replicas(&world);
        world.advance(settle_time, |world| assert_eq!(replicas(world), settled));
        prop_assert!(monitor.is_enough(settled, last), "{settled} tasks for {last}");
        let most = (last / 100.0).ceil().max((last / 90.0).floor());
        prop_assert!(settled == min || settled as f64 <= most, "{settled} tasks for {last}");
    }
}
