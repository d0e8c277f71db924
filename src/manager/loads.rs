//! Fetches the nodes' resource usage on demand. Responses are cached for a few seconds, so that
//! many readers cause only one request per node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use swarmr_plan::{Measured, ScalingMetrics};
use swarmr_protocol::load::{Loads, NodeLoad, Usage};
use swarmr_spec::{NodeId, ServiceId};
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
    answers: Mutex<BTreeMap<NodeId, Arc<CachedUsage>>>,
}

type UsageResult = Result<Arc<NodeLoad>, String>;
type CachedUsage = tokio::sync::Mutex<Option<(Instant, UsageResult)>>;

impl LoadReader {
    pub fn new(source: Arc<dyn LoadSource>, states: watch::Receiver<Arc<State>>) -> Self {
        Self {
            source,
            states,
            answers: Mutex::default(),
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
        let answers: Vec<(NodeId, UsageResult)> =
            result.buffer_unordered(MAX_CONCURRENT).collect().await;
        let mut loads = Loads::default();
        for (node, answer) in answers {
            match answer {
                Ok(load) => drop(loads.nodes.insert(node, load)),
                Err(why) => drop(loads.missing.insert(node, why)),
            }
        }
        self.last_answers()
            .retain(|node, _| state.node(*node).is_some());
        loads
    }

    /// Returns the metrics of these services' tasks for the planner. Tasks on unresponsive nodes
    /// are omitted.
    pub async fn of_tasks(&self, state: &State, services: &[ServiceId]) -> Measured {
        let tasks = services.iter().flat_map(|id| state.tasks_of(*id));
        let serving = tasks.filter(|task| state.is_serving(task));
        let nodes: BTreeSet<NodeId> = serving.filter_map(|task| task.node).collect();
        let nodes: Vec<NodeId> = nodes.into_iter().collect();
        let loads = self.of(&nodes).await;
        let tasks = loads.tasks();
        tasks.map(|it| (it.task, figures(&it.usage))).collect()
    }

    async fn load_of(&self, state: &State, id: NodeId) -> UsageResult {
        let node = state.node(id).ok_or("the cluster has no such node")?;
        if !node.responds() {
            return Err("the node is down".to_owned());
        }
        let last = self.last_answers().entry(id).or_default().clone();
        let mut last = last.lock().await;
        if let Some((at, answer)) = &*last
            && at.elapsed() < CACHE_TTL
        {
            return answer.clone();
        }
        let result = timeout(DEADLINE, self.source.load(id, &node.addr)).await;
        let answer = result.unwrap_or_else(|_| Err(format!("no response within {DEADLINE:?}")));
        let answer = answer.map(|mut load| {
            // Ignore tasks that belong to other nodes or have exited.
            let is_its = |task: &Arc<Task>| task.node == Some(id) && !task.has_ended();
            load.tasks
                .retain(|load| state.task(load.task).is_some_and(is_its));
            Arc::new(load)
        });
        *last = Some((Instant::now(), answer.clone()));
        answer
    }

    fn last_answers(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, Arc<CachedUsage>>> {
        // Poisoning is harmless, because no update leaves the map inconsistent.
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn figures(usage: &Usage) -> ScalingMetrics {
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

    use swarmr_protocol::load::TaskLoad;
    use swarmr_spec::{Role, TaskId, Timestamp};
    use swarmr_state::command::NodeObservation;
    use swarmr_state::objects::node::NodeState;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    const HERE: NodeId = NodeId::from_bits(1);
    const SILENT: NodeId = NodeId::from_bits(2);
    const DOWN: NodeId = NodeId::from_bits(3);
    const STRANGE: NodeId = NodeId::from_bits(4);

    /// A source that counts requests.
    #[derive(Debug, Default)]
    struct Nodes(AtomicUsize);

    #[async_trait]
    impl LoadSource for Nodes {
        async fn load(&self, node: NodeId, _addr: &str) -> Result<NodeLoad, String> {
            self.0.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            // Usage for a task that the node does not run.
            let unexpected = TaskLoad {
                task: TaskId::from_bits(9),
                usage: Usage::default(),
            };
            match node {
                SILENT => Err("it is cut off".to_owned()),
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
        let nodes = Arc::new(Nodes::default());
        let (_states, state) = watch::channel(Arc::new(state()));
        let reader = LoadReader::new(nodes.clone(), state);
        let wanted = [HERE, SILENT, DOWN, STRANGE];
        let looks = (0..20).map(|_| reader.of(&wanted));
        for loads in futures::future::join_all(looks).await {
            assert_eq!(loads.nodes.keys().collect::<Vec<_>>(), [&HERE]);
            assert_eq!(loads.tasks().count(), 0);
            let missing = loads.missing.iter();
            let missing: Vec<_> = missing.map(|(node, why)| (*node, why.as_str())).collect();
            let wanted = [
                (SILENT, "it is cut off"),
                (DOWN, "the node is down"),
                (STRANGE, "the cluster has no such node"),
            ];
            assert_eq!(missing, wanted);
        }
        // One request per reachable node, unless this host stalled and the cache expired.
        let result = nodes.0.load(Ordering::Relaxed);
        assert!((2..10).contains(&result), "{result}");
    }
}
