//! A node's resource usage in the form of the kubelet's `/metrics/cadvisor`.

use std::collections::BTreeMap;

use swarmr_metrics::{Metric, Page, kubelet};
use swarmr_protocol::load::{CounterSample, NodeLoad};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::State;

/// The period over which engines enforce a CPU limit.
const CPU_PERIOD_US: i64 = 100_000;
/// A sample's time is left out beyond this, because a wrong clock would hide the sample from queries.
const CLOCK_SKEW_MAX_NS: u64 = 60_000_000_000;

/// The values of `container`, `id`, `image`, `name`, `namespace` and `pod`.
type Labels<'a> = [&'a str; 6];

/// Returns `None` if the node reports no counters. `load` must list only that node's tasks.
pub fn page(state: &State, load: &NodeLoad, now: Timestamp) -> Option<Page> {
    let samples = load.counters.as_ref()?.iter();
    let samples = samples.map(|sample| ((sample.task, sample.container.as_str()), sample));
    let mut writer = Writer {
        page: Page::default(),
        samples: samples.collect(),
        now,
    };
    if let Some((cores, memory)) = load.cores_total.zip(load.memory_total_bytes) {
        writer.page.add(kubelet::MACHINE_CORES, &[], cores);
        writer.page.add(kubelet::MACHINE_MEMORY, &[], memory);
    }
    if let Some(host) = writer.samples.remove(&(None, "")) {
        let labels = ["", "/", "", "", "", ""];
        writer.add_usage(labels, host);
        writer.add_network(labels, host);
    }
    for task in &load.tasks {
        writer.add_pod(state, task.task);
    }
    Some(writer.page)
}

struct Writer<'a> {
    page: Page,
    /// The samples that have not been written, by task and container.
    samples: BTreeMap<(Option<TaskId>, &'a str), &'a CounterSample>,
    now: Timestamp,
}

impl<'a> Writer<'a> {
    fn add_pod(&mut self, state: &'a State, task: TaskId) -> Option<()> {
        let task = state.task(task)?;
        let spec = state.spec_of(task)?;
        let owner = self.samples.remove(&(Some(task.id), ""))?;
        let namespace = state.namespace_of(state.service_or_departed(task.service)?.name());
        let pod = state.pod_name(task);
        let uid = state.pod_uid(task);
        // Dashboards select containers by the prefixes of these two.
        let id_and_name = |container: &str| {
            let id = format!("/kubepods/pod{uid}/{container}");
            (id, format!("k8s_{container}_{pod}_{namespace}_{uid}"))
        };
        let (id, name) = id_and_name("POD");
        self.add_network(["", &id, "sandbox", &name, namespace, &pod], owner);
        for container in spec.containers() {
            let is_owner = owner.cpu_ns.is_some() && container.name == spec.main_container().name;
            let sample = self.samples.remove(&(Some(task.id), container.name));
            let Some(sample) = sample.or(is_owner.then_some(owner)) else {
                continue;
            };
            let (id, name) = id_and_name(container.name);
            let image = &container.spec.image;
            let labels: Labels<'_> = [container.name, &id, image, &name, namespace, &pod];
            self.add_usage(labels, sample);
            let memory_limit = container.limits().map_or(0, |limits| limits.memory_bytes);
            self.page.add(kubelet::MEMORY_LIMIT, &labels, memory_limit);
            self.page.add(kubelet::CPU_PERIOD, &labels, CPU_PERIOD_US);
            if let Some(limits) = container.limits().filter(|limits| limits.nano_cpus > 0) {
                let quota = limits.nano_cpus / (1_000_000_000 / CPU_PERIOD_US);
                self.page.add(kubelet::CPU_QUOTA, &labels, quota);
            }
        }
        Some(())
    }

    fn add_usage(&mut self, labels: Labels<'_>, sample: &CounterSample) {
        if let Some(cpu_ns) = sample.cpu_ns {
            let labels = [labels.as_slice(), &["total"]].concat();
            self.add_counter(kubelet::CPU, &labels, cpu_ns as f64 / 1e9, sample.at);
        }
        for (metric, bytes) in [
            (kubelet::WORKING_SET, sample.working_set_bytes),
            (kubelet::MEMORY, sample.charged_bytes),
            (kubelet::RSS, sample.rss_bytes),
            (kubelet::CACHE, sample.cache_bytes),
        ] {
            if let Some(bytes) = bytes {
                self.page.add(metric, &labels, bytes);
            }
        }
    }

    fn add_network(&mut self, labels: Labels<'_>, sample: &CounterSample) {
        if let Some((received, sent)) = sample.received_bytes.zip(sample.sent_bytes) {
            let labels = [labels.as_slice(), &["eth0"]].concat();
            self.add_counter(kubelet::RECEIVED, &labels, received as f64, sample.at);
            self.add_counter(kubelet::SENT, &labels, sent as f64, sample.at);
        }
    }

    /// Samples are several seconds old, so rates would jump if they had the time of the scrape.
    fn add_counter(&mut self, metric: Metric, labels: &[&str], value: f64, at: Timestamp) {
        let is_plausible = at.0.abs_diff(self.now.0) < CLOCK_SKEW_MAX_NS;
        let at_ms = is_plausible.then_some(at.0 / 1_000_000);
        self.page.add_at(metric, labels, value, at_ms);
    }
}
