//! The snapshot that a release takes of its stack's volumes, on two nodes.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, image, run, running, text};
use super::volumes::two_named_nodes;

const TAKES: &str = "first takes a snapshot of these volumes: shop_rows, shop_uploads";

/// The images of `db`, which writes to a volume on n1, and of `cache` and the job `migrate`, which do not.
/// `files` writes to a volume on n2.
fn deploy(local: &Local, flags: &str, [db, cache, migrate]: [&str; 3]) -> Result<Output> {
    let server = |image: &str, host: &str, volumes: &[&str]| {
        json!({"image": image, "volumes": volumes, "deploy": {
            "update_config": {"monitor": "100ms"},
            "placement": {"constraints": [format!("node.hostname=={host}")]},
        }})
    };
    let file = json!({"volumes": {"rows": {}, "uploads": {}}, "services": {
        "db": server(db, "n1", &["rows:/data"]),
        "files": server("files:1", "n2", &["uploads:/data"]),
        "cache": server(cache, "n1", &[]),
        "migrate": {"image": migrate, "deploy": {"mode": "replicated-job",
            "placement": {"constraints": ["node.hostname==n1"]}}},
    }});
    let path = local[0].state_dir().with_file_name("compose.yml");
    fs::write(&path, file.to_string())?;
    let path = path.display();
    let line = format!("stack deploy {flags} --resolve-image never -c {path} shop");
    local[0].swarmr(&Vec::from_iter(line.split_whitespace()))
}

/// Returns what a deployment that succeeds has printed.
fn printed(local: &Local, flags: &str, images: [&str; 3]) -> Result<String> {
    let output = deploy(local, flags, images)?;
    ensure!(output.succeeded(), "{output}");
    Ok(output.stdout + &output.stderr)
}

fn data(node: &LocalNode, volume: &str) -> PathBuf {
    let path = format!("fake-volumes/shop_{volume}/_data/file");
    node.state_dir().join(path)
}

fn write(local: &Local, content: &str) -> Result<()> {
    fs::write(data(&local[0], "rows"), content)?;
    Ok(fs::write(data(&local[1], "uploads"), content)?)
}

/// Returns the content and the snapshot's ID of each part that a node keeps, in order.
fn parts(node: &LocalNode) -> Result<Vec<(String, String)>> {
    let entries = fs::read_dir(node.state_dir().join("swarmr-deleted-volumes"));
    let mut parts = Vec::new();
    for entry in entries.into_iter().flatten() {
        let directory = entry?.path();
        let manifest: Value = serde_json::from_slice(&fs::read(directory.join("manifest.json"))?)?;
        let content = fs::read_to_string(directory.join("_data/file"))?;
        parts.push((content, text(&manifest, "/snapshot")));
    }
    parts.sort();
    Ok(parts)
}

fn expect_snapshots(local: &Local, expected: &[&str]) -> Result<()> {
    eventually("both nodes keep the same snapshots", WAIT_LIMIT, || {
        let kept = parts(&local[0])?;
        ensure!(kept == parts(&local[1])?, "{kept:?}");
        let contents = Vec::from_iter(kept.iter().map(|(content, _)| content.as_str()));
        ensure!(contents == expected, "{kept:?}");
        Ok(())
    })
}

fn shop() -> Result<Local> {
    let local = two_named_nodes();
    let first = printed(&local, "", ["db:1", "cache:1", "once:1"])?;
    ensure!(!first.contains("snapshot"), "{first}");
    eventually("both nodes list their volume", WAIT_LIMIT, || {
        write(&local, "1")?;
        let plan = printed(&local, "--dry-run", ["db:1", "cache:1", "once:2"])?;
        ensure!(plan.contains(TAKES), "{plan}");
        Ok(())
    })?;
    Ok(local)
}

#[test]
fn a_job_or_a_new_image_for_a_writer_takes_a_snapshot_and_the_last_five_stay() -> Result<()> {
    let local = shop()?;
    let harmless = printed(&local, "", ["db:1", "cache:2", "once:1"])?;
    let waived = printed(&local, "--no-snapshot", ["db:1", "cache:2", "once:2"])?;
    assert!(!harmless.contains("snapshot"), "{harmless}");
    assert!(!waived.contains("snapshot"), "{waived}");
    expect_snapshots(&local, &[])?;

    assert!(printed(&local, "", ["db:2", "cache:2", "once:2"])?.contains(TAKES));
    write(&local, "2")?;
    expect_snapshots(&local, &["1"])?;
    assert_eq!(run(&local[0], "volume ls --deleted --format {{.Name}}"), "");
    for number in 3..8 {
        printed(&local, "", ["db:2", "cache:2", &format!("once:{number}")])?;
        write(&local, &number.to_string())?;
    }
    expect_snapshots(&local, &["2", "3", "4", "5", "6"])
}

#[test]
fn a_failed_snapshot_refuses_the_release_and_a_lost_node_is_named_in_the_plan() -> Result<()> {
    let local = shop()?;
    let next = ["db:2", "cache:1", "once:1"];
    // Nothing can be created where the copy belongs.
    let blocker = local[1]
        .state_dir()
        .join("fake-volumes/shop_uploads/snapshot-stack");
    fs::write(blocker, "")?;
    let refused = deploy(&local, "", next)?;
    assert!(!refused.succeeded(), "{refused}");
    for part in ["nothing was applied", "--no-snapshot", "node n2"] {
        assert!(refused.stderr.contains(part), "{refused}");
    }
    let databases = running(&local[0].api(), "shop_db")?;
    assert_eq!(Vec::from_iter(databases.iter().map(image)), ["db:1"]);
    expect_snapshots(&local, &[])?;

    local[1].kill()?;
    eventually("the plan names the node", WAIT_LIMIT, || {
        let plan = printed(&local, "--dry-run", next)?;
        ensure!(plan.contains("takes no snapshot: node n2"), "{plan}");
        Ok(())
    })
}
