//! Jumps of the leader's wall clock. Apart from schedules, they must change no decision.

use proptest::prelude::*;
use swarmr_plan::{ClockReading, SteadyClock};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::{Op, Reply};

use crate::history::{Event, event, host_with_devices};
use crate::rounds::rounds;
use crate::shapes::shape;
use crate::world::{START, World};

impl World {
    /// Returns the cluster time, which follows the leader's wall clock.
    pub(crate) fn time(&self) -> Timestamp {
        self.state.to_cluster_time(self.now)
    }

    /// Makes the leader's wall clock wrong by `error`, and lets the leader react.
    pub(crate) fn set_wall_clock(&mut self, error: Nanos) -> Reply {
        let wall = self.now + error;
        let uptime = self.now - START;
        let mut clock = SteadyClock::default();
        clock.set(self.now, uptime);
        let jump = clock.jump(&self.state, ClockReading { wall, uptime });
        let offset = self.state.clock_offset().0 + jump.unwrap_or_default().0;
        self.propose(Op::SetClockOffset(Nanos(offset)))
    }

    /// Describes the tasks, rollouts and job runs, without their timestamps.
    fn outcome(&self) -> Vec<String> {
        let tasks = self.state.tasks().map(|task| {
            let waits = task.waiting.as_deref().map(std::mem::discriminant);
            let fields = (task.slot, task.node, task.desired, task.status.state, waits);
            format!("{} {fields:?}", task.id)
        });
        let services = self.state.services().map(|service| {
            let rollout = service.rollout.as_ref();
            let rollout = rollout.map(|it| (it.state, it.step, it.failures, &it.overdue));
            let runs = service.job.as_ref().map(|job| job.live_runs().count());
            format!("{} {rollout:?} {runs:?}", service.id)
        });
        tasks.chain(services).collect()
    }
}

/// The error of a wall clock, in seconds: none, seconds, hours or years.
fn error() -> impl Strategy<Value = i64> {
    const DECADE: i64 = 10 * 365 * 86_400;
    prop_oneof![Just(0), -30..30_i64, -7_200..7_200_i64, -DECADE..DECADE]
}

/// Schedules follow the wall clock, so only the scripts cover them.
fn without_schedule(mut event: Event) -> Event {
    if let Event::Create(shape) = &mut event
        && let Some(job) = &mut shape.job
    {
        job.concurrency = None;
    }
    event
}

proptest! {
    #![proptest_config(rounds(100))]

    #[test]
    fn extended_a_history_has_the_same_outcome_with_and_without_jumps(
        seed in any::<u64>(),
        first in shape(),
        events in prop::collection::vec((event(), prop::option::weighted(0.4, error())), 1..40),
    ) {
        let [mut steady, mut jumping] = [(); 2].map(|()| {
            let mut world = World::new(seed);
            world.agents.jitter(seed);
            world.add_node(&host_with_devices("n2"));
            world.add_node(&host_with_devices("n3"));
            world
        });
        let start = [(Event::Create(first), None), (Event::Advance(6), None)];
        let end = [(Event::Advance(90), Some(0))];
        for (event, error) in start.into_iter().chain(events).chain(end) {
            if let Some(error) = error {
                // Both logs get an entry, because task IDs are derived from the log index.
                steady.set_wall_clock(Nanos::ZERO);
                jumping.set_wall_clock(Nanos::from_secs(error));
            }
            let event = without_schedule(event);
            steady.apply_event(&event, |_| {});
            jumping.apply_event(&event, |_| {});
            prop_assert_eq!(steady.outcome(), jumping.outcome(), "after {:?}", event);
        }
    }
}
