//! A release's snapshot of two busy volumes, and its restore. These machines have the freezer of
//! cgroup v2, which test hosts may lack.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Machine, eventually_on_vm};

use crate::testbed::Testbed;

const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../machines/counter.yml");
const FIRST_VOLUME: &str = "/var/lib/docker/volumes/counter_first/_data";

pub(crate) fn round_trip(testbed: &mut Testbed) -> Result<String> {
    let (client, writer) = (&testbed.machines[0], &testbed.machines[1]);
    let is_v2 = writer.run("test -e /sys/fs/cgroup/cgroup.controllers")?;
    is_v2.ok().context("the machine has cgroup v2")?;
    client.put(Path::new(STACK))?;
    let deploy = |image: &str| {
        let command = format!("IMAGE={image} swarmr stack deploy -c counter.yml counter");
        client.run(&command)?.ok()
    };

    deploy("web:1")?;
    let before_snapshot = wait_for_number_above(writer, 0)?;
    deploy("web:2")?;
    let after_snapshot = wait_for_number_above(writer, before_snapshot)?;
    let pauses = "docker events --since 1 --until $(date +%s) --filter event=pause";
    let pauses = writer.run(pauses)?.ok()?;
    ensure!(pauses.is_empty(), "the engine has paused: {pauses}");

    testbed.swarmr(client, "stack rollback --data --yes counter")?;
    let found = writer.run(&format!("cat {FIRST_VOLUME}/found"))?.ok()?;
    let (first, second) = found.split_once(' ').context("two numbers")?;
    let (first, second): (u64, u64) = (first.parse()?, second.parse()?);
    ensure!(
        (second..=second + 1).contains(&first),
        "the volumes are of different instants: {found}"
    );
    ensure!(
        (before_snapshot..after_snapshot).contains(&first),
        "{first} was restored, but the snapshot was between {before_snapshot} and {after_snapshot}"
    );
    wait_for_number_above(writer, first)?;

    testbed.swarmr(client, "stack rm counter")?;
    Ok(format!(
        "both volumes are back at {first} from over {after_snapshot}, {}",
        testbed.verify()?
    ))
}

/// Waits until the writer has counted past `bound`, and returns its last number.
fn wait_for_number_above(writer: &Machine, bound: u64) -> Result<u64> {
    eventually_on_vm("the writer counts", || {
        let last = writer.run(&format!("tail -n 1 {FIRST_VOLUME}/numbers"))?;
        let number = last.ok()?.parse()?;
        ensure!(number > bound, "it is at {number}");
        Ok(number)
    })
}
