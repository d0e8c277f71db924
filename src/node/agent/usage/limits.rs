//! Decides whether containers have reached their limits, and whether the node lacks CPU. Performs no I/O.
//!
//! The rules need only what is sampled anyway. Throttling therefore counts only with cgroup v2: in
//! v1 it would take another file for each task.

use std::collections::BTreeMap;

use swarmr_spec::TaskId;
use swarmr_spec::extension::AlertThresholds;
use swarmr_state::assignment::{AssignedSpec, Assignment};
use swarmr_state::objects::strain::{LimitKind, StrainedTask};

use super::gauge::Gauge;

/// The numbers of samples over which the rules look. Memory cannot wait, because the kernel kills.
const CPU_SAMPLES: u32 = 12;
const MEMORY_SAMPLES: u32 = 2;
/// An OOM kill is reported for five minutes, because the memory that it frees hides a leak.
const KILL_SAMPLES: u32 = 60;
/// A node's description has a size limit.
const FINDINGS_MAX: usize = 50;
/// A container that is throttled this often waits, even if its average is well below its limit.
const THROTTLED_SHARE: f64 = 0.5;
const NODE_BUSY_SHARE: f64 = 0.9;
/// Tasks that use fewer cores than this are idle, and so not kept waiting.
const IDLE_CORES: f64 = 0.1;

/// A condition that begins once five sixths of the last samples met it, and ends at a quarter.
#[derive(Debug, Clone, Copy, Default)]
struct Persistence {
    /// One bit for each sample, the newest lowest.
    recent: u32,
    holds: bool,
}

impl Persistence {
    const fn add(&mut self, is_met: bool, samples: u32) {
        self.recent = ((self.recent << 1) | is_met as u32) & ((1 << samples) - 1);
        let met = self.recent.count_ones();
        self.holds = if self.holds {
            met * 4 > samples
        } else {
            met * 6 >= samples * 5
        };
    }
}

/// The OOM kills in one container. Those before its first sample may be of any age, and do not count.
#[derive(Debug, Clone, Copy, Default)]
struct Kills {
    total: Option<u64>,
    /// The number of samples for which the last one is still reported.
    samples_left: u32,
}

impl Kills {
    fn add(&mut self, total: Option<u64>) {
        self.samples_left = if self.total.is_some() && total > self.total {
            KILL_SAMPLES
        } else {
            self.samples_left.saturating_sub(1)
        };
        self.total = total.or(self.total);
    }

    const fn are_recent(&self) -> bool {
        self.samples_left > 0
    }
}

/// One limit of one container.
#[derive(Debug)]
struct Watch {
    finding: StrainedTask,
    /// In cores or bytes.
    threshold: f64,
    persistence: Persistence,
    kills: Kills,
}

#[derive(Debug, Default)]
pub(super) struct LimitWatch {
    /// Only the tasks that have limits.
    tasks: BTreeMap<TaskId, Vec<Watch>>,
    node: Persistence,
}

/// What the node's processors did in one window.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeCpu {
    pub(super) cores: u64,
    pub(super) busy_cores: f64,
    pub(super) task_cores: f64,
    /// The threads that ran or waited for a core, including the one that counted them.
    pub(super) runnable: u64,
}

impl LimitWatch {
    pub(super) fn follow(&mut self, assignment: &Assignment) {
        let specs = assignment.specs.iter();
        let specs: BTreeMap<_, _> = specs
            .map(|it| ((it.service, it.spec_version), it))
            .collect();
        let mut before = std::mem::take(&mut self.tasks);
        for task in &assignment.tasks {
            let Some(spec) = specs.get(&(task.service, task.spec_version)) else {
                continue;
            };
            let mut watches = watches(task.id, spec);
            for old in before.remove(&task.id).unwrap_or_default() {
                if let Some(same) = watches.iter_mut().find(|it| it.finding == old.finding) {
                    same.persistence = old.persistence;
                    same.kills = old.kills;
                }
            }
            if !watches.is_empty() {
                self.tasks.insert(task.id, watches);
            }
        }
    }

    /// Judges the sample that `gauge` has just taken.
    pub(super) fn observe_task(&mut self, task: TaskId, gauge: &Gauge) {
        for watch in self.tasks.get_mut(&task).into_iter().flatten() {
            let container = &watch.finding.container;
            let (used, samples) = match watch.finding.limit {
                LimitKind::Cpu => (gauge.cores_of(container), CPU_SAMPLES),
                LimitKind::Memory => {
                    let counters = gauge.counters_of(container);
                    watch.kills.add(counters.and_then(|it| it.oom_kills));
                    let bytes = gauge.unreclaimable_bytes_of(container);
                    (bytes.map(|it| it as f64), MEMORY_SAMPLES)
                }
            };
            let is_throttled = watch.finding.limit == LimitKind::Cpu
                && gauge
                    .throttled_share_of(container)
                    .is_some_and(|it| it >= THROTTLED_SHARE);
            let is_met = is_throttled || used.is_some_and(|used| used >= watch.threshold);
            watch.persistence.add(is_met, samples);
        }
    }

    pub(super) fn observe_node(&mut self, cpu: NodeCpu) {
        let is_met = cpu.busy_cores >= NODE_BUSY_SHARE * cpu.cores as f64
            && cpu.runnable > 2 * cpu.cores
            && cpu.task_cores >= IDLE_CORES;
        self.node.add(is_met, CPU_SAMPLES);
    }

    pub(super) const fn node_lacks_cpu(&self) -> bool {
        self.node.holds
    }

    pub(super) fn findings(&self, is_running: impl Fn(TaskId) -> bool) -> Vec<StrainedTask> {
        let watches = self.tasks.values().flatten();
        let holding = watches.filter(|it| {
            (it.persistence.holds || it.kills.are_recent()) && is_running(it.finding.task)
        });
        let findings = holding.map(|it| StrainedTask {
            has_oom_kill: it.kills.are_recent(),
            ..it.finding.clone()
        });
        findings.take(FINDINGS_MAX).collect()
    }
}

fn watches(task: TaskId, assigned: &AssignedSpec) -> Vec<Watch> {
    const DEFAULT: u8 = AlertThresholds::DEFAULT_PERCENT;
    let own = assigned.alerts.as_deref();
    // A job is meant to use all that it may.
    let is_job = assigned.spec.mode.is_job() || assigned.is_awaited;
    let cpu_percent = own.and_then(|it| it.cpu_percent);
    let cpu_percent = cpu_percent.unwrap_or(if is_job { 0 } else { DEFAULT });
    let memory_percent = own.and_then(|it| it.memory_percent).unwrap_or(DEFAULT);
    let mut watches = Vec::new();
    for container in assigned.spec.containers() {
        let Some(limits) = container.limits() else {
            continue;
        };
        for (limit, amount, percent) in [
            (
                LimitKind::Memory,
                limits.memory_bytes as f64,
                memory_percent,
            ),
            (LimitKind::Cpu, limits.nano_cpus as f64 / 1e9, cpu_percent),
        ] {
            if amount > 0.0 && percent > 0 {
                watches.push(Watch {
                    finding: StrainedTask {
                        task,
                        container: container.name.to_owned(),
                        limit,
                        percent,
                        has_oom_kill: false,
                    },
                    threshold: amount * f64::from(percent) / 100.0,
                    persistence: Persistence::default(),
                    kills: Kills::default(),
                });
            }
        }
    }
    watches
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use serde_json::{Value, json};
    use swarmr_protocol::load::Usage;
    use swarmr_runtime::counters::Counters;
    use tokio::time::Instant;

    use super::super::WINDOW;
    use super::*;

    /// Returns the limits that are ever reported for a task that may use one core and 1,000 bytes.
    /// A sample has the share of a core in percent, and the bytes outside the page cache, which fills
    /// the rest.
    fn reached(alerts: Value, samples: impl Iterator<Item = (u64, u64)>) -> Vec<LimitKind> {
        reached_while_throttled(alerts, 0, samples)
    }

    /// Like [`reached`], with this many of each window's 50 periods throttled.
    fn reached_while_throttled(
        alerts: Value,
        periods: u64,
        samples: impl Iterator<Item = (u64, u64)>,
    ) -> Vec<LimitKind> {
        let mut cpu_ns = 0;
        let counters = (0_u64..).zip(samples).map(|(window, (percent, bytes))| {
            cpu_ns += percent * 50_000_000;
            Counters {
                cpu_ns: Some(cpu_ns),
                throttled_periods: Some(periods * window),
                memory_bytes: Some(1000),
                rss_bytes: Some(bytes - 100),
                shmem_bytes: Some(100),
                ..Counters::default()
            }
        });
        let found = findings_after_each(alerts, counters).into_iter().flatten();
        let mut reached = Vec::from_iter(found.map(|it| it.limit));
        reached.dedup();
        reached
    }

    fn findings_after_each(
        alerts: Value,
        samples: impl Iterator<Item = Counters>,
    ) -> Vec<Vec<StrainedTask>> {
        let mut assignment = crate::network::desired::tests::assignment();
        assignment.tasks.truncate(1);
        let task = assignment.tasks[0].clone();
        let limits = json!({"NanoCPUs": 1_000_000_000, "MemoryBytes": 1000});
        let spec = json!({"TaskTemplate": {"Resources": {"Limits": limits}}});
        assignment.specs = vec![AssignedSpec {
            namespace: String::new(),
            service: task.service,
            spec_version: task.spec_version,
            revision: 1,
            pause_policy: None,
            alerts: serde_json::from_value(alerts).unwrap(),
            is_awaited: false,
            spec: Arc::new(serde_json::from_value(spec).unwrap()),
            host_ports: Vec::new(),
        }];
        let mut watch = LimitWatch::default();
        let mut gauge = Gauge::default();
        let start = Instant::now();
        let mut found = Vec::new();
        for (window, counters) in (0_u32..).zip(samples) {
            let at = start + WINDOW * window;
            gauge.read(window.into(), at, counters, &Usage::default());
            // A new assignment must not make it forget.
            watch.follow(&assignment);
            watch.observe_task(task.id, &gauge);
            found.push(watch.findings(|_| true));
        }
        found
    }

    #[test]
    fn a_new_oom_kill_is_reported_at_once_and_for_five_minutes() {
        let totals = [3, 3].into_iter().chain([4; 70]);
        let samples = totals.map(|total| Counters {
            oom_kills: Some(total),
            rss_bytes: Some(100),
            ..Counters::default()
        });
        for (window, found) in findings_after_each(Value::Null, samples).iter().enumerate() {
            let found = Vec::from_iter(found.iter().map(|it| (it.limit, it.has_oom_kill)));
            let expected = (2..62)
                .contains(&window)
                .then_some((LimitKind::Memory, true));
            assert_eq!(found, Vec::from_iter(expected), "{window}");
        }
    }

    #[test]
    fn limits_are_reached_at_their_thresholds() {
        for (alerts, sample, count, expected) in [
            (Value::Null, (89, 899), 20, None),
            (Value::Null, (95, 500), 10, None),
            (Value::Null, (95, 500), 11, Some(LimitKind::Cpu)),
            (Value::Null, (5, 900), 1, None),
            (Value::Null, (5, 900), 2, Some(LimitKind::Memory)),
            (
                json!({"MemoryPercent": 50}),
                (5, 500),
                2,
                Some(LimitKind::Memory),
            ),
            (
                json!({"CpuPercent": 0, "MemoryPercent": 0}),
                (100, 999),
                20,
                None,
            ),
        ] {
            let found = reached(alerts, std::iter::repeat_n(sample, count));
            assert_eq!(found, Vec::from_iter(expected), "{sample:?} {count}");
        }
    }

    #[test]
    fn frequent_throttling_reaches_the_cpu_limit_below_its_threshold() {
        for (alerts, periods, expected) in [
            (Value::Null, 24, None),
            (Value::Null, 26, Some(LimitKind::Cpu)),
            (json!({"CpuPercent": 0}), 26, None),
        ] {
            let found =
                reached_while_throttled(alerts, periods, std::iter::repeat_n((60, 500), 20));
            assert_eq!(found, Vec::from_iter(expected), "{periods}");
        }
    }

    #[test]
    fn a_day_of_bursts_and_a_full_page_cache_reaches_no_limit() {
        let mut random = StdRng::seed_from_u64(1);
        let samples = (0..17_280).map(|window| {
            let is_burst =
                window % 60 < 6 || ((20..40).contains(&(window % 60)) && random.random_bool(0.1));
            let percent = if is_burst {
                100
            } else {
                random.random_range(0..80)
            };
            let bytes = if window % 100 == 0 {
                990
            } else {
                random.random_range(200..850)
            };
            (percent, bytes)
        });
        assert_eq!(reached(Value::Null, samples), []);
    }

    #[test]
    fn a_condition_near_its_threshold_does_not_flap() {
        let mut persistence = Persistence::default();
        let seen = "1111111111010101010101000000".chars().map(|sample| {
            persistence.add(sample == '1', CPU_SAMPLES);
            if persistence.holds { 'H' } else { '.' }
        });
        assert_eq!(seen.collect::<String>(), ".........HHHHHHHHHHHHHHHHHH.");
    }

    #[test]
    fn a_node_lacks_cpu_if_it_is_busy_and_its_tasks_wait() {
        for (busy_cores, task_cores, runnable, expected) in [
            (3.9, 3.0, 9, true),
            (4.0, 4.0, 5, false),
            (3.0, 3.0, 20, false),
            (4.0, 0.0, 20, false),
        ] {
            let mut watch = LimitWatch::default();
            for _ in 0..CPU_SAMPLES {
                watch.observe_node(NodeCpu {
                    cores: 4,
                    busy_cores,
                    task_cores,
                    runnable,
                });
            }
            assert_eq!(watch.node_lacks_cpu(), expected, "{busy_cores} {runnable}");
        }
    }
}
