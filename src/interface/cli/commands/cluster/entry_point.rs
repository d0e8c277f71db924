//! The cluster's readiness endpoint and floating IP addresses, as options of `init` and `update`.

use std::net::IpAddr;
use std::time::Duration;

use clap::Args;
use swarmr_client::api;
use swarmr_spec::ClusterSpec;
use swarmr_spec::entry_point::EntryPoint;
use tokio::time::{Instant, sleep};

use crate::connect::context::Context;
use crate::output::failure::Failure;

/// Set on each option, because a heading for the struct would also capture the options after it.
const HEADING: &str = "Entry point";
const HOLDER_DEADLINE: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(200);

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct EntryPointFlags {
    /// TCP port on which every node answers GET /ready with 200 or 503, for the health checks of a
    /// load balancer; 0 closes the port [default: closed]
    #[arg(long, value_name = "PORT", help_heading = HEADING)]
    ready_port: Option<u16>,
    /// Unused address of the nodes' subnet, which keepalived keeps on a ready node; may be repeated,
    /// and replaces the existing list; "" removes all, with their other settings [default: none]
    #[arg(long, value_name = "ADDRESS", help_heading = HEADING)]
    floating_ip: Vec<String>,
    /// VRRP router ID of the first floating address, counting up for the others; 0 restores the
    /// default [default: derived from the cluster's ID]
    #[arg(long, value_name = "ID", help_heading = HEADING)]
    floating_ip_router_id: Option<u8>,
    /// Program on the nodes that has your provider move a floating address; it runs as root on the
    /// new holder, with the address as its argument, until it succeeds; "" removes it and its secret
    #[arg(long, value_name = "PATH", help_heading = HEADING)]
    floating_ip_command: Option<String>,
    /// Secret with that program's environment, as lines of NAME=VALUE; "" removes it
    #[arg(long, value_name = "SECRET", help_heading = HEADING)]
    floating_ip_secret: Option<String>,
}

impl EntryPointFlags {
    pub(super) fn any(&self) -> bool {
        *self != Self::default()
    }

    /// Applies the given settings to `spec`, and leaves the others unchanged.
    pub(super) fn apply(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if !self.any() {
            return Ok(());
        }
        let mut settings = spec.entry_point().clone();
        if let Some(port) = self.ready_port {
            settings.ready_port = Some(port).filter(|it| *it != 0);
        }
        if !self.floating_ip.is_empty() {
            let given = self.floating_ip.iter().filter(|it| !it.is_empty());
            settings.floating_ips = given
                .map(|it| parse_address(it))
                .collect::<Result<_, _>>()?;
            if settings.floating_ips.is_empty() {
                settings.router_id = None;
                settings.command = None;
            }
        }
        if let Some(id) = self.floating_ip_router_id {
            settings.router_id = Some(id).filter(|it| *it != 0);
        }
        if let Some(path) = &self.floating_ip_command {
            settings.command = Some(path.clone()).filter(|it| !it.is_empty());
        }
        if let Some(name) = &self.floating_ip_secret {
            settings.secret = Some(name.clone()).filter(|it| !it.is_empty());
        } else if settings.command.is_none() {
            settings.secret = None;
        }
        spec.swarmr.get_or_insert_default().entry_point =
            Some(settings).filter(|it| *it != EntryPoint::default());
        Ok(())
    }

    /// Waits until the given addresses are held, and warns about what keeps them from working.
    pub(super) async fn report_holders(&self, context: &Context) -> Result<(), Failure> {
        if self.floating_ip.iter().all(String::is_empty) {
            return Ok(());
        }
        let deadline = Instant::now() + HOLDER_DEADLINE;
        let report = loop {
            let report = context.call(api::system::status()).await?;
            let is_settled = report.floating_ips.iter().all(|it| it.holders.len() == 1);
            if is_settled || Instant::now() >= deadline {
                break report;
            }
            sleep(POLL_PERIOD).await;
        };
        let mut faults = Vec::new();
        for floating in &report.floating_ips {
            let address = floating.address;
            match floating.holders.as_slice() {
                [holder] => context.say(&format!("Node {holder} holds {address}.")),
                [] => faults.push(format!("no node holds {address}")),
                _ => faults.push(format!("several nodes hold {address}")),
            }
        }
        if faults.is_empty() {
            return Ok(());
        }
        Err(Failure::error(format!(
            "the setting is saved, but {}; \"swarmr status\" shows why",
            faults.join(", and ")
        )))
    }
}

fn parse_address(text: &str) -> Result<IpAddr, Failure> {
    text.parse().map_err(|_| {
        Failure::usage(format!(
            "invalid --floating-ip {text:?}: expected an IP address without a prefix length"
        ))
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: EntryPointFlags,
    }

    #[test]
    fn each_setting_can_be_set_and_unset() {
        let mut spec = ClusterSpec::default();
        let mut after = |line: &str| {
            let words = ["update"].into_iter().chain(line.split(' '));
            Line::parse_from(words).flags.apply(&mut spec).unwrap();
            serde_json::to_value(&spec).unwrap()["Swarmr"]["EntryPoint"].clone()
        };
        let all = "--floating-ip=192.0.2.10 --floating-ip-router-id=7 --floating-ip-command=/a \
                   --floating-ip-secret=token";
        let addresses = ["192.0.2.10"];
        assert_eq!(
            after(all),
            json!({"FloatingIPs": addresses, "RouterID": 7, "Command": "/a", "Secret": "token"})
        );
        assert_eq!(
            after("--floating-ip-command= --floating-ip-router-id=0"),
            json!({"FloatingIPs": addresses})
        );
        after(all);
        assert_eq!(
            after("--floating-ip= --ready-port=8099"),
            json!({"ReadyPort": 8099})
        );
        assert_eq!(after("--ready-port=0"), Value::Null);
    }
}
