//! Samples the resource usage of this node and its tasks from kernel counters every 5 s.
//! One async task samples all containers in small batches spread over the window, so that even a
//! thousand containers cause no load spike. `scrape` fetches custom metrics, `callers` counts
//! connections, and `swarmr_runtime::counters` reads the kernel's files. `gauge`, `history`,
//! `scraped` and `traffic`, which handles the proxy's counters, do no I/O. `strain` passes the samples
//! to the rules for alerts in `limits` and `requests`.

mod callers;
mod gauge;
mod history;
mod limits;
mod requests;
mod scrape;
mod scraped;
mod strain;
mod traffic;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarmr_io::clock::Clock;
use swarmr_net::tick;
use swarmr_protocol::load::{
    DiskLoad, HistoryQuery, LoadHistory, NodeLoad, RouteLoad, Subject, TaskLoad, Usage, WINDOW_S,
};
use swarmr_runtime::Runtime;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_spec::TaskId;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use self::gauge::{Gauge, Sample};
use self::history::{History, steps};
use self::limits::NodeCpu;
use self::scraped::ScrapedMetrics;
use self::strain::StrainGauge;
use self::traffic::TrafficGauge;
use crate::network::proxy::ProxyDriver;
use crate::network_driver::NetworkDriver;
use crate::node::disk::Disk;
use crate::task::status_table::TaskStatusTable;

const WINDOW: Duration = Duration::from_secs(WINDOW_S);
/// Number of containers sampled per batch.
const SAMPLE_BATCH_SIZE: usize = 50;
/// Number of windows for which a task's history is kept after its last sample, so that a rollout
/// leaves no gap in the service's history.
const RETENTION_WINDOWS: u64 = 5 * 60 / WINDOW_S;
/// Interval between disk usage samples. Disks fill slowly.
const DISK_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// Collects the resource usage of this node.
#[derive(Debug)]
pub(crate) struct Meter {
    clock: Arc<dyn Clock>,
    runtime: Arc<dyn Runtime>,
    driver: Arc<dyn NetworkDriver>,
    proxy: Option<Arc<dyn ProxyDriver>>,
    statuses: Arc<TaskStatusTable>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    state_dir: PathBuf,
    /// The start of the first window. It is randomized, so that nodes on one host do not sample at
    /// the same time.
    start: Instant,
    readings: Mutex<Readings>,
}

/// The collected measurements.
#[derive(Debug, Default)]
struct Readings {
    tasks: BTreeMap<TaskId, Gauge>,
    /// The custom metrics of each task from the last scrape.
    told: BTreeMap<TaskId, ScrapedMetrics>,
    /// The number of connections to each task at the last count.
    callers: BTreeMap<TaskId, u64>,
    machine: Gauge,
    traffic: TrafficGauge,
    strain: StrainGauge,
    cores: Option<u64>,
    memory_bytes: Option<u64>,
    engine_disk: Option<DiskLoad>,
    state_disk: Option<DiskLoad>,
}

impl Meter {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        runtime: Arc<dyn Runtime>,
        driver: Arc<dyn NetworkDriver>,
        proxy: Option<Arc<dyn ProxyDriver>>,
        statuses: Arc<TaskStatusTable>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
        state_dir: PathBuf,
    ) -> Self {
        Self {
            clock,
            runtime,
            driver,
            proxy,
            statuses,
            assignment,
            state_dir,
            start: tick::after(
                tick::PERIOD + (WINDOW - tick::PERIOD).mul_f64(rand::random::<f64>()),
            ),
            readings: Mutex::default(),
        }
    }

    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let sampling = async {
            tokio::join!(
                self.sample_tasks(),
                self.scrape_tasks(),
                self.count_callers(),
                self.sample_proxy(),
                self.sample_host(),
                self.sample_disks()
            )
        };
        tokio::select! {
            () = stop.cancelled() => {}
            _ = sampling => {}
        }
    }

    /// Returns the current usage of the node and its tasks.
    pub(crate) fn load(&self) -> NodeLoad {
        let assignment = self.assignment.borrow().clone();
        let kubernetes_port = assignment.and_then(|assignment| assignment.manager_ports.kubernetes);
        let now = self.window();
        let readings = self.readings();
        let tasks = readings.tasks.iter().filter_map(|(task, gauge)| {
            Some(TaskLoad {
                task: *task,
                usage: gauge.usage(now)?.clone(),
            })
        });
        let mut usage = readings.machine.usage(now).cloned().unwrap_or_default();
        let routes = readings.traffic.current(now).map(|(traffic, routes)| {
            usage.add(traffic);
            routes
        });
        let counters = kubernetes_port.map(|_| {
            let gauges = readings
                .tasks
                .iter()
                .map(|(task, gauge)| (Some(*task), gauge));
            let gauges = gauges.chain([(None, &readings.machine)]);
            let current = gauges.filter(|(_, gauge)| gauge.usage(now).is_some());
            Vec::from_iter(current.flat_map(|(task, gauge)| gauge.counters(task)))
        });
        NodeLoad {
            at: readings.machine.sampled_at,
            usage,
            cores_total: readings.cores,
            memory_total_bytes: readings.memory_bytes,
            engine_disk: readings.engine_disk,
            state_disk: readings.state_disk,
            tasks: tasks.collect(),
            routes: routes.unwrap_or_default(),
            proxy: None,
            counters,
        }
    }

    /// Returns the requests that the proxy has served for each route.
    pub(crate) fn routes(&self) -> Vec<RouteLoad> {
        let readings = self.readings();
        let current = readings.traffic.current(self.window());
        current.map(|(_, routes)| routes).unwrap_or_default()
    }

    /// Returns past usage, going back at most one day.
    pub(crate) fn history(&self, query: HistoryQuery) -> LoadHistory {
        let ago = (self.clock.now() - query.since).to_std();
        let step = Duration::from_secs(query.step_s.into()).max(WINDOW);
        let since_start = self.start.elapsed();
        let steps = steps(ago.as_secs(), step.as_secs(), since_start.as_secs());
        let told = |history: &History| LoadHistory {
            since: query.since,
            step_s: query.step_s,
            steps: steps
                .iter()
                .map(|(begin, end)| history.usage_over(*begin, *end))
                .collect(),
            routes: Vec::new(),
        };
        let readings = self.readings();
        let traffic = match query.of {
            Subject::Node => Some(readings.traffic.history()),
            Subject::Service(service) => readings.traffic.history_of(service),
            Subject::Task(_) | Subject::Requests(_) => None,
        };
        let mut history = match query.of {
            Subject::Requests(service) => LoadHistory {
                since: query.since,
                step_s: query.step_s,
                steps: Vec::new(),
                routes: readings.strain.requests.history(service, query),
            },
            Subject::Node => told(readings.machine.history()),
            Subject::Task(task) => {
                let gauge = readings.tasks.get(&task);
                gauge.map_or_else(|| told(&History::default()), |it| told(it.history()))
            }
            Subject::Service(service) => {
                let mut sum = told(&History::default());
                let tasks = readings.tasks.iter();
                for (_, gauge) in tasks.filter(|(task, _)| task.family() == service.family()) {
                    sum.add(&told(gauge.history()));
                }
                sum
            }
        };
        if let Some(traffic) = traffic {
            for (usage, (begin, end)) in history.steps.iter_mut().zip(&steps) {
                usage.add(&traffic.traffic_over(*begin, *end));
            }
        }
        history
    }

    async fn sample_proxy(&self) {
        let Some(proxy) = &self.proxy else { return };
        let mut windows = self.ticker(WINDOW);
        loop {
            windows.tick().await;
            if let Some(sample) = proxy.stats().await {
                let now = Instant::now();
                let window = self.window();
                self.record_requests(&sample);
                self.readings().traffic.read(window, now, sample);
            }
            let window = self.window();
            self.readings().strain.requests.advance(window);
        }
    }

    async fn sample_tasks(&self) {
        let mut windows = self.ticker(WINDOW);
        loop {
            let begin = windows.tick().await;
            let window = self.window();
            let running = self.statuses.running();
            let parts = running.chunks(SAMPLE_BATCH_SIZE);
            let delay = WINDOW / u32::try_from(parts.len()).unwrap_or(u32::MAX).max(1);
            for (index, part) in (0..).zip(parts) {
                sleep_until(begin + delay * index).await;
                self.sample_batch(window, part).await;
            }
            let is_kept = |gauge: &Gauge| window <= gauge.window() + RETENTION_WINDOWS;
            self.readings().tasks.retain(|_, gauge| is_kept(gauge));
        }
    }

    async fn sample_batch(&self, window: u64, running: &[(TaskId, ContainerStatus)]) {
        let joined = running.iter().map(|(task, _)| self.statuses.joined(*task));
        let joined: Vec<_> = joined.collect();
        let members = joined.iter().flatten().flatten().map(|(_, it)| it);
        let containers = running.iter().map(|(_, it)| it).chain(members);
        let containers: Vec<ContainerStatus> = containers.cloned().collect();
        let mut counted = self.runtime.counters(&containers).await.into_iter();
        let owners: Vec<_> = counted.by_ref().take(running.len()).collect();
        let samples = owners.into_iter().zip(joined).map(|(counters, joined)| {
            let members = joined.map(|joined| {
                let both = joined.into_iter().zip(counted.by_ref());
                let seen = both.filter_map(|((name, it), counters)| Some((name, it.id, counters?)));
                seen.collect()
            });
            let counters = counters?;
            Some(Sample { counters, members })
        });
        let tasks = running.iter().map(|(task, _)| *task);
        self.take(window, Instant::now(), tasks.zip(samples));
    }

    /// Records the counters of tasks. A task without counters keeps its last sample until that is
    /// stale.
    fn take(
        &self,
        window: u64,
        at: Instant,
        counted: impl Iterator<Item = (TaskId, Option<Sample>)>,
    ) {
        let assignment = self.assignment.borrow().clone();
        let mut readings = self.readings();
        let Readings {
            tasks,
            told,
            callers,
            strain,
            ..
        } = &mut *readings;
        strain.follow(assignment.as_ref());
        for (task, sample) in counted {
            let Some(sample) = sample else { continue };
            let metrics = told.get(&task).map(|told| told.metrics.clone());
            let extra = Usage {
                callers: callers.get(&task).copied(),
                custom: metrics.unwrap_or_default(),
                ..Usage::default()
            };
            let gauge = tasks.entry(task).or_default();
            gauge.read_task(window, at, sample, extra);
            gauge.sampled_at = self.clock.now();
            strain.limits.observe_task(task, gauge);
        }
    }

    async fn sample_host(&self) {
        let mut windows = self.ticker(WINDOW);
        let mut known_interfaces = Vec::new();
        loop {
            windows.tick().await;
            let interfaces = std::mem::take(&mut known_interfaces);
            let seen = spawn_blocking(move || {
                let kernel = Kernel::default();
                let interfaces = if interfaces.is_empty() {
                    kernel.ways_out()
                } else {
                    interfaces
                };
                (kernel.machine(&interfaces), interfaces)
            });
            let Ok((machine, interfaces)) = seen.await else {
                continue;
            };
            // If an interface has disappeared, the next round discovers the interfaces again.
            if machine.counters.received_bytes.is_some() {
                known_interfaces = interfaces;
            }
            let now = Instant::now();
            let window = self.window();
            let mut readings = self.readings();
            let mut tasks = Usage::default();
            for usage in readings.tasks.values().filter_map(|it| it.usage(window)) {
                tasks.add(usage);
            }
            let connections = Usage {
                connections_per_s: tasks.connections_per_s,
                connections: tasks.connections,
                ..Usage::default()
            };
            readings
                .machine
                .read(window, now, machine.counters, &connections);
            let busy_cores = readings.machine.usage(window).and_then(|it| it.cores);
            readings.strain.limits.observe_node(NodeCpu {
                cores: machine.cores.unwrap_or(1),
                busy_cores: busy_cores.unwrap_or(0.0),
                task_cores: tasks.cores.unwrap_or(0.0),
                runnable: machine.runnable.unwrap_or(0),
            });
            readings.cores = machine.cores;
            readings.memory_bytes = machine.memory_bytes;
            readings.machine.sampled_at = self.clock.now();
        }
    }

    async fn sample_disks(&self) {
        let mut engine = None;
        loop {
            if engine.is_none() {
                engine = self.runtime.folder().await;
            }
            let layers = self.runtime.layers_directory().await;
            let dirs = [engine.clone(), layers, Some(self.state_dir.clone())];
            let seen = spawn_blocking(move || dirs.map(|it| it.as_deref().and_then(disk)));
            if let Ok([engine, layers, state]) = seen.await {
                let mut readings = self.readings();
                let of_engine = engine.into_iter().chain(layers);
                readings.engine_disk =
                    of_engine.min_by_key(|disk| disk.total_bytes - disk.used_bytes);
                readings.state_disk = state;
            }
            sleep(DISK_SAMPLE_INTERVAL).await;
        }
    }

    fn ticker(&self, period: Duration) -> Interval {
        let mut ticks = interval_at(self.start, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }

    /// Returns the number of the current window.
    fn window(&self) -> u64 {
        self.start.elapsed().as_secs() / WINDOW_S
    }

    fn readings(&self) -> MutexGuard<'_, Readings> {
        // Every update leaves the readings consistent, so poisoning can be ignored.
        self.readings.lock()
    }
}

/// Returns the usage of the file system that contains `dir`, as `df` reports it.
fn disk(dir: &Path) -> Option<DiskLoad> {
    let bytes = Disk::of(dir)?.bytes;
    Some(DiskLoad {
        used_bytes: bytes.total - bytes.free,
        total_bytes: bytes.total,
    })
}

#[cfg(test)]
mod tests {
    use swarmr_io::clock::SystemClock;
    use swarmr_runtime::counters::Counters;
    use swarmr_runtime::fake::FakeRuntime;
    use swarmr_spec::{Nanos, NodeId, ServiceId};

    use super::*;
    use crate::network_driver::FakeNetworkDriver;

    const WEB: ServiceId = ServiceId::from_bits(7);
    const DB: ServiceId = ServiceId::from_bits(8);

    #[test]
    fn usage_is_reported_per_task_and_stored_per_service() {
        let clock = Arc::new(SystemClock);
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        let runtime = Arc::new(FakeRuntime::default());
        let driver = Arc::new(FakeNetworkDriver::default());
        let (_assign, assignment) = watch::channel(None);
        let dir = PathBuf::from("/");
        let meter = Meter::new(
            clock.clone(),
            runtime,
            driver,
            None,
            statuses,
            assignment,
            dir,
        );
        let tasks = [(WEB, 1, 5), (WEB, 2, 6), (DB, 1, 100)];
        let counted = tasks.map(|(service, bits, memory_bytes)| {
            let counters = Counters {
                memory_bytes: Some(memory_bytes),
                ..Counters::default()
            };
            (
                TaskId::of(service, bits),
                Some(Sample {
                    counters,
                    members: None,
                }),
            )
        });
        let unseen = (TaskId::of(DB, 2), None);
        let counted = counted.into_iter().chain([unseen]);
        meter.take(0, Instant::now(), counted);
        let load = meter.load();
        let memory: u64 = load
            .tasks
            .iter()
            .filter_map(|it| it.usage.memory_bytes)
            .sum();
        assert_eq!((load.tasks.len(), memory), (3, 111));
        let of = |of| {
            let since = clock.now() + Nanos::from_secs(-10);
            let history = meter.history(HistoryQuery {
                of,
                since,
                step_s: 3600,
            });
            history.steps.last().and_then(|it| it.memory_bytes)
        };
        assert_eq!(of(Subject::Service(WEB)), Some(11));
        assert_eq!(of(Subject::Task(TaskId::of(DB, 1))), Some(100));
        assert_eq!(of(Subject::Task(TaskId::of(DB, 2))), None);
        assert_eq!(of(Subject::Node), None);

        let start = Instant::now();
        for (at, requests) in [(start, 0), (start + WINDOW, 50)] {
            let sample = traffic::tests::sample(&[("proxy", requests)]);
            meter.readings().traffic.read(0, at, sample);
        }
        let load = meter.load();
        assert_eq!(load.usage.requests_per_s, Some(10.0));
        assert_eq!(load.routes[0].service, WEB);
        let rates = [Subject::Node, Subject::Service(WEB), Subject::Service(DB)].map(|of| {
            let since = clock.now() + Nanos::from_secs(-10);
            let history = meter.history(HistoryQuery {
                of,
                since,
                step_s: 3600,
            });
            history.steps.last().and_then(|it| it.requests_per_s)
        });
        assert_eq!(rates, [Some(10.0), Some(10.0), None]);
    }

    #[test]
    fn disk_usage_is_within_its_capacity() {
        let disk = disk(Path::new("/")).unwrap();
        assert!(disk.used_bytes <= disk.total_bytes && disk.total_bytes > 0);
        assert_eq!(super::disk(Path::new("/no/such/folder")), None);
    }
}
