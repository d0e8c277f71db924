//! The check for the keepalived program, which floating IP addresses need.

use swarmr_client::api;
use swarmr_keepalived::Keepalived;

use super::evaluate::Finding;
use crate::connect::context::Context;

const CHECK: &str = "keepalived";

/// Returns whether the node's cluster has floating IP addresses.
pub(super) async fn is_needed(context: &Context) -> bool {
    match context.call(api::swarm::inspect()).await {
        Ok(swarm) => !swarm.spec.entry_point().floating_ips.is_empty(),
        // A worker does not serve the cluster's settings.
        Err(_) => Keepalived::beside(context.client.socket()).is_needed(),
    }
}

pub(super) fn check(is_needed: bool) -> Finding {
    if Keepalived::is_installed() {
        Finding::good(CHECK, "installed")
    } else if is_needed {
        let expected = "keepalived on every node that may hold the cluster's --floating-ip";
        Finding::warning(
            CHECK,
            "not installed",
            expected,
            "apt-get install keepalived",
        )
    } else {
        Finding::good(CHECK, "not installed; only --floating-ip needs it")
    }
}
