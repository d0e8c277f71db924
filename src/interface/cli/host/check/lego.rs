//! The check for the lego program, which certificates by DNS-01 need.

use swarmr_client::api;

use super::evaluate::Finding;
use super::gather::output;
use crate::connect::context::Context;

/// Returns whether the node is a manager of a cluster that has a DNS provider.
pub(super) async fn is_needed(context: &Context) -> bool {
    let swarm = context.call(api::swarm::inspect()).await;
    swarm.is_ok_and(|swarm| swarm.spec.routing().acme_dns.is_some())
}

pub(super) fn check(is_needed: bool) -> Finding {
    evaluate(output("lego", &["--version"]).is_some(), is_needed)
}

fn evaluate(is_installed: bool, is_needed: bool) -> Finding {
    if is_installed {
        Finding::good("lego", "installed")
    } else if is_needed {
        let expected = "lego on every manager, for the cluster's --acme-dns";
        Finding::warning("lego", "not installed", expected, "apt-get install lego")
    } else {
        Finding::good("lego", "not installed; only --acme-dns needs it")
    }
}

#[cfg(test)]
mod tests {
    use super::super::evaluate::Level;
    use super::*;

    #[test]
    fn missing_lego_is_a_warning_only_with_a_dns_provider() {
        assert_eq!(evaluate(false, true).level, Level::Warning);
        assert_eq!(evaluate(false, false).level, Level::Good);
        assert_eq!(evaluate(true, true).level, Level::Good);
    }
}
