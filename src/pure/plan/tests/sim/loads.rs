//! Simulated load on autoscaled services, and the leader's periodic evaluation of it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use swarmr_plan::{Measured, ScalingMetrics, autoscale, wake};
use swarmr_spec::extension::Measure;
use swarmr_spec::{Nanos, ServiceId};
use swarmr_state::{Op, Reply, Service, Task};

use crate::show::clock;
use crate::world::World;

/// Seconds between two evaluations.
pub(crate) const EVALUATION_INTERVAL_S: i64 = 5;

/// The load on a service's tasks by metric: `cpu`, `memory`, `requests`, `callers` or a custom
/// name. A missing metric is unknown.
pub(crate) type Load = BTreeMap<String, Amount>;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Amount {
    /// Each task's usage in percent of its allowance, regardless of the number of tasks.
    Each(f64),
    /// A total that the serving tasks share: cores, GiB, connections per second or a custom metric.
    Shared(f64),
}

/// Parses a load. `cpu=80%` is per task, `cpu=4.8` is shared, and `cpu=?` is unknown.
pub(crate) fn put(load: &mut Load, word: &str) {
    let (name, amount) = word.split_once('=').expect("NAME=AMOUNT");
    let number = |text: &str| text.parse().expect("a number");
    let amount = match amount.strip_suffix('%') {
        _ if amount == "?" => {
            load.remove(name);
            return;
        }
        Some(percent) => Amount::Each(number(percent)),
        None => Amount::Shared(number(amount)),
    };
    load.insert(name.to_owned(), amount);
}

impl World {
    /// Evaluates all autoscaled services once. Returns whether anything was proposed.
    pub(crate) fn run_autoscaler(&mut self) -> bool {
        let measured = self.measured();
        let services: Vec<ServiceId> = self.state.services().map(|it| it.id).collect();
        let advice = |id| autoscale(&self.state, id, &measured, self.time())?.change;
        let scalings: Vec<_> = services.into_iter().filter_map(advice).collect();
        let any = !scalings.is_empty();
        if any {
            self.propose(Op::ScaleServices(scalings));
        }
        any
    }

    /// Simulates an incoming connection to a service.
    pub(crate) fn call(&mut self, name: &str) -> Reply {
        let id = self.state.find_service(name).expect("the service").id;
        match wake(&self.state, id, self.time()) {
            Some(scaling) => self.propose(Op::ScaleServices(vec![scaling])),
            None => Reply::Done,
        }
    }

    /// Shows the current recommendation for a service, and its scaling history.
    pub(crate) fn scaling(&self, name: &str) -> String {
        let service = self.state.find_service(name).expect("the service");
        let mut text = String::new();
        let advice = autoscale(&self.state, service.id, &self.measured(), self.time());
        for line in advice.map(|it| it.lines()).unwrap_or_default() {
            let _ = writeln!(text, "  {line}");
        }
        for step in &service.scaling.steps {
            // The state's timestamps are ahead of the clock by the nanoseconds that order commands.
            let at = clock(step.at.whole_seconds());
            let _ = writeln!(text, "  {at:<5} {} to {}: {}", step.from, step.to, step.why);
        }
        text
    }

    fn measured(&self) -> Measured {
        let mut measured = Measured::new();
        for service in self.state.services() {
            let Some(load) = self.loads.get(service.name()) else {
                continue;
            };
            let tasks: Vec<&Task> = self
                .state
                .tasks_of(service.id)
                .map(|task| task.as_ref())
                .filter(|task| self.state.is_serving(task))
                .collect();
            for task in &tasks {
                measured.insert(task.id, scaling_metrics(service, load, tasks.len()));
            }
        }
        measured
    }
}

fn scaling_metrics(service: &Service, load: &Load, tasks: usize) -> ScalingMetrics {
    let of = |name: &str, share: f64| {
        load.get(name).map(|amount| match amount {
            Amount::Each(percent) => percent / 100.0 * share,
            Amount::Shared(all) => all / tasks as f64,
        })
    };
    let share = |measure, unit: f64| {
        let share = service.spec.share_of(measure);
        share.map_or(0.0, |share| share as f64 / unit)
    };
    let gib = f64::from(1_u32 << 30);
    let memory_gib = of("memory", share(Measure::Memory, gib));
    let known = ["cpu", "memory", "requests", "callers"];
    let custom = load.keys().filter(|name| !known.contains(&name.as_str()));
    ScalingMetrics {
        cores: of("cpu", share(Measure::Cpu, 1e9)),
        memory_bytes: memory_gib.map(|all| (all * gib) as u64),
        connections_per_s: of("requests", 0.0),
        callers: of("callers", 0.0).map(|callers| callers.ceil() as u64),
        custom: custom
            .filter_map(|name| Some((name.clone(), of(name, 0.0)?)))
            .collect(),
    }
}

/// Returns whether the leader evaluates the load at this time.
pub(crate) fn is_due(since_start: Nanos) -> bool {
    since_start.0 % (EVALUATION_INTERVAL_S * 1_000_000_000) == 0
}
