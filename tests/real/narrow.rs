//! An MTU black hole: a link with a lower MTU than the hosts assume, which drops larger packets
//! silently.

use anyhow::{Context as _, Result, ensure};
use testhosts::{Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, form, running};

/// The link's MTU, in bytes.
const MTU: u16 = 1400;
const SENT: &str = "1000000";

#[test]
fn large_transfers_survive_an_mtu_black_hole() {
    let setup = Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::with_engines(&setup).unwrap();
    check_large_transfers(&hosts).unwrap();
}

fn check_large_transfers(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.limit_link_mtu(MTU))?;
    hosts.each(|host| host.start_daemon(&[]))?;
    form(hosts)?;
    for (network, encrypted) in [("sealed", "encrypted=true"), ("plain", "encrypted=false")] {
        let create = ["network", "create", "-d", "overlay", "--opt", encrypted];
        hosts[0]
            .docker_on_swarmr(&[&create[..], &[network]].concat())?
            .ok()?;
        let words = [
            "service",
            "create",
            "--detach",
            "--name",
            network,
            "--mode",
            "global",
            "--network",
            network,
            "--no-resolve-image",
            IMAGE_TOOLS,
            "sh",
            "-c",
            "nc -ll -p 9000 -e head -c 1000000 /dev/zero",
        ];
        hosts[0].docker_on_swarmr(&words)?.ok()?;
        running(hosts, network, 2)?;
        for host in hosts.iter() {
            let own = host.service_containers(network)?;
            let own = own.first().context("no container")?;
            // Each task downloads from itself, which works at any MTU, and from the other task.
            let script = format!(
                "for task in $(getent ahostsv4 tasks.{network} | cut -d' ' -f1 | sort -u); do \
                 busybox timeout 5 nc $task 9000 </dev/null | wc -c; done"
            );
            eventually("all of it arrives", WAIT_LIMIT, || {
                let got = host.docker(&["exec", own, "sh", "-c", &script])?.ok()?;
                let got: Vec<&str> = got.split_whitespace().collect();
                ensure!(
                    got == [SENT, SENT],
                    "on {} {got:?} of {network}",
                    host.name()
                );
                Ok(())
            })?;
        }
    }
    Ok(())
}
