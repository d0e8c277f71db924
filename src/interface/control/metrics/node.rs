//! Metrics that every node exports. Performs no I/O.

use std::collections::BTreeMap;

use swarmr_metrics::table::{
    BUILD, CONTAINER_CORES_USED, CONTAINER_MEMORY_USED, DNS_QUESTIONS, GOSSIP_FALSE_ALARMS,
    GOSSIP_MEMBERS, NETWORK_BACKENDS, NETWORK_CHANGES, NETWORK_MENDED, NETWORK_POLICY_DROPS,
    NODE_CORES, NODE_CORES_USED, NODE_DISK, NODE_DISK_USED, NODE_MEMORY, NODE_MEMORY_USED,
    NODE_TRAFFIC, TASK_CONNECTIONS, TASK_CORES_USED, TASK_COUNT, TASK_MEMORY_USED, TASK_TRAFFIC,
    TUNNEL_BYTES, TUNNEL_PEERS,
};
use swarmr_metrics::{Metric, Page};
use swarmr_net::datapath;
use swarmr_protocol::load::{NodeLoad, Usage};
use swarmr_state::ClusterVersion;

use crate::node_metrics::{GossipMetrics, NodeMetrics, TaskMetrics};

/// Adds the node's metrics. Usage is reported per task with `by_task`, and otherwise per service.
pub fn collect(metrics: &NodeMetrics, by_task: bool, page: &mut Page) {
    let level = ClusterVersion::NEWEST.to_string();
    page.add(BUILD, &[env!("CARGO_PKG_VERSION"), &level], 1);
    if let Some(network) = &metrics.network {
        collect_network(network, page);
    }
    if let Some(gossip) = metrics.gossip {
        collect_gossip(gossip, page);
    }
    if let Some(load) = &metrics.load {
        collect_load(load, page);
    }
    collect_tasks(&metrics.tasks, by_task, page);
}

fn collect_network(network: &datapath::Stats, page: &mut Page) {
    page.add(NETWORK_BACKENDS, &[], network.backends);
    page.add(NETWORK_CHANGES, &[], network.changes);
    for (part, count) in &network.mended {
        page.add(NETWORK_MENDED, &[&part.to_string()], count);
    }
    if let Some(dns_stats) = network.answered {
        for (outcome, count) in [
            ("found", dns_stats.found),
            ("empty", dns_stats.empty),
            ("not_found", dns_stats.not_found),
            ("refused", dns_stats.refused),
            ("forwarded", dns_stats.forwarded),
        ] {
            page.add(DNS_QUESTIONS, &[outcome], count);
        }
    }
    if let Some(drops) = &network.policy_drops {
        page.add(NETWORK_POLICY_DROPS, &["ingress"], drops.ingress);
        page.add(NETWORK_POLICY_DROPS, &["egress"], drops.egress);
    }
    if let Some(tunnel) = network.tunnel {
        page.add(TUNNEL_PEERS, &[], tunnel.peers);
        page.add(TUNNEL_BYTES, &["received"], tunnel.received_bytes);
        page.add(TUNNEL_BYTES, &["sent"], tunnel.sent_bytes);
    }
}

fn collect_gossip(gossip: GossipMetrics, page: &mut Page) {
    for (state, count) in [
        ("present", gossip.present),
        ("suspected", gossip.suspected),
        ("gone", gossip.gone),
    ] {
        page.add(GOSSIP_MEMBERS, &[state], count);
    }
    page.add(GOSSIP_FALSE_ALARMS, &[], gossip.false_alarms);
}

fn collect_load(load: &NodeLoad, page: &mut Page) {
    let usage = &load.usage;
    let mut add_if_known = |metric: Metric, labels: &[&str], value: Option<u64>| {
        if let Some(value) = value {
            page.add(metric, labels, value);
        }
    };
    add_if_known(NODE_CORES, &[], load.cores_total);
    add_if_known(NODE_MEMORY, &[], load.memory_total_bytes);
    add_if_known(NODE_MEMORY_USED, &[], usage.memory_bytes);
    add_if_known(NODE_TRAFFIC, &["received"], usage.received_bytes_per_s);
    add_if_known(NODE_TRAFFIC, &["sent"], usage.sent_bytes_per_s);
    for (disk, load) in [("engine", load.engine_disk), ("state", load.state_disk)] {
        add_if_known(NODE_DISK, &[disk], load.map(|it| it.total_bytes));
        add_if_known(NODE_DISK_USED, &[disk], load.map(|it| it.used_bytes));
    }
    if let Some(cores) = usage.cores {
        page.add(NODE_CORES_USED, &[], cores);
    }
}

fn collect_tasks(tasks: &[TaskMetrics], by_task: bool, page: &mut Page) {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    let mut usages: BTreeMap<(&str, &str), Usage> = BTreeMap::new();
    let mut containers: BTreeMap<[&str; 3], Usage> = BTreeMap::new();
    for metrics in tasks {
        let service = metrics.service.as_str();
        let task = if by_task { metrics.task.as_str() } else { "" };
        *counts.entry(service).or_default() += 1;
        usages
            .entry((service, task))
            .or_default()
            .add(&metrics.usage);
        for container in &metrics.usage.containers {
            let sum = containers.entry([service, task, &container.name]);
            sum.or_default().add(&Usage {
                cores: container.cores,
                memory_bytes: container.memory_bytes,
                ..Usage::default()
            });
        }
    }
    for (labels, usage) in &containers {
        if let Some(cores) = usage.cores {
            page.add(CONTAINER_CORES_USED, labels, cores);
        }
        if let Some(bytes) = usage.memory_bytes {
            page.add(CONTAINER_MEMORY_USED, labels, bytes);
        }
    }
    for (service, count) in counts {
        page.add(TASK_COUNT, &[service], count);
    }
    for ((service, task), usage) in &usages {
        if let Some(cores) = usage.cores {
            page.add(TASK_CORES_USED, &[service, task], cores);
        }
        for (metric, value) in [
            (TASK_MEMORY_USED, usage.memory_bytes),
            (TASK_CONNECTIONS, usage.connections),
        ] {
            if let Some(value) = value {
                page.add(metric, &[service, task], value);
            }
        }
        for (direction, bytes) in [
            ("received", usage.received_bytes_per_s),
            ("sent", usage.sent_bytes_per_s),
        ] {
            if let Some(bytes) = bytes {
                page.add(TASK_TRAFFIC, &[service, task, direction], bytes);
            }
        }
    }
}
