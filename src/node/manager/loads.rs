//! Fetches the nodes' resource usage on demand. Responses are cached for a few seconds, so that
//! many readers cause only one request per node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use parking_lot::Mutex;
use swarmr_plan::{Measured, RequestCounts, RoutedTraffic, ScalingMetrics, add_routed_traffic};
use swarmr_protocol::load::{Loads, NodeLoad, Usage};
use swarmr_spec::{NodeId, ServiceId, TaskId};
use swarmr_state::{State, Task};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a response is cached. Nodes sample every 5 s.
const CACHE_TTL: Duration = Duration::from_secs(3);
/// Deadline for a node's response. Nodes that miss it are reported as missing.
const DEADLINE: Duration = Duration::from_secs(2);
/// Number of nodes that are queried concurrently.
const MAX_CONCURRENT: usize = 64;

/// The transport for resource usage requests.
#[async_trait]
pub trait LoadSource: Send + Sync + fmt::Debug {
    /// Fetches the resource usage of the node at `addr`.
    async fn load(&self, node: NodeId, addr: &str) -> Result<NodeLoad, String>;
}

/// A caching reader of the nodes' resource usage.
#[derive(Debug)]
pub struct LoadReader {
    source: Arc<dyn LoadSource>,
    states: watch::Receiver<Arc<State>>,
    /// Each node's last response. A caller holds the node's lock while querying it, so that
    /// concurrent callers share the response.
    responses: Mutex<BTreeMap<NodeId, Arc<CachedUsage>>>,
}

type UsageResult = Result<Arc<NodeLoad>, String>;
type CachedUsage = tokio::sync::Mutex<Option<(Instant, UsageResult)>>;

impl LoadReader {
    pub fn new(source: Arc<dyn LoadSource>, states: watch::Receiver<Arc<State>>) -> Self {
        Self {
            source,
            states,
            responses: Mutex::default(),
        }
    }

    /// Returns the resource usage of `nodes` and their tasks. Nodes that do not respond within 2 s
    /// are listed as missing.
    pub async fn of(&self, nodes: &[NodeId]) -> Loads {
        let state = self.states.borrow().clone();
        let result = futures::stream::iter(nodes.iter().copied()).map(|node| {
            let state = &state;
            async move { (node, self.load_of(state, node).await) }
        });
        let responses: Vec<(NodeId, UsageResult)> =
            result.buffer_unordered(MAX_CONCURRENT).collect().await;
        let mut loads = Loads::default();
        for (node, usage_result) in responses {
            match usage_result {
                Ok(load) => drop(loads.nodes.insert(node, load)),
                Err(why) => drop(loads.missing.insert(node, why)),
            }
        }
        self.lock_responses()
            .retain(|node, _| state.node(*node).is_some());
        loads
    }

    /// Returns the metrics of these services' tasks for the planner. Tasks on unresponsive nodes
    /// are omitted.
    pub async fn of_tasks(&self, state: &State, services: &[ServiceId]) -> Measured {
        let tasks = services.iter().flat_map(|id| state.tasks_of(*id));
        let serving = tasks.filter(|task| state.is_serving(task));
        let mut nodes: BTreeSet<NodeId> = serving.filter_map(|task| task.node).collect();
        let routed = state.routed_services().map(|service| service.id);
        let routed: Vec<ServiceId> = routed.filter(|id| services.contains(id)).collect();
        if !routed.is_empty() {
            nodes.extend(proxy_nodes(state));
        }
        let loads = self.of(&Vec::from_iter(nodes)).await;
        let tasks = loads.tasks();
        let mut measured: Measured = tasks
            .map(|it| (it.task, scaling_metrics(&it.usage)))
            .collect();
        let is_partial = proxy_nodes(state).any(|node| loads.missing.contains_key(&node));
        for service in routed {
            // While no proxy reports the service, its connections are the best measure.
            if let Some(traffic) = loads.traffic_of(service) {
                let traffic = RoutedTraffic {
                    requests_per_s: traffic.requests_per_s,
                    active: traffic.active,
                    is_partial,
                };
                add_routed_traffic(state, service, traffic, &mut measured);
            }
        }
        measured
    }

    /// Returns each task's routed requests, summed over the nodes that respond.
    pub(crate) async fn request_counts(&self, state: &State) -> BTreeMap<TaskId, RequestCounts> {
        let nodes: Vec<NodeId> = proxy_nodes(state).collect();
        let loads = self.of(&nodes).await;
        let mut counts: BTreeMap<TaskId, RequestCounts> = BTreeMap::new();
        for task in loads.routes().flat_map(|route| &route.tasks) {
            let sum = counts.entry(task.task).or_default();
            sum.add(task.requests, task.errors);
        }
        counts
    }

    async fn load_of(&self, state: &State, id: NodeId) -> UsageResult {
        let node = state.node(id).ok_or("the cluster has no such node")?;
        if !node.responds() {
            return Err("the node is down".to_owned());
        }
        let last = self.lock_responses().entry(id).or_default().clone();
        let mut last = last.lock().await;
        if let Some((at, usage_result)) = &*last
            && at.elapsed() < CACHE_TTL
        {
            return usage_result.clone();
        }
        let result = timeout(DEADLINE, self.source.load(id, &node.addr)).await;
        let usage_result =
            result.unwrap_or_else(|_| Err(format!("no response within {DEADLINE:?}")));
        let usage_result = usage_result.map(|mut load| {
            // Ignore tasks that belong to other nodes or have exited.
            let is_on_node = |task: &Arc<Task>| task.node == Some(id) && !task.has_ended();
            load.tasks
                .retain(|load| state.task(load.task).is_some_and(is_on_node));
            Arc::new(load)
        });
        *last = Some((Instant::now(), usage_result.clone()));
        usage_result
    }

    fn lock_responses(&self) -> parking_lot::MutexGuard<'_, BTreeMap<NodeId, Arc<CachedUsage>>> {
        // Poisoning is harmless, because no update leaves the map inconsistent.
        self.responses.lock()
    }
}

/// Returns the nodes to ask about routed requests. Any node's proxy can serve any route.
fn proxy_nodes(state: &State) -> impl Iterator<Item = NodeId> {
    let responsive = state.nodes().filter(|node| node.responds());
    responsive.map(|node| node.id)
}

fn scaling_metrics(usage: &Usage) -> ScalingMetrics {
    ScalingMetrics {
        cores: usage.cores,
        memory_bytes: usage.memory_bytes,
        connections_per_s: usage.connections_per_s,
        callers: usage.callers,
        custom: usage.custom.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use swarmr_plan::WorkQueue;
    use swarmr_protocol::load::{RouteLoad, TaskLoad, TaskRequests, Traffic, TrafficTotals};
    use swarmr_spec::{Role, ServiceSpec, Timestamp};
    use swarmr_state::command::{NodeObservation, TaskReport};
    use swarmr_state::objects::node::NodeState;
    use swarmr_state::objects::task::TaskState;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    const HERE: NodeId = NodeId::from_bits(1);
    const UNRESPONSIVE: NodeId = NodeId::from_bits(2);
    const DOWN: NodeId = NodeId::from_bits(3);
    const UNKNOWN_NODE: NodeId = NodeId::from_bits(4);

    /// A source that counts requests.
    #[derive(Debug, Default)]
    struct CountingSource(AtomicUsize);

    #[async_trait]
    impl LoadSource for CountingSource {
        async fn load(&self, node: NodeId, _addr: &str) -> Result<NodeLoad, String> {
            self.0.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            // Usage for a task that the node does not run.
            let unexpected = TaskLoad {
                task: TaskId::from_bits(9),
                usage: Usage::default(),
            };
            match node {
                UNRESPONSIVE => Err("it is cut off".to_owned()),
                _ => Ok(NodeLoad {
                    tasks: vec![unexpected],
                    ..NodeLoad::default()
                }),
            }
        }
    }

    fn state() -> State {
        let mut state = State::default();
        let first = begun_by(add_node(1, Role::Manager));
        let down = NodeObservation {
            node: DOWN,
            state: Some((NodeState::Down, String::new())),
            description: None,
            addr: None,
        };
        for op in [
            Op::InitCluster(Box::new(first)),
            Op::AddNode(Box::new(add_node(2, Role::Worker))),
            Op::AddNode(Box::new(add_node(3, Role::Worker))),
            Op::ObserveNodes(vec![down]),
        ] {
            let index = state.index() + 1;
            state.apply(index, Command::new(Timestamp(1), op));
        }
        state
    }

    #[tokio::test]
    async fn concurrent_readers_share_one_query_and_unresponsive_nodes_are_named() {
        let nodes = Arc::new(CountingSource::default());
        let (_states, state) = watch::channel(Arc::new(state()));
        let reader = LoadReader::new(nodes.clone(), state);
        let expected = [HERE, UNRESPONSIVE, DOWN, UNKNOWN_NODE];
        let reads = (0..20).map(|_| reader.of(&expected));
        for loads in futures::future::join_all(reads).await {
            assert_eq!(loads.nodes.keys().collect::<Vec<_>>(), [&HERE]);
            assert_eq!(loads.tasks().count(), 0);
            let missing = loads.missing.iter();
            let missing: Vec<_> = missing.map(|(node, why)| (*node, why.as_str())).collect();
            let expected = [
                (UNRESPONSIVE, "it is cut off"),
                (DOWN, "the node is down"),
                (UNKNOWN_NODE, "the cluster has no such node"),
            ];
            assert_eq!(missing, expected);
        }
        // One request per reachable node, unless this host stalled and the cache expired.
        let result = nodes.0.load(Ordering::Relaxed);
        assert!((2..10).contains(&result), "{result}");
    }

    /// A source whose nodes all report the same route.
    #[derive(Debug)]
    struct RouteSource(RouteLoad);

    #[async_trait]
    impl LoadSource for RouteSource {
        async fn load(&self, _node: NodeId, _addr: &str) -> Result<NodeLoad, String> {
            Ok(NodeLoad {
                routes: vec![self.0.clone()],
                ..NodeLoad::default()
            })
        }
    }

    /// Adds a routed service with one running task, and returns the task.
    fn run_routed(state: &mut State, id: ServiceId) -> TaskId {
        let apply = |state: &mut State, op| {
            state.apply(state.index() + 1, Command::new(Timestamp(1), op));
        };
        let ready = NodeObservation {
            node: HERE,
            state: Some((NodeState::Ready, String::new())),
            description: None,
            addr: None,
        };
        apply(state, Op::ObserveNodes(vec![ready]));
        let mut spec = Box::new(ServiceSpec::default());
        spec.name = "web".to_owned();
        spec.swarmr.get_or_insert_default().routes = vec!["a.test=80".parse().unwrap()];
        let login = None;
        apply(state, Op::CreateService { id, spec, login });
        let plan = WorkQueue::new_leader().pass(state, state.clock());
        apply(state, Op::Plan(plan.changes));
        let task = state.tasks_of(id).next().unwrap().clone();
        let report = TaskReport {
            node: task.node.unwrap(),
            task: task.id,
            state: TaskState::Running,
            at: Timestamp(1),
            message: String::new(),
            err: String::new(),
            container: None,
        };
        apply(state, Op::Report(vec![report]));
        task.id
    }

    #[tokio::test]
    async fn routed_requests_are_summed_over_nodes_with_and_without_tasks() {
        let mut state = state();
        let service = ServiceId::from_bits(7);
        let task = run_routed(&mut state, service);
        let route = RouteLoad {
            host: "a.test".to_owned(),
            path: "/".to_owned(),
            service,
            traffic: Traffic {
                requests_per_s: 30.0,
                ..Traffic::default()
            },
            totals: TrafficTotals::default(),
            tasks: vec![TaskRequests {
                task,
                requests: 50,
                errors: 2,
            }],
        };
        let state = Arc::new(state);
        let (_states, states) = watch::channel(state.clone());
        let reader = LoadReader::new(Arc::new(RouteSource(route)), states);
        let measured = reader.of_tasks(&state, &[service]).await;
        assert_eq!(measured[&task].connections_per_s, Some(60.0));
        let counts = reader.request_counts(&state).await[&task];
        assert_eq!((counts.requests, counts.errors), (100, 4));
    }
}
