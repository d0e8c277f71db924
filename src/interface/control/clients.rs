//! What every new certificate of a remote client needs.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use swarmr_api_types::{host_of, join_host_port};
use swarmr_spec::Timestamp;
use swarmr_state::{Cluster, State};

/// Returns `HOST:PORT` for each name of the remote API and for each manager.
pub fn all_addresses(state: &State, cluster: &Cluster) -> Vec<String> {
    let Some(remote) = cluster.spec.remote_api() else {
        return Vec::new();
    };
    let names = remote.names.iter().filter(|name| !name.contains('*'));
    let managers = state.managers().map(|node| host_of(&node.addr));
    let hosts = names.map(String::as_str).chain(managers);
    hosts
        .map(|host| join_host_port(host, remote.port))
        .collect()
}

pub fn system_time(at: Timestamp) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(at.0.unsigned_abs())
}
