//! The steps. Each returns what it observed, or why it failed.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Machine, Step};

use crate::stage::Stage;

const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../machines/shop.yml");

pub(crate) const STEPS: [Step<Stage>; 5] = [
    Step {
        title: "A stack on three machines",
        needed: true,
        play: stack,
    },
    Step {
        title: "The next build, one machine after the other",
        needed: false,
        play: upgrade,
    },
    Step {
        title: "Each machine restarts",
        needed: false,
        play: restarts,
    },
    Step {
        title: "The leader loses its power",
        needed: false,
        play: power_cut,
    },
    Step {
        title: "A disk is lost and its machine replaced",
        needed: false,
        play: lost_disk,
    },
];

fn stack(stage: &mut Stage) -> Result<String> {
    stage.rest()?;
    let first = &stage.machines[0];
    first.put(Path::new(STACK))?;
    stage.swarmr(first, "stack deploy --compose-file shop.yml shop")?;
    stage.complete()?;
    stage.watch()?;
    stage.spread()?;
    stage.verify()
}

/// See "Slow hosts" in docs/install.md: an emulated host takes more than 5 s to restart its daemon.
fn upgrade(stage: &mut Stage) -> Result<String> {
    let before = stage.container_names()?;
    stage.swarmr(stage.leader()?, "update --dispatcher-heartbeat 1m")?;
    let rolled = roll(stage);
    stage.swarmr(stage.leader()?, "update --dispatcher-heartbeat 5s")?;
    rolled?;
    let after = stage.container_names()?;
    ensure!(before == after, "{before:?} were replaced by {after:?}");
    Ok(format!("the same containers, {}", stage.verify()?))
}

fn roll(stage: &Stage) -> Result<()> {
    for machine in stage.machines.iter() {
        stage.install(machine)?;
        stage.rest()?;
        let runs = "test /proc/$(systemctl show --property MainPID --value swarmr)/exe -ef /usr/bin/swarmr";
        machine.run(runs)?.ok().context("the new build runs")?;
        stage.all_answered()?;
    }
    Ok(())
}

/// With a plain `reboot` and no drain before it, as in "Reboot a host" in docs/operations.md.
fn restarts(stage: &mut Stage) -> Result<String> {
    for machine in stage.machines.iter() {
        stage.spread()?;
        // A machine that is off cannot respond.
        stage.aim_past(Some(machine))?;
        machine.reboot()?;
        stage.rest()?;
        stage.serves(machine)?;
        stage.aim_past(None)?;
    }
    stage.verify()
}

fn power_cut(stage: &mut Stage) -> Result<String> {
    let lost = stage.leader()?;
    let went = lose(stage, lost)?;
    lost.power_on()?;
    come_back(stage, lost, &went)
}

fn lost_disk(stage: &mut Stage) -> Result<String> {
    let by = stage.leader()?;
    let lost = stage.other(by)?;
    let went = lose(stage, lost)?;
    lost.wipe()?;
    stage.swarmr(by, &format!("node rm --force {}", lost.name()))?;
    stage.install(lost)?;
    let token = by.run("swarmr join-token --quiet manager")?.ok()?;
    let join = format!("swarmr join --token {token} {}", by.address());
    lost.run(&join)?.ok().context("the new machine joins")?;
    come_back(stage, lost, &went)
}

/// Cuts a machine's power and waits until its tasks run on other machines. Only the requests that
/// it was serving at that moment may fail.
fn lose(stage: &Stage, lost: &Machine) -> Result<String> {
    stage.spread()?;
    stage.aim_past(Some(lost))?;
    println!("  {} loses its power", lost.name());
    let begin = Instant::now();
    lost.power_off()?;
    let moment = stage.requests()?;
    stage.complete()?;
    let seconds = begin.elapsed().as_secs();
    stage.all_answered().context("after the power was cut")?;
    Ok(format!(
        "{} replaced after {seconds} s, {} requests were lost",
        lost.name(),
        moment.failed
    ))
}

/// Waits until a returning machine has a task and serves requests again.
fn come_back(stage: &Stage, lost: &Machine, went: &str) -> Result<String> {
    stage.rest()?;
    stage.spread()?;
    stage.serves(lost)?;
    stage.aim_past(None)?;
    Ok(format!("{went}; back, {}", stage.verify()?))
}
