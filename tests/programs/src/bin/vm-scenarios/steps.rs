//! The steps. Each returns what it observed, or why it failed.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Case, Machine};

use crate::snapshot;
use crate::testbed::{MACHINES, Testbed};

const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../machines/shop.yml");

pub(crate) fn steps() -> [Case<Testbed>; 7] {
    [
        Case::new("A stack on three machines", stack).required(),
        Case::new("The next build, one machine after the other", upgrade).prerequisite(),
        Case::new("The kernel encrypts the overlay", kernel_tunnel),
        Case::new("A snapshot is taken and restored", snapshot::round_trip),
        Case::new("Each machine restarts", restarts),
        Case::new("The leader loses its power", power_cut),
        Case::new("A disk is lost and its machine replaced", lost_disk),
    ]
}

fn stack(testbed: &mut Testbed) -> Result<String> {
    testbed.wait_stable()?;
    let first = &testbed.machines[0];
    first.put(Path::new(STACK))?;
    testbed.swarmr(first, "stack deploy --compose-file shop.yml shop")?;
    testbed.wait_all_replicas()?;
    testbed.watch()?;
    testbed.spread()?;
    testbed.verify()
}

/// See "Slow hosts" in docs/install.md: an emulated host takes more than 5 s to restart its daemon.
fn upgrade(testbed: &mut Testbed) -> Result<String> {
    let before = testbed.container_names()?;
    testbed.swarmr(testbed.leader()?, "update --dispatcher-heartbeat 1m")?;
    let rolled = rolling_upgrade(testbed);
    testbed.swarmr(testbed.leader()?, "update --dispatcher-heartbeat 5s")?;
    rolled?;
    let after = testbed.container_names()?;
    ensure!(before == after, "{before:?} were replaced by {after:?}");
    Ok(format!("the same containers, {}", testbed.verify()?))
}

fn rolling_upgrade(testbed: &Testbed) -> Result<()> {
    for machine in testbed.machines.iter() {
        testbed.install(machine)?;
        testbed.wait_stable()?;
        let runs = "test /proc/$(systemctl show --property MainPID --value swarmr)/exe -ef /usr/bin/swarmr";
        machine.run(runs)?.ok().context("the new build runs")?;
        testbed.ensure_no_failed_requests()?;
    }
    Ok(())
}

/// `wg show` lists only the kernel's devices: swarmr's own tunnel has no control socket.
fn kernel_tunnel(testbed: &mut Testbed) -> Result<String> {
    for machine in testbed.machines.iter() {
        let peers = machine.run("wg show swr-tunnel transfer")?.ok()?;
        let has_traffic = |peer: &&str| peer.split_whitespace().all(|column| column != "0");
        ensure!(
            peers.lines().filter(has_traffic).count() == MACHINES - 1,
            "the peers of {}, with bytes received and sent: {peers}",
            machine.name()
        );
    }
    testbed.verify()
}

/// With a plain `reboot` and no drain before it, as in "Reboot a host" in docs/operations.md.
fn restarts(testbed: &mut Testbed) -> Result<String> {
    for machine in testbed.machines.iter() {
        testbed.spread()?;
        // A machine that is off cannot respond.
        testbed.target_all_except(Some(machine))?;
        machine.reboot()?;
        testbed.wait_stable()?;
        testbed.wait_serving(machine)?;
        testbed.target_all_except(None)?;
    }
    testbed.verify()
}

fn power_cut(testbed: &mut Testbed) -> Result<String> {
    let lost = testbed.leader()?;
    let outage_summary = fail_machine(testbed, lost)?;
    lost.power_on()?;
    wait_for_recovery(testbed, lost, &outage_summary)
}

fn lost_disk(testbed: &mut Testbed) -> Result<String> {
    let by = testbed.leader()?;
    let lost = testbed.other(by)?;
    let outage_summary = fail_machine(testbed, lost)?;
    lost.wipe()?;
    testbed.swarmr(by, &format!("node rm --force {}", lost.name()))?;
    testbed.install(lost)?;
    let token = by.run("swarmr join-token --quiet manager")?.ok()?;
    let join = format!("swarmr join --token {token} {}", by.address());
    lost.run(&join)?.ok().context("the new machine joins")?;
    wait_for_recovery(testbed, lost, &outage_summary)
}

/// Cuts a machine's power and waits until its tasks run on other machines. Only the requests that
/// it was serving at that moment may fail.
fn fail_machine(testbed: &Testbed, lost: &Machine) -> Result<String> {
    testbed.spread()?;
    testbed.target_all_except(Some(lost))?;
    println!("  {} loses its power", lost.name());
    let begin = Instant::now();
    lost.power_off()?;
    let outage = testbed.requests()?;
    testbed.wait_all_replicas()?;
    let seconds = begin.elapsed().as_secs();
    testbed
        .ensure_no_failed_requests()
        .context("after the power was cut")?;
    Ok(format!(
        "{} replaced after {seconds} s, {} requests were lost",
        lost.name(),
        outage.failed
    ))
}

/// Waits until a returning machine has a task and serves requests again.
fn wait_for_recovery(testbed: &Testbed, lost: &Machine, outage_summary: &str) -> Result<String> {
    testbed.wait_stable()?;
    testbed.spread()?;
    testbed.wait_serving(lost)?;
    testbed.target_all_except(None)?;
    Ok(format!("{outage_summary}; back, {}", testbed.verify()?))
}
