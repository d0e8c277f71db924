//! Computes the replica count that each autoscaling target calls for.

use std::collections::BTreeSet;
use std::fmt;

use swarmr_spec::extension::{Autoscale, Measure};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::task::Slot;
use swarmr_state::{Service, State, Task};

use super::{Measured, ScalingMetrics};

/// Relative deviation from the target within which the replica count is left unchanged.
const TOLERANCE: f64 = 0.1;
/// Period after a task's start in which its CPU and memory usage may be due to startup alone.
const WARM_UP: Nanos = Nanos::from_secs(30);

/// The replica count that one target calls for, and the metric behind it.
#[derive(Debug, Clone, PartialEq)]
pub struct Need {
    /// What is measured, such as `CPU`.
    pub measure: String,
    unit: &'static str,
    pub target: f64,
    /// The average per task, or `None` if no task reports it.
    pub mean: Option<f64>,
    /// The replica count at which the target would be met, or `None` if no task reports the metric.
    pub replicas: Option<u64>,
    /// Whether this is a custom metric, which can show work that does not come from connections.
    pub(super) is_custom: bool,
    /// Whether usage above the target was ignored because it comes from tasks that have just started.
    pub(super) is_warming_up: bool,
}

/// Evaluates every target of a service.
pub(super) fn of(
    state: &State,
    service: &Service,
    autoscale: &Autoscale,
    measured: &Measured,
    now: Timestamp,
) -> Vec<Need> {
    let current = service.spec.replicas().unwrap_or(0);
    let need = |(measure, target): (Measure<'_>, f64)| {
        let mut work = TotalLoad::default();
        for task in serving(state, service) {
            let metrics = measured.get(&task.id);
            if let Some(value) = metrics.and_then(|it| metric_value(service, task, it, measure)) {
                let is_starting = now - task.running_since.unwrap_or(now) < WARM_UP;
                let is_resource = matches!(measure, Measure::Cpu | Measure::Memory);
                work.add(task.slot, value / target, is_starting && is_resource);
            }
        }
        let reporting = work.slots.len() as u64;
        Need {
            measure: measure.to_string(),
            unit: match measure {
                Measure::Cpu | Measure::Memory => "%",
                Measure::Requests => "/s",
                Measure::Metric(_) => "",
            },
            target,
            mean: (reporting > 0).then(|| work.all / reporting as f64 * target),
            replicas: (reporting > 0).then(|| work.needs(current)),
            is_custom: matches!(measure, Measure::Metric(_)),
            is_warming_up: work.lower_bound < work.all,
        }
    };
    autoscale.targets().into_iter().map(need).collect()
}

/// The total load of a service's tasks, in units of the per-task target.
#[derive(Default)]
struct TotalLoad {
    all: f64,
    /// Lower bound of the total load: a task that is warming up counts with at most the target
    /// load.
    lower_bound: f64,
    /// Upper bound of the total load: a task that is warming up counts with at least the target
    /// load.
    upper_bound: f64,
    /// The slots that report the metric. During a replacement, the two tasks of a slot count as
    /// one.
    slots: BTreeSet<Slot>,
}

impl TotalLoad {
    fn add(&mut self, slot: Slot, work: f64, is_starting: bool) {
        self.all += work;
        self.lower_bound += if is_starting { work.min(1.0) } else { work };
        self.upper_bound += if is_starting { work.max(1.0) } else { work };
        self.slots.insert(slot);
    }

    /// Returns the replica count for this load, given `current` replicas. Tasks without metrics are
    /// assumed to be idle for scaling up, and to be at the target for scaling down.
    fn needs(&self, current: u64) -> u64 {
        let unreported = current.saturating_sub(self.slots.len() as u64);
        let upper_bound = self.upper_bound + unreported as f64;
        let whole = |tasks: f64| (tasks - 1e-6).ceil() as u64;
        if self.lower_bound > current as f64 * (1.0 + TOLERANCE) {
            whole(self.lower_bound)
        } else if upper_bound < current as f64 * (1.0 - TOLERANCE) {
            whole(upper_bound)
        } else {
            current
        }
    }
}

/// Returns whether all replicas are serving and none has had a connection recently.
pub(super) fn is_idle(state: &State, service: &Service, measured: &Measured) -> bool {
    let mut slots = BTreeSet::new();
    for task in serving(state, service) {
        let callers = measured.get(&task.id).and_then(|it| it.callers);
        if callers != Some(0) {
            return false;
        }
        slots.insert(task.slot);
    }
    Some(slots.len() as u64) == service.spec.replicas()
}

pub(super) fn serving<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> {
    let tasks = state.tasks_of(service.id).map(|task| task.as_ref());
    tasks.filter(move |task| state.is_serving(task))
}

/// Returns a task's value of a metric. Percentages are relative to the task's own spec.
fn metric_value(
    service: &Service,
    task: &Task,
    metrics: &ScalingMetrics,
    measure: Measure<'_>,
) -> Option<f64> {
    let percent = |used: f64| {
        let spec = service.spec_at(task.spec_version).unwrap_or(&service.spec);
        Some(used / spec.share_of(measure)? as f64 * 100.0)
    };
    match measure {
        Measure::Cpu => percent(metrics.cores? * 1e9),
        Measure::Memory => percent(metrics.memory_bytes? as f64),
        Measure::Requests => metrics.connections_per_s,
        Measure::Metric(name) => metrics.custom.get(name).copied(),
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let measure = &self.measure;
        let unit = self.unit;
        let target = format_compact(self.target);
        match self.mean {
            Some(mean) => write!(
                f,
                "{measure} {}{unit} (target {target}{unit})",
                format_compact(mean)
            ),
            None => write!(f, "{measure} unknown (target {target}{unit})"),
        }
    }
}

/// Formats a number without decimals from ten upwards, and with at most two below that.
fn format_compact(value: f64) -> String {
    if value >= 10.0 {
        return format!("{value:.0}");
    }
    let text = format!("{value:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the replica count for tasks with the given loads, each marked as warming up or not.
    fn needs(tasks: &[(f64, bool)], current: u64) -> u64 {
        let mut work = TotalLoad::default();
        for (number, (load, is_starting)) in (1..).zip(tasks) {
            work.add(Slot::Replica(number), *load, *is_starting);
        }
        work.needs(current)
    }

    #[test]
    fn needed_replicas_follow_the_total_load() {
        for (each, reporting, current, expected) in [
            (1.0, 3, 3, 3),
            // Within a tenth of the target, either way.
            (1.09, 3, 3, 3),
            (0.91, 3, 3, 3),
            (1.2, 3, 3, 4),
            (0.6, 3, 3, 2),
            (2.4, 4, 4, 10),
            (0.0, 4, 4, 0),
            // Two of five tasks report nothing.
            (0.6, 3, 5, 4),
            (1.0, 3, 5, 5),
            (1.8, 3, 5, 5),
            (2.0, 3, 5, 6),
        ] {
            let found = needs(&vec![(each, false); reporting], current);
            assert_eq!(found, expected, "{each} {reporting} {current}");
        }
    }

    #[test]
    fn starting_tasks_do_not_cause_scaling() {
        assert_eq!(needs(&[(1.0, false), (9.0, true)], 2), 2);
        assert_eq!(needs(&[(1.0, false), (0.0, true)], 2), 2);
        assert_eq!(needs(&[(2.0, false), (0.9, true)], 2), 3);
        assert_eq!(needs(&[(0.0, false), (0.0, true), (0.0, false)], 3), 1);
    }

    #[test]
    fn values_use_only_the_digits_needed() {
        let reporting = [0.0, 0.045, 0.5, 7.0, 9.999, 85.4].map(format_compact);
        assert_eq!(reporting, ["0", "0.04", "0.5", "7", "10", "85"]);
    }
}
