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

metrics! {
    Cluster {
        NODES Gauge "swarmr_nodes" [role state availability]
            "Nodes."
        SERVICES Gauge "swarmr_services" [mode]
            "Services."
        SERVICE_TASKS_WANTED Gauge "swarmr_service_tasks_wanted" [service]
            "Tasks that a service is to have."
        SERVICE_TASKS_RUNNING Gauge "swarmr_service_tasks_running" [service]
            "Tasks of a service that run."
        TASKS Gauge "swarmr_tasks" [state]
            "Tasks, those too that have ended and are remembered."
        TASKS_WAITING Gauge "swarmr_tasks_waiting" [reason]
            "Tasks that are not further, by what they wait for."
        ROLLOUTS Gauge "swarmr_rollouts" [state]
            "Services by the state of their last update or rollback."
        ALERT Gauge "swarmr_alert" [id severity about]
            "1 for each alert that stands. swarmr status says what to do."
        BACKUP Gauge "swarmr_last_backup_timestamp_seconds" []
            "When the cluster was last backed up, in seconds since 1970. Missing where it never was."
    }
    Manager {
        RAFT_LEADER Gauge "swarmr_raft_leader" []
            "1 on the manager that leads, 0 on the others."
        RAFT_TERM Gauge "swarmr_raft_term" []
            "The term that this manager is in. It grows with each election."
        RAFT_VOTERS Gauge "swarmr_raft_voters" [state]
            "Managers that vote, as this one sees them: answering or silent."
        RAFT_INDEX Gauge "swarmr_raft_index" [of]
            "Index of the last log entry that was written, committed, applied, or is in a snapshot."
        RAFT_PROPOSAL Histogram "swarmr_raft_proposal_seconds" []
            "From a proposal to its reply, on the manager that leads: writes to a majority's disks and more."
        RAFT_PROPOSALS_FAILED Counter "swarmr_raft_proposals_failed_total" []
            "Proposals that were not taken, or whose outcome was not heard of."
        RAFT_FLUSH Histogram "swarmr_raft_log_flush_seconds" []
            "What the disk takes to make log entries durable."
        RAFT_LOG_WRITTEN Counter "swarmr_raft_log_written_bytes_total" []
            "What was written to the log."
        SCHEDULER_STAGE Histogram "swarmr_scheduler_stage_seconds" [stage]
            "Looks that came to changes, on the manager that leads: plan decides, propose agrees, assign tells nodes."
        SCHEDULER_CHANGES Counter "swarmr_scheduler_changes_total" [result]
            "What was decided, by whether it still fitted when it was applied: taken or skipped."
    }
    Node {
        BUILD Gauge "swarmr_build_info" [version level]
            "1, with the version of this program and the newest level that it understands."
        API_REQUESTS Counter "swarmr_api_requests_total" [method path status]
            "Requests to this node's API. Those that are not swarmr's own are of the path other."
        API_REQUEST Histogram "swarmr_api_request_seconds" [method path]
            "From a request to the beginning of its answer."
        DNS_QUESTIONS Counter "swarmr_dns_questions_total" [answer]
            "Questions of containers for names: found, empty, not_found, refused or forwarded."
        NETWORK_BACKENDS Gauge "swarmr_network_backends" []
            "Places that this node balances connections over."
        NETWORK_CHANGES Counter "swarmr_network_changes_total" []
            "Changes of this node's tables."
        NETWORK_MENDED Counter "swarmr_network_mended_total" [part]
            "What was not as it was left, and was mended without being asked."
        TUNNEL_PEERS Gauge "swarmr_tunnel_peers" []
            "Nodes that encrypted networks are shared with."
        TUNNEL_BYTES Counter "swarmr_tunnel_bytes_total" [direction]
            "What has passed through encrypted networks between nodes."
        GOSSIP_MEMBERS Gauge "swarmr_gossip_members" [state]
            "Nodes, as this one sees them: present, suspected or gone."
        GOSSIP_FALSE_ALARMS Counter "swarmr_gossip_false_alarms_total" []
            "How many times a node was suspected that answered after all."
        NODE_CORES Gauge "swarmr_node_cores" []
            "Processor cores of the machine."
        NODE_CORES_USED Gauge "swarmr_node_cores_used" []
            "Processor cores in use: 0.5 is half of one."
        NODE_MEMORY Gauge "swarmr_node_memory_bytes" []
            "Memory of the machine."
        NODE_MEMORY_USED Gauge "swarmr_node_memory_used_bytes" []
            "Memory in use, without what the kernel only keeps of files."
        NODE_DISK Gauge "swarmr_node_disk_bytes" [disk]
            "Size of the disks that hold the engine's images and containers, and swarmr's state."
        NODE_DISK_USED Gauge "swarmr_node_disk_used_bytes" [disk]
            "What of them is in use."
        NODE_TRAFFIC Gauge "swarmr_node_traffic_bytes_per_second" [direction]
            "What the machine receives and sends, over the last seconds."
        TASK_COUNT Gauge "swarmr_node_tasks" [service]
            "Tasks of a service that run on this node."
        TASK_CORES_USED Gauge "swarmr_task_cores_used" [service task]
            "Processor cores that tasks on this node use: of a service together, of each with ?tasks=1."
        TASK_MEMORY_USED Gauge "swarmr_task_memory_used_bytes" [service task]
            "Memory that they use."
        TASK_TRAFFIC Gauge "swarmr_task_traffic_bytes_per_second" [service task direction]
            "What they receive and send, over the last seconds."
        TASK_CONNECTIONS Gauge "swarmr_task_connections" [service task]
            "TCP connections that they have."
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_say_what_prometheus_expects_them_to() {
        let names: BTreeSet<_> = METRICS.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), METRICS.len(), "a name is there twice");
        for metric in METRICS {
            let Metric { name, kind, .. } = metric;
            assert!(name.starts_with("swarmr_"), "{name}");
            assert_eq!(name.ends_with("_total"), *kind == Kind::Counter, "{name}");
            assert_eq!(
                name.ends_with("_seconds") && !name.contains("timestamp"),
                *kind == Kind::Histogram,
                "{name}"
            );
            assert!(
                metric.help.ends_with('.') && !metric.help.contains('\n'),
                "{name}"
            );
        }
    }
}
