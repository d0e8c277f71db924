//! The metrics that the Kubernetes API serves under the names and labels of a kubelet.

use crate::table::{Kind, Metric, Of, metrics};

metrics! {
    Node {
        BUILD Gauge "kubernetes_build_info" [git_version]
            "Always 1. The label has the version of the Kubernetes API."
        MACHINE_CORES Gauge "machine_cpu_cores" []
            "Number of the node's CPU cores."
        MACHINE_MEMORY Gauge "machine_memory_bytes" []
            "The node's memory in bytes."
        CPU Counter "container_cpu_usage_seconds_total" [container id image name namespace pod cpu]
            "Total CPU time in seconds, summed over all cores."
        WORKING_SET Gauge "container_memory_working_set_bytes" [container id image name namespace pod]
            "Memory usage in bytes, without the inactive page cache."
        MEMORY Gauge "container_memory_usage_bytes" [container id image name namespace pod]
            "Memory usage in bytes, with all page cache."
        RSS Gauge "container_memory_rss" [container id image name namespace pod]
            "Anonymous memory in bytes."
        CACHE Gauge "container_memory_cache" [container id image name namespace pod]
            "Page cache in bytes."
        MEMORY_LIMIT Gauge "container_spec_memory_limit_bytes" [container id image name namespace pod]
            "The memory limit in bytes, or 0 if there is none."
        CPU_QUOTA Gauge "container_spec_cpu_quota" [container id image name namespace pod]
            "The CPU limit, in microseconds for each period. Absent if there is none."
        CPU_PERIOD Gauge "container_spec_cpu_period" [container id image name namespace pod]
            "The period of the CPU limit in microseconds."
        RECEIVED Counter "container_network_receive_bytes_total" [container id image name namespace pod interface]
            "Total bytes received on all interfaces."
        SENT Counter "container_network_transmit_bytes_total" [container id image name namespace pod interface]
            "Total bytes sent on all interfaces."
    }
}
