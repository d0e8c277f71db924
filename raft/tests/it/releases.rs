//! Tests that this version reads the directory that each release wrote.
//!
//! `SWARMR_BLESS=1` writes this version's directory, but only if it is missing, because encryption
//! is not deterministic.

use std::fs;
use std::path::{Path, PathBuf};

use raft::{Former, Seal, Sealing, salvage};
use test_support::golden_file;

use crate::support::{Cluster, RELAXED_TIMING, Store};

/// Number of keys in the snapshot, and in total with the log after it.
const KEYS: [u64; 2] = [5, 8];

fn formats() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/golden/formats")
}

/// Copies a directory without its lock file.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|it| (it.path(), it.file_name())).unwrap();
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else if name != "LOCK" {
            fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

async fn write(into: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::at(RELAXED_TIMING, dir.path().to_owned());
    cluster.form(1).await;
    for key in 0..KEYS[1] {
        if key == KEYS[0] {
            cluster.nodes[&1].raft.trigger_snapshot().await.unwrap();
            cluster.until(1, |status| status.snapshot.is_some()).await;
        }
        cluster.set(key, key + 1).await;
    }
    cluster.nodes[&1].raft.shutdown().await;
    copy(&dir.path().join("member-1"), into);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_and_snapshots_of_every_release_are_read() {
    let next = formats().join("next/raft");
    if golden_file::is_blessing() && !next.exists() {
        write(&next).await;
    }
    let releases = fs::read_dir(formats()).unwrap();
    let left: Vec<PathBuf> = releases
        .map(|release| release.unwrap().path().join("raft"))
        .filter(|path| path.exists())
        .collect();
    assert!(left.contains(&next), "SWARMR_BLESS=1 writes it");
    let read = tokio::task::spawn_blocking(move || {
        for path in left {
            let dir = tempfile::tempdir().unwrap();
            copy(&path, dir.path());
            let sealing = Sealing {
                seal: Seal::new(&[1; 32]),
                former: Former::Nothing,
            };
            let mut machine = Store::default();
            salvage(dir.path(), 1, Some(&sealing), &mut machine).unwrap();
            let values = machine.view().lock().unwrap().values.clone();
            let expected = (0..KEYS[1]).map(|key| (key, key + 1)).collect();
            assert_eq!(values, expected, "{}", path.display());
        }
    });
    read.await.unwrap();
}
