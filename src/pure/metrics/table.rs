//! All metrics. Names are stable, because users' dashboards and alerts depend on them.

/// The definition of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    /// Label names, all of low cardinality. A per-task label is empty unless it is requested.
    pub labels: &'static [&'static str],
    pub help: &'static str,
    pub of: Of,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only increases, and starts at 0 with the process.
    Counter,
    Gauge,
    Histogram,
}

/// The scope of a metric, and the nodes that export it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Of {
    /// All managers report the same cluster-wide value: aggregate with `max`, not `sum`.
    Cluster,
    /// Each manager reports its own value.
    Manager,
    /// Each node reports its own value.
    Node,
}

macro_rules! metrics {
    ($($of:ident { $($id:ident $kind:ident $name:literal [$($label:ident)*] $help:literal)+ })+) => {
        $($(pub const $id: Metric = Metric {
            name: $name,
            kind: Kind::$kind,
            labels: &[$(stringify!($label)),*],
            help: $help,
            of: Of::$of,
        };)+)+

        /// Every metric.
        pub const METRICS: &[Metric] = &[$($($id,)+)+];
    };
}
pub(crate) use metrics;

metrics! {
    Cluster {
        NODES Gauge "swarmr_nodes" [role state availability]
            "Number of nodes."
        NODE_CONDITION Gauge "swarmr_node_condition" [node condition]
            "1 for each condition that a node reports: engine-down, disk-pressure or memory-pressure."
        SERVICES Gauge "swarmr_services" [mode]
            "Number of services."
        SERVICE_TASKS_WANTED Gauge "swarmr_service_tasks_wanted" [service]
            "Desired number of tasks of a service, without replicas that have completed and are not restarted."
        SERVICE_TASKS_RUNNING Gauge "swarmr_service_tasks_running" [service]
            "Number of running tasks of a service."
        SERVICE_TASKS_NOT_READY Gauge "swarmr_service_tasks_not_ready" [service]
            "Number of a service's running tasks that are not ready, and so do not count as running. Only for services with probes or several containers."
        CONTAINER_RESTARTS Gauge "swarmr_container_restarts" [service container]
            "Restarts in place of a container, summed over the current tasks of its service. Drops when a task is replaced."
        SELECTOR_MEMBERS Gauge "swarmr_selector_service_members" [name state]
            "Number of members of a selector service, by state: ready or not-ready."
        NAMESPACE_USED Gauge "swarmr_namespace_used" [namespace resource]
            "A namespace's use of a resource that a quota can limit: CPUs in cores, memory in bytes, or a count. Absent until a namespace is created."
        NAMESPACE_QUOTA Gauge "swarmr_namespace_quota" [namespace resource]
            "A namespace's quota for a resource, in the same unit. Absent if it is unlimited."
        NAMESPACE_SHARE Gauge "swarmr_namespace_dominant_share" [namespace]
            "The largest fraction of one of the cluster's resources that a namespace reserves, from 0 to 1."
        NAMESPACE_WEIGHT Gauge "swarmr_namespace_weight" [namespace]
            "A namespace's weight in fair sharing."
        NAMESPACE_TASKS_WAITING Gauge "swarmr_namespace_tasks_waiting" [namespace]
            "Number of a namespace's tasks that wait for a node or for the quota."
        TASKS Gauge "swarmr_tasks" [state]
            "Number of tasks, including terminated tasks in the task history."
        TASKS_WAITING Gauge "swarmr_tasks_waiting" [reason]
            "Number of waiting tasks, by reason."
        ROLLOUTS Gauge "swarmr_rollouts" [state]
            "Number of services, by the state of their last update or rollback."
        ALERT Gauge "swarmr_alert" [id severity about]
            "1 for each firing alert. Run swarmr status for details."
        BACKUP Gauge "swarmr_last_backup_timestamp_seconds" []
            "Unix time of the last cluster backup. Absent if there has been none."
        CLUSTER_BACKUP Gauge "swarmr_destination_last_backup_timestamp_seconds" [destination]
            "Unix time of the last backup of the cluster's state to a destination. 0 until there is one."
        VOLUME_BACKUP Gauge "swarmr_volume_last_backup_timestamp_seconds" [volume destination]
            "Unix time of the snapshot in the last backup of a volume that has a backup policy. 0 until there is one."
        VOLUME_VERIFICATION Gauge "swarmr_volume_last_verification_timestamp_seconds" [volume destination]
            "Unix time of the last successful verification of a volume's backups. 0 until there is one."
        VOLUME_REPLICA Gauge "swarmr_volume_replica_timestamp_seconds" [volume node]
            "Unix time of the snapshot in a volume's replica. A failover loses the later writes. 0 until the first copy is complete."
        VOLUME_REPLICA_SENT Gauge "swarmr_volume_replica_sent_bytes" [volume node]
            "Bytes sent for the last update of a replica, together with those of the volumes that are mounted with it."
        VOLUME_REPLICA_PAUSE Gauge "swarmr_volume_replica_pause_seconds" [volume node]
            "How long the containers were paused for the snapshot in a replica."
        VOLUMES_UNPROTECTED Gauge "swarmr_volumes_unprotected" []
            "Number of bound volumes that have neither a backup nor a replica."
        ROUTE_CERTIFICATE_EXPIRY Gauge "swarmr_route_certificate_expiry_timestamp_seconds" [host source]
            "Unix time at which the certificate of a route's host expires. The source is acme, cluster or secret. Absent until it is issued."
    }
    Manager {
        RAFT_LEADER Gauge "swarmr_raft_leader" []
            "1 if this manager is the Raft leader, 0 otherwise."
        RAFT_TERM Gauge "swarmr_raft_term" []
            "Current Raft term of this manager. Increases with each election."
        RAFT_ELECTION_TIMEOUT Gauge "swarmr_raft_election_timeout_seconds" []
            "How long this manager waits for the leader before it starts an election. Follows the measured round trips and disk flush times."
        RAFT_VOTERS Gauge "swarmr_raft_voters" [state]
            "Number of Raft voters as seen by this manager, by state: answering (reachable) or silent (unreachable)."
        RAFT_INDEX Gauge "swarmr_raft_index" [of]
            "Index of the last Raft log entry that was written, committed, applied or included in a snapshot."
        RAFT_PROPOSAL Histogram "swarmr_raft_proposal_seconds" []
            "Latency of Raft proposals on the leader, including the disk writes of a majority of managers."
        RAFT_PROPOSALS_FAILED Counter "swarmr_raft_proposals_failed_total" []
            "Total Raft proposals that failed or whose outcome is unknown."
        RAFT_FLUSH Histogram "swarmr_raft_log_flush_seconds" []
            "Latency of flushing Raft log entries to disk."
        RAFT_LOG_WRITTEN Counter "swarmr_raft_log_written_bytes_total" []
            "Total bytes written to the Raft log."
        SCHEDULER_STAGE Histogram "swarmr_scheduler_stage_seconds" [stage]
            "Duration of the leader's reconciliation passes that made changes, by stage: plan, propose or assign."
        SCHEDULER_CHANGES Counter "swarmr_scheduler_changes_total" [result]
            "Total scheduler changes, by result: taken (applied) or skipped (out of date when committed)."
    }
    Node {
        BUILD Gauge "swarmr_build_info" [version level]
            "Always 1. The labels are the swarmr version and the highest cluster version (level) that it supports."
        API_REQUESTS Counter "swarmr_api_requests_total" [method path status]
            "Total requests to this node's API. The path label is other for requests that swarmr does not handle itself."
        API_REQUEST Histogram "swarmr_api_request_seconds" [method path]
            "Latency of API requests, until the start of the response."
        DNS_QUESTIONS Counter "swarmr_dns_questions_total" [answer]
            "Total DNS queries from containers, by result: found, empty, not_found, refused or forwarded."
        NETWORK_BACKENDS Gauge "swarmr_network_backends" []
            "Number of load balancer backends on this node."
        NETWORK_CHANGES Counter "swarmr_network_changes_total" []
            "Total updates of this node's network tables."
        NETWORK_MENDED Counter "swarmr_network_mended_total" [part]
            "Total automatic repairs of drift in this node's network configuration."
        NETWORK_POLICY_DROPS Counter "swarmr_network_policy_drops_total" [direction]
            "Total packets that network policies dropped on this node, by direction: ingress or egress."
        TUNNEL_PEERS Gauge "swarmr_tunnel_peers" []
            "Number of nodes that share an encrypted network with this node."
        TUNNEL_BYTES Counter "swarmr_tunnel_bytes_total" [direction]
            "Total bytes exchanged with other nodes over encrypted networks."
        GOSSIP_MEMBERS Gauge "swarmr_gossip_members" [state]
            "Number of gossip members as seen by this node, by state: present, suspected or gone."
        GOSSIP_FALSE_ALARMS Counter "swarmr_gossip_false_alarms_total" []
            "Total times that a node was suspected of failure but then responded."
        NODE_CORES Gauge "swarmr_node_cores" []
            "Number of CPU cores of the node."
        NODE_CORES_USED Gauge "swarmr_node_cores_used" []
            "CPU usage of the node in cores: 0.5 is half a core."
        NODE_MEMORY Gauge "swarmr_node_memory_bytes" []
            "Total memory of the node in bytes."
        NODE_MEMORY_USED Gauge "swarmr_node_memory_used_bytes" []
            "Memory usage of the node in bytes, excluding the page cache."
        NODE_DISK Gauge "swarmr_node_disk_bytes" [disk]
            "Size in bytes of the disks that hold the engine's images and containers, and swarmr's state."
        NODE_DISK_USED Gauge "swarmr_node_disk_used_bytes" [disk]
            "Bytes used on the disks that hold the engine's images and containers, and swarmr's state."
        NODE_TRAFFIC Gauge "swarmr_node_traffic_bytes_per_second" [direction]
            "Network throughput of the node, averaged over the last few seconds."
        TASK_COUNT Gauge "swarmr_node_tasks" [service]
            "Number of running tasks of a service on this node."
        TASK_CORES_USED Gauge "swarmr_task_cores_used" [service task]
            "CPU usage in cores of the tasks on this node: per service, or per task with ?tasks=1."
        TASK_MEMORY_USED Gauge "swarmr_task_memory_used_bytes" [service task]
            "Memory usage in bytes of the tasks on this node."
        TASK_TRAFFIC Gauge "swarmr_task_traffic_bytes_per_second" [service task direction]
            "Network throughput of the tasks on this node, averaged over the last few seconds."
        TASK_CONNECTIONS Gauge "swarmr_task_connections" [service task]
            "Number of open TCP connections of the tasks on this node."
        CONTAINER_CORES_USED Gauge "swarmr_container_cores_used" [service task container]
            "CPU usage in cores of each container of the tasks with several containers on this node."
        CONTAINER_MEMORY_USED Gauge "swarmr_container_memory_used_bytes" [service task container]
            "Memory usage in bytes of each container of the tasks with several containers on this node."
        ROUTE_REQUESTS Counter "swarmr_route_requests_total" [host path service]
            "Total requests that this node's proxy handled for a route."
        ROUTE_ERRORS Counter "swarmr_route_errors_total" [host path service]
            "Total requests for a route that ended with a 5xx status, from the service or from the proxy."
        ROUTE_REQUEST Histogram "swarmr_route_request_seconds" [host path service]
            "Latency of a route's requests in this node's proxy, until the headers of the response."
        ROUTE_ACTIVE Gauge "swarmr_route_requests_active" [host path service]
            "Number of a route's requests that are in progress in this node's proxy."
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_follow_prometheus_conventions() {
        let names: BTreeSet<_> = METRICS.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), METRICS.len(), "a name is duplicated");
        for metric in METRICS {
            let Metric { name, kind, .. } = metric;
            assert!(name.starts_with("swarmr_"), "{name}");
            assert_eq!(name.ends_with("_total"), *kind == Kind::Counter, "{name}");
            // Durations are in seconds, the base unit, whether they are histograms or gauges.
            assert!(!name.contains("milliseconds"), "{name}");
            assert_eq!(
                name.ends_with("_seconds") && !name.contains("timestamp"),
                *kind == Kind::Histogram
                    || [RAFT_ELECTION_TIMEOUT, VOLUME_REPLICA_PAUSE].contains(metric),
                "{name}"
            );
            assert!(
                metric.help.ends_with('.') && !metric.help.contains('\n'),
                "{name}"
            );
        }
    }
}
