//! A manager's steady time, and the detection of jumps of its wall clock.

use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::command::TaskReport;

const SECOND: Nanos = Nanos::from_secs(1);
/// How often steady time may absorb a difference of less than a second from the wall clock. The
/// limit keeps a wall clock that stands still from stopping steady time too.
const ABSORB_EVERY: Nanos = Nanos::from_secs(10);
/// How far an agent's clock may be off before the times in its reports are replaced.
const AGENT_TOLERANCE: Nanos = Nanos::from_secs(2);

/// Simultaneous readings of a host's two clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    pub wall: Timestamp,
    /// The time since boot, which cannot be set.
    pub uptime: Nanos,
}

/// Derives the cluster's steady time from this host's uptime.
#[derive(Debug, Clone, Default)]
pub struct SteadyClock {
    /// The steady time at which this host booted, once it is known.
    boot: Option<Timestamp>,
    /// The uptime before which no small difference is absorbed.
    absorb_at: Nanos,
}

impl SteadyClock {
    /// Returns the steady time at which this host booted, once it is known.
    pub const fn boot(&self) -> Option<Timestamp> {
        self.boot
    }

    /// Sets the clock: the steady time was `steady` at `uptime`.
    pub const fn set(&mut self, steady: Timestamp, uptime: Nanos) {
        self.boot = Some(Timestamp(steady.0.saturating_sub(uptime.0)));
    }

    /// Returns the steady time. Until the clock is set, only the wall clock can tell how much time
    /// has passed since the last command.
    pub fn now(&self, state: &State, reading: ClockReading) -> Timestamp {
        let measured = self.boot.map(|boot| boot + reading.uptime);
        let now = measured.unwrap_or_else(|| state.to_steady_time(reading.wall));
        now.max(state.steady_clock())
    }

    /// Returns the steady time, and counts from it from now on. `state` must be up to date.
    pub fn start(&mut self, state: &State, reading: ClockReading) -> Timestamp {
        let now = self.now(state, reading);
        self.set(now, reading.uptime);
        now
    }

    /// Returns how far the leader's wall clock is ahead of cluster time, or `None` if they agree.
    /// The result is in whole seconds, so that a jump and its correction cancel out exactly.
    pub fn jump(&mut self, state: &State, reading: ClockReading) -> Option<Nanos> {
        let ClockReading { wall, uptime } = reading;
        let ahead = wall - state.to_cluster_time(self.start(state, reading));
        if ahead.0.saturating_abs() >= SECOND.0 {
            // Absorb the remainder as soon as the jump is applied.
            self.absorb_at = uptime;
            let rounded = ahead.0.saturating_add(ahead.0.signum() * SECOND.0 / 2);
            return Some(Nanos(rounded - rounded % SECOND.0));
        }
        if uptime >= self.absorb_at {
            self.set(state.to_steady_time(wall), uptime);
            self.absorb_at = Nanos(uptime.0.saturating_add(ABSORB_EVERY.0));
        }
        None
    }
}

/// Replaces an agent's timestamps with the cluster time `now` where they cannot be right: in the
/// future, or before the task existed. Users would see them until the task changes again.
pub fn correct_report_times(state: &State, reports: &mut [TaskReport], now: Timestamp) {
    for report in reports {
        let task = state.task(report.task);
        let is_early = task.is_some_and(|task| report.at + AGENT_TOLERANCE < task.meta.created_at);
        if is_early || report.at > now + AGENT_TOLERANCE {
            report.at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{Role, TaskId};
    use swarmr_state::objects::task::TaskState;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    /// Returns the time `millis` after the cluster was created.
    fn at(millis: i64) -> Timestamp {
        Timestamp(Nanos::from_secs(1_700_000_000).0) + Nanos::from_millis(millis)
    }

    fn reading(wall: i64, uptime: i64) -> ClockReading {
        ClockReading {
            wall: at(wall),
            uptime: Nanos::from_millis(uptime),
        }
    }

    fn cluster() -> State {
        let node = add_node(1, Role::Manager);
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(node)));
        state.apply(1, Command::new(at(0), init));
        state
    }

    #[test]
    fn a_jump_is_measured_and_does_not_move_steady_time() {
        let mut state = cluster();
        let mut clock = SteadyClock::default();
        assert_eq!(clock.jump(&state, reading(1_000, 500)), None);
        let ahead = reading(3_602_300, 1_500);
        let hour = Nanos::from_secs(3_600);
        assert_eq!(clock.jump(&state, ahead), Some(hour));
        assert_eq!(clock.now(&state, ahead), at(2_000));

        state.apply(2, Command::new(at(2_000), Op::SetClockOffset(hour)));
        assert_eq!(clock.jump(&state, ahead), None);
        assert_eq!(state.to_cluster_time(clock.now(&state, ahead)), ahead.wall);
        let back = clock.jump(&state, reading(5_000, 4_500));
        assert_eq!(back, Some(Nanos::from_secs(-3_600)));
    }

    #[test]
    fn a_new_leader_with_another_clock_continues_the_steady_time() {
        let state = cluster();
        let mut clock = SteadyClock::default();
        clock.set(at(10_000), Nanos::from_secs(70));
        let elected = reading(72_000, 72_000);
        assert_eq!(clock.jump(&state, elected), Some(Nanos::from_secs(60)));
        assert_eq!(clock.now(&state, elected), at(12_000));
    }

    #[test]
    fn after_a_reboot_a_later_clock_is_downtime_and_an_earlier_one_a_jump() {
        let state = cluster();
        assert_eq!(
            SteadyClock::default().jump(&state, reading(60_000, 0)),
            None
        );
        let behind = SteadyClock::default().jump(&state, reading(-60_000, 0));
        assert_eq!(behind, Some(Nanos::from_secs(-60)));
    }

    #[test]
    fn frozen_wall_clock_does_not_stop_steady_time() {
        let state = cluster();
        let mut clock = SteadyClock::default();
        let first = (0..20).find_map(|tick| clock.jump(&state, reading(0, tick * 100)));
        assert_eq!(first, Some(Nanos::from_secs(-1)));
    }

    #[test]
    fn a_report_from_the_future_gets_the_cluster_time() {
        let mut reports = [at(6_000), at(3_600_000)].map(|at| TaskReport {
            node: swarmr_spec::NodeId::from_bits(1),
            task: TaskId::from_bits(1),
            state: TaskState::Running,
            at,
            message: String::new(),
            err: String::new(),
            container: None,
        });
        correct_report_times(&cluster(), &mut reports, at(5_000));
        assert_eq!(reports.map(|report| report.at), [at(6_000), at(5_000)]);
    }
}
