//! Tracks the resource usage of one task or host across samples.

use std::time::Duration;

use swarmr_protocol::load::{ContainerUsage, CounterSample, Usage};
use swarmr_runtime::counters::Counters;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::objects::container::ContainerId;
use tokio::time::Instant;

use super::history::History;

/// Number of 5 s sampling windows after which a sample is stale.
pub(super) const STALE_AFTER_WINDOWS: u64 = 3;

/// The counters of one task.
pub(super) struct Sample {
    /// Those of its only container, or of its sandbox.
    pub(super) counters: Counters,
    /// Those of the containers that have joined its sandbox, with their names.
    pub(super) members: Option<Vec<(String, ContainerId, Counters)>>,
}

#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// The counters of a task's containers at the last sample.
    members: Vec<(String, ContainerId, Counters)>,
    /// The throttled share of the time before the last sample, for each of `members`.
    throttled_members: Vec<Option<f64>>,
    /// The same for a task with one container.
    throttled: Option<f64>,
    last: Option<(Instant, Counters)>,
    /// The time of `last` by the wall clock.
    pub(super) sampled_at: Timestamp,
    usage: Usage,
    window: u64,
    history: History,
}

impl Gauge {
    /// Records the counters sampled in `window`. `extra` is usage from other sources, such as
    /// custom metrics, and is added to the result.
    pub(super) fn read(&mut self, window: u64, at: Instant, counters: Counters, extra: &Usage) {
        let (before, elapsed) = match self.last {
            Some((then, before)) => (before, at.saturating_duration_since(then)),
            None => (Counters::default(), Duration::ZERO),
        };
        self.usage = counters.usage(&before, elapsed);
        self.usage.add(extra);
        self.throttled = counters.throttled_share(&before, elapsed);
        self.last = Some((at, counters));
        self.window = window;
        self.history.record_usage(window, &self.usage);
    }

    /// Like [`Self::read`], for a task. Its containers share one network namespace, so the network
    /// counters are the sandbox's, and all others are the sum of the containers'.
    pub(super) fn read_task(&mut self, window: u64, at: Instant, sample: Sample, mut extra: Usage) {
        let Some(members) = sample.members else {
            return self.read(window, at, sample.counters, &extra);
        };
        let elapsed = self
            .last
            .map(|(then, _)| at.saturating_duration_since(then));
        let mut containers = Vec::new();
        self.throttled_members.clear();
        for (name, id, counters) in &members {
            let before = self.members.iter().find(|(_, known, _)| known == id);
            let before = before.map(|(_, _, before)| *before).unwrap_or_default();
            let usage = Usage {
                received_bytes_per_s: None,
                sent_bytes_per_s: None,
                connections_per_s: None,
                connections: None,
                ..counters.usage(&before, elapsed.unwrap_or_default())
            };
            extra.add(&usage);
            let throttled = counters.throttled_share(&before, elapsed.unwrap_or_default());
            self.throttled_members.push(throttled);
            containers.push(ContainerUsage {
                name: name.clone(),
                cores: usage.cores,
                memory_bytes: usage.memory_bytes,
            });
        }
        let network = Counters {
            received_bytes: sample.counters.received_bytes,
            sent_bytes: sample.counters.sent_bytes,
            accepted: sample.counters.accepted,
            connections: sample.counters.connections,
            ..Counters::default()
        };
        self.read(window, at, network, &extra);
        self.usage.containers = containers;
        self.members = members;
    }

    /// Returns the current usage, unless the last sample is stale.
    pub(super) fn usage(&self, now: u64) -> Option<&Usage> {
        (now < self.window + STALE_AFTER_WINDOWS).then_some(&self.usage)
    }

    /// Returns the counters of the last sample. `task` is `None` for the host.
    pub(super) fn counters(&self, task: Option<TaskId>) -> impl Iterator<Item = CounterSample> {
        let owner = self.last.iter().map(|(_, counters)| ("", counters));
        let members = self.members.iter();
        let members = members.map(|(name, _, counters)| (name.as_str(), counters));
        owner
            .chain(members)
            .map(move |(name, counters)| CounterSample {
                task,
                container: name.to_owned(),
                at: self.sampled_at,
                cpu_ns: counters.cpu_ns,
                working_set_bytes: counters.memory_bytes,
                charged_bytes: counters.charged_bytes,
                rss_bytes: counters.rss_bytes,
                cache_bytes: counters.cache_bytes,
                received_bytes: counters.received_bytes,
                sent_bytes: counters.sent_bytes,
            })
    }

    /// Returns the cores that one of a task's containers used before the last sample.
    pub(super) fn cores_of(&self, container: &str) -> Option<f64> {
        if self.members.is_empty() {
            return self.usage.cores;
        }
        let mut containers = self.usage.containers.iter();
        containers.find(|it| it.name == container)?.cores
    }

    /// Returns the share of the time before the last sample in which a container was throttled.
    pub(super) fn throttled_share_of(&self, container: &str) -> Option<f64> {
        if self.members.is_empty() {
            return self.throttled;
        }
        let position = self.members.iter().position(|it| it.0 == container)?;
        *self.throttled_members.get(position)?
    }

    /// Returns the counters of one of a task's containers at the last sample.
    pub(super) fn counters_of(&self, container: &str) -> Option<Counters> {
        if self.members.is_empty() {
            return Some(self.last?.1);
        }
        Some(self.members.iter().find(|it| it.0 == container)?.2)
    }

    /// Returns the memory of one of a task's containers that the kernel cannot drop like page cache.
    pub(super) fn unreclaimable_bytes_of(&self, container: &str) -> Option<u64> {
        let counters = self.counters_of(container)?;
        let shared = counters.shmem_bytes.unwrap_or(0);
        Some(counters.rss_bytes?.saturating_add(shared))
    }

    /// Returns the window of the last sample.
    pub(super) const fn window(&self) -> u64 {
        self.window
    }

    pub(super) const fn history(&self) -> &History {
        &self.history
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_the_sum_of_its_containers_with_its_network_counted_once() {
        let counters = |second: u64| Counters {
            cpu_ns: Some(second * 250_000_000),
            memory_bytes: Some(10),
            sent_bytes: Some(second * 100),
            ..Counters::default()
        };
        let mut gauge = Gauge::default();
        let start = Instant::now();
        // The sidecar restarts before the last sample, so it has no rate yet.
        for (second, sidecar, cores) in [(0, "b", None), (1, "b", Some(0.5)), (2, "c", Some(0.25))]
        {
            let members = [("main", "a"), ("side", sidecar)];
            let members = members.map(|(name, id)| (name.to_owned(), id.into(), counters(second)));
            let sample = Sample {
                counters: counters(second),
                members: Some(members.into()),
            };
            gauge.read_task(
                0,
                start + Duration::from_secs(second),
                sample,
                Usage::default(),
            );
            assert_eq!(gauge.usage(0).unwrap().cores, cores);
        }
        let usage = gauge.usage(0).unwrap();
        assert_eq!(
            (usage.memory_bytes, usage.sent_bytes_per_s),
            (Some(20), Some(100))
        );
        let shares = usage.containers.iter().map(|it| (&*it.name, it.cores));
        assert!(shares.eq([("main", Some(0.25)), ("side", None)]));
    }

    #[test]
    fn stale_readings_expire() {
        let mut gauge = Gauge::default();
        let start = Instant::now();
        let connections = Usage {
            connections: Some(2),
            ..Usage::default()
        };
        for window in 1..=2_u32 {
            let counters = Counters {
                cpu_ns: Some(u64::from(window) * 2_500_000_000),
                ..Counters::default()
            };
            let at = start + window * Duration::from_secs(5);
            gauge.read(window.into(), at, counters, &connections);
        }
        let usage = gauge.usage(3).unwrap();
        assert_eq!((usage.cores, usage.connections), (Some(0.5), Some(2)));
        assert_eq!(gauge.usage(2 + STALE_AFTER_WINDOWS), None);
        assert_eq!(gauge.history().usage_over(2, 3).cores, Some(0.5));
    }
}
