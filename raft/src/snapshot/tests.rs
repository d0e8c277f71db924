//! Tests loading, skipping, encrypting and rejecting snapshots.

use std::fs;
use std::path::Path;

use super::*;
use crate::seal::{Former, Seal};
use crate::types::log_id;

fn meta(index: u64) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(log_id(1, 1, index)),
        ..SnapshotMeta::default()
    }
}

fn open(dir: &Path, log_begins: u64) -> Result<SnapshotStore, StartError> {
    let sealing = Sealing {
        seal: Seal::new(&[9; 32]),
        former: Former::Nothing,
    };
    SnapshotStore::open(&dir.into(), log_begins, Some(&sealing))
}

#[test]
fn the_newest_two_snapshots_are_kept_and_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    for index in [10, 20, 300] {
        store
            .save(&meta(index), format!("{index}").as_bytes())
            .unwrap();
    }
    assert_eq!(store.paths().unwrap().len(), 2);
    let store = open(dir.path(), 0).unwrap();
    let (found, file) = store.newest().unwrap();
    assert_eq!(found, meta(300));
    assert_eq!(file.load().unwrap(), (meta(300), b"300".to_vec()));
}

#[test]
fn corrupt_snapshot_is_skipped_only_if_the_log_covers_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    store.save(&meta(10), b"ten").unwrap();
    let path = store.save(&meta(20), b"twenty").unwrap().path;
    let good = fs::read(&path).unwrap();
    for byte in 0..good.len() {
        let mut bad = good.clone();
        bad[byte] ^= 1;
        fs::write(&path, bad).unwrap();
        let store = open(dir.path(), 5).unwrap();
        assert_eq!(store.newest().unwrap().0, meta(10), "byte {byte}");
        let error = open(dir.path(), 15).unwrap_err();
        assert!(matches!(error, StartError::Damaged { .. }), "byte {byte}");
    }
}

#[test]
fn a_log_that_begins_after_every_snapshot_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    for before in ["none", "an older one"] {
        let error = open(dir.path(), 15).unwrap_err().to_string();
        assert!(error.contains("only at entry 15"), "{before}: {error}");
        store.save(&meta(10), b"ten").unwrap();
    }
    assert!(open(dir.path(), 11).is_ok());
}

#[test]
fn existing_snapshots_are_resealed_on_open() {
    let dir = tempfile::tempdir().unwrap();
    let plain = SnapshotStore::open(&dir.path().into(), 0, None).unwrap();
    for index in [10, 20] {
        plain.save(&meta(index), b"hunter2").unwrap();
    }
    let has_plaintext = || {
        let files = fs::read_dir(dir.path()).unwrap();
        let files = files.map(|entry| fs::read(entry.unwrap().path()).unwrap());
        let mut parts = files.map(|file| file.windows(7).any(|part| part == b"hunter2"));
        parts.any(|has_plaintext| has_plaintext)
    };
    assert!(has_plaintext());
    let error = open(dir.path(), 15).err().unwrap();
    assert!(
        matches!(error, StartError::Damaged { .. }),
        "plain ones are not expected: {error}"
    );
    let keys = [[1; 32], [2; 32]].map(|key| Seal::new(&key));
    for (seal, former) in [
        (&keys[0], Former::Plain),
        (&keys[0], Former::Nothing),
        (&keys[1], Former::Seal(keys[0].clone())),
        (&keys[1], Former::Nothing),
    ] {
        let seal = seal.clone();
        let sealing = Sealing { seal, former };
        let store = SnapshotStore::open(&dir.path().into(), 15, Some(&sealing)).unwrap();
        let (found, file) = store.newest().unwrap();
        assert_eq!((&found, store.paths().unwrap().len()), (&meta(20), 2));
        assert_eq!(file.load().unwrap().1, b"hunter2");
        assert!(!has_plaintext());
    }
}

#[test]
fn an_interrupted_write_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    store.save(&meta(10), b"ten").unwrap();
    fs::write(dir.path().join("x.snap.part"), b"half").unwrap();
    std::mem::forget(store.receive().unwrap());
    let store = open(dir.path(), 0).unwrap();
    assert_eq!(store.newest().unwrap().0, meta(10));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn received_snapshot_is_installed_or_cleaned_up() {
    let receiver_dir = tempfile::tempdir().unwrap();
    let sender_dir = tempfile::tempdir().unwrap();
    let sender = open(sender_dir.path(), 0).unwrap();
    let sent = sender.save(&meta(20), b"twenty").unwrap();
    let store = open(receiver_dir.path(), 0).unwrap();
    for adopted in [false, true] {
        let mut received = store.receive().unwrap();
        let bytes = sent.piece(0, usize::MAX).unwrap();
        received.append(&bytes).unwrap();
        let (metadata, file) = store.received(received).unwrap();
        assert_eq!(metadata, meta(20));
        let mut damaged = store.receive().unwrap();
        damaged.append(&bytes[1..]).unwrap();
        let error = store.received(damaged).err().unwrap();
        assert!(error.to_string().contains("not a snapshot file"), "{error}");
        if adopted {
            store.adopt(&metadata, &file).unwrap();
        }
        drop(file);
        let files = fs::read_dir(receiver_dir.path()).unwrap().count();
        assert_eq!(files, usize::from(adopted));
    }
    assert_eq!(store.newest().unwrap().1.load().unwrap().1, b"twenty");
}

#[test]
fn snapshot_disk_format_is_stable() {
    let head = encode_head(&meta(2), 5, crc32c::crc32c(b"state"));
    let mut metadata = Vec::new();
    payload::encode_meta(&meta(2), &mut metadata);
    let fixed = [
        &b"RAFTSNAP"[..],
        &1u32.to_le_bytes(),
        &(metadata.len() as u32).to_le_bytes(),
        &[0; 4],
        &5u64.to_le_bytes(),
        &crc32c::crc32c(b"state").to_le_bytes(),
    ]
    .concat();
    let sum = crc32c::crc32c(&[&fixed[..], &metadata].concat());
    assert_eq!(head, [&fixed[..], &sum.to_le_bytes(), &metadata].concat());
}

#[test]
fn an_older_snapshot_does_not_replace_a_newer_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    store.save(&meta(20), b"twenty").unwrap();
    store.save(&meta(10), b"ten").unwrap();
    assert_eq!(store.newest().unwrap().0, meta(20));
}

#[test]
fn a_state_of_many_pieces_is_streamed_and_checked_at_its_end() {
    let state: Vec<u8> = (0..3 * CHUNK_BYTES + 7)
        .map(|at| (at / 251) as u8)
        .collect();
    let encode = |output: &mut dyn Write| state.chunks(999).try_for_each(|it| output.write_all(it));
    let sealed = tempfile::tempdir().unwrap();
    let plain = tempfile::tempdir().unwrap();
    open(sealed.path(), 0)
        .unwrap()
        .save_with(&meta(10), encode)
        .unwrap();
    let (_, file) = open(sealed.path(), 11).unwrap().newest().unwrap();
    assert!(file.load().unwrap() == (meta(10), state.clone()));

    let store = SnapshotStore::open(&plain.path().into(), 0, None).unwrap();
    let file = store.save_with(&meta(10), encode).unwrap();
    let mut bytes = fs::read(&file.path).unwrap();
    bytes[CHUNK_BYTES] ^= 1;
    fs::write(&file.path, bytes).unwrap();
    let error = file.load().map(drop).unwrap_err().to_string();
    assert!(error.contains("its state fails the checksum"), "{error}");
}

#[test]
fn a_failed_snapshot_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), 0).unwrap();
    let saved = store.save_with(&meta(10), |_| Err(io::ErrorKind::StorageFull.into()));
    assert_eq!(saved.unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn the_previous_snapshot_stays_only_while_it_is_usable_and_small() {
    for (log_begins, max_bytes, left) in [(11, 1_000, 2), (12, 1_000, 1), (11, 10, 1), (21, 0, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), 0).unwrap();
        store.save(&meta(10), b"ten").unwrap();
        store.save(&meta(20), b"twenty").unwrap();
        store.remove_older(log_begins, max_bytes).unwrap();
        assert_eq!(
            store.paths().unwrap().len(),
            left,
            "{log_begins} {max_bytes}"
        );
        assert_eq!(open(dir.path(), 21).unwrap().newest().unwrap().0, meta(20));
    }
}
