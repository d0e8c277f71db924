//! Collects this node's metrics from its components.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_agent::Agent;
use swarmr_control::node_metrics::{GossipMetrics, NodeMetrics, TaskMetrics};
use swarmr_net::membership::{Absence, View};
use swarmr_protocol::load::NodeLoad;
use tokio::time::timeout;

use crate::Daemon;

/// Deadline for reading the data path's metrics. The data path may be busy, and a metrics collector
/// waits only a few seconds for all nodes.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(2);

impl Daemon {
    pub(crate) async fn gather_metrics(&self) -> NodeMetrics {
        let node = self.node.borrow().clone();
        let Some(node) = node else {
            return NodeMetrics::default();
        };
        let network = timeout(NETWORK_TIMEOUT, node.agent.network_figures()).await;
        let load = node.agent.load();
        NodeMetrics {
            manager: node.manager().map(|manager| manager.store().figures()),
            network: network.ok().flatten(),
            gossip: Some(gossip(&node.view())),
            tasks: tasks(&node.agent, &load),
            load: Some(load),
        }
    }
}

fn gossip(view: &View) -> GossipMetrics {
    let absent = view.absent.values();
    let suspected = absent.filter(|it| **it == Absence::Suspected).count();
    GossipMetrics {
        present: view.members.saturating_sub(view.absent.len()) as u64,
        suspected: suspected as u64,
        gone: (view.absent.len() - suspected) as u64,
        false_alarms: view.false_alarms,
    }
}

/// Returns the tasks' resource usage, labelled with service and task names.
fn tasks(agent: &Agent, load: &NodeLoad) -> Vec<TaskMetrics> {
    let Some(assignment) = agent.assignment() else {
        return Vec::new();
    };
    let specs = assignment.specs.iter();
    let names: BTreeMap<_, _> = specs.map(|it| (it.service, &*it.spec.name)).collect();
    let assigned = assignment.tasks.iter();
    let assigned: BTreeMap<_, _> = assigned.map(|task| (task.id, task)).collect();
    let usages = load.tasks.iter().filter_map(|used| {
        let task = assigned.get(&used.task)?;
        let service = names.get(&task.service)?;
        Some(TaskMetrics {
            service: (*service).to_owned(),
            task: format!("{service}.{}", task.slot),
            usage: used.usage.clone(),
        })
    });
    usages.collect()
}
