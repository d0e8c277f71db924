//! A strict service writes to a disk that the hosts share. Two of its tasks must never write at
//! once.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, eventually};

use super::losses::nodes_ready;
use crate::real::{WAIT_LIMIT, cluster};

#[test]
fn extended_partitioned_host_is_fenced_before_its_replacement_starts() {
    let hosts = cluster(3).unwrap();
    check_single_writer(&hosts).unwrap();
}

fn check_single_writer(hosts: &Hosts) -> Result<()> {
    let disk = tempfile::tempdir()?;
    let mount = format!("type=bind,source={},target=/disk", disk.path().display());
    let words = [
        "service",
        "create",
        "--detach",
        "--name",
        "db",
        "--strict-single",
        "--env",
        "HOST={{.Node.Hostname}}",
        "--mount",
        &mount,
        IMAGE_TOOLS,
        "sh",
        "-c",
        "while :; do echo $HOST >>/disk/written; sleep 0.02; done",
    ];
    hosts[0].swarmr(&words)?.ok()?;
    let first = writer_after(hosts, disk.path(), &[])?;
    // The partitioned host's daemon stops the container.
    first.link_down()?;
    let second = writer_after(hosts, disk.path(), &[first])?;
    first.link_up()?;
    nodes_ready(second, 3)?;
    // This time, only the data plane process is left to stop it.
    second.link_down()?;
    second.kill_daemon()?;
    let third = writer_after(hosts, disk.path(), &[first, second])?;
    let writers = writers(disk.path())?;
    let expected = [first, second, third].map(Host::name);
    ensure!(
        writers == expected,
        "wrote in turn: {writers:?}, not {expected:?}"
    );
    Ok(())
}

/// Waits until a host other than the last of `former` writes.
fn writer_after<'a>(hosts: &'a Hosts, disk: &Path, previous: &[&Host]) -> Result<&'a Host> {
    eventually("another host writes", WAIT_LIMIT, || {
        let writers = writers(disk)?;
        ensure!(writers.len() > previous.len(), "{writers:?} wrote");
        let newest = writers.last().context("no host wrote")?;
        let host = hosts.iter().find(|host| host.name() == newest);
        host.context("the writer is not a test host")
    })
}

/// Returns the writers in order. A host whose writes overlapped another's appears more than once.
fn writers(disk: &Path) -> Result<Vec<String>> {
    let written = fs::read_to_string(disk.join("written"))?;
    let mut writers: Vec<String> = written.lines().map(ToOwned::to_owned).collect();
    writers.dedup();
    Ok(writers)
}
