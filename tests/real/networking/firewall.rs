//! Tasks regain their connectivity after the host's firewall is reloaded.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use testhosts::Host;

use super::Check;
use super::cluster::Cluster;
use super::container::{Container, Netns as _};
use super::echo::{PORT, Server};
use super::ports::publish;

// Each check has a host of its own, whose engine's rules are still intact.
pub(super) const CHECKS: &[Check] = &[
    ("traffic returns after iptables -F", |cluster| {
        recovers(cluster, cluster.manager(), |host| {
            host.sh("iptables -F && iptables -t nat -F")?.ok().map(drop)
        })
    }),
    ("traffic returns after nft flush ruleset", |cluster| {
        recovers(cluster, cluster.worker(), |host| {
            host.sh("nft flush ruleset")?.ok().map(drop)
        })
    }),
];

pub(super) const FAULT_CHECKS: &[Check] = &[
    (
        "traffic returns after a flush without a daemon",
        |cluster| {
            recovers(cluster, cluster.worker(), |host| {
                host.kill_daemon()?;
                host.sh("nft flush ruleset")?.ok()?;
                host.start_daemon(&[])
            })
        },
    ),
    ("a failed repair of a flush is reported", |cluster| {
        recovers(cluster, cluster.manager(), |host| {
            let program = host.folder().join("bin/iptables-restore");
            fs::write(
                &program,
                "#!/bin/sh\ncat >/dev/null\necho table is locked >&2\nexit 4\n",
            )?;
            fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
            // Only the engine has rules in this table.
            host.sh("iptables -t nat -F")?.ok()?;
            let reported = cluster.wait_for_problem(&[host.name(), "table is locked"]);
            fs::remove_file(program)?;
            reported
        })
    }),
];

fn recovers(cluster: &Cluster, host: &Host, flush: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let client = cluster.hosts.client();
    let network = format!("reload-{}", host.name());
    cluster.overlay(&network, "")?;
    let options = format!("--network {network} {}", publish("ingress", 8070, PORT));
    cluster.service_on(host, "on-overlay", &options)?;
    cluster.service_on(host, "on-bridge", "")?;
    let on_overlay = Container::task(host, "on-overlay")?;
    let _server = on_overlay.listen(PORT)?;
    let on_bridge = Container::task(host, "on-bridge")?;
    let _outside = Server::start(client, Ipv4Addr::UNSPECIFIED, PORT)?;
    let is_connected = || {
        for task in [&on_overlay, &on_bridge] {
            let name = &task.name;
            let source = task
                .wait_for_reachable(client.address(), PORT)
                .context(name.clone())?;
            ensure!(source == host.address(), "{name} left as {source}");
        }
        on_overlay.wait_for_reachable(on_overlay.lookup("on-overlay")?, PORT)?;
        for node in cluster.hosts.iter() {
            client.wait_for_reachable(node.address(), 8070)?;
        }
        Ok(())
    };
    is_connected().context("before the flush")?;
    flush(host)?;
    // The sockets belong to the original containers, so an engine restart cannot pass this.
    is_connected().context("after the flush")?;
    cluster.wait_until_healthy()
}
