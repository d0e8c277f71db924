//! A selector service switches between two services without a failed request.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Hosts, WEB_PORT, eventually};

use crate::real::{WAIT_LIMIT, check_no_failed_requests, cluster, high_rate_probe, published};

#[test]
fn extended_changing_a_selector_loses_no_request() {
    let hosts = cluster(3).unwrap();
    hosts.explain(switch(&hosts)).unwrap();
}

fn switch(hosts: &Hosts) -> Result<()> {
    let swarmr = |line: &str| hosts[0].sh(&format!("timeout 90 swarmr {line}"))?.ok();
    swarmr("network create -d overlay app")?;
    for (colour, version) in [("blue", 1), ("green", 2)] {
        swarmr(&format!(
            "service create --name {colour} --network app --replicas 2 --label colour={colour} \
             --readiness-probe tcp=80,period=1s --update-monitor 500ms web:{version}"
        ))?;
    }
    swarmr(&format!(
        "selector create web --selector colour=blue --network app --port 81:80,published={WEB_PORT}"
    ))?;
    for target in published(hosts, |_| true) {
        eventually("the port answers", WAIT_LIMIT, || {
            hosts.client().get(target, "/", Duration::from_secs(2))
        })?;
    }
    // A second client uses the name and the VIP, and prints only what goes wrong.
    swarmr(
        "service create --name client --network app --update-monitor 500ms --stop-grace-period 1s tools:latest \
         sh -c 'while :; do wget -qO/dev/null web:81 || echo failed; sleep 0.02; done'",
    )?;

    let probe = high_rate_probe(hosts, |_| true)?;
    let mut sent = 0;
    let mut only = |version: &str| {
        let mut failures = Ok(());
        eventually(
            &format!("only version {version} answers"),
            WAIT_LIMIT,
            || {
                std::thread::sleep(Duration::from_millis(300));
                match check_no_failed_requests(&probe) {
                    Ok(window) => {
                        sent += window.sent;
                        ensure!(window.versions.iter().eq([version]), "{window}");
                    }
                    Err(error) => failures = Err(error),
                }
                Ok(())
            },
        )?;
        failures
    };
    only("1")?;
    for (colour, version) in [("green", "2"), ("blue", "1"), ("green", "2")] {
        swarmr(&format!("selector update web --selector colour={colour}"))?;
        only(version)?;
    }
    swarmr("service rm blue")?;
    only("2")?;
    swarmr("service update --image web:1 green")?;
    only("1")?;
    let failed = swarmr("service logs --raw client 2>&1")?;
    ensure!(failed.is_empty(), "through the VIP: {failed}");
    println!("none of {sent} requests failed");
    Ok(())
}
