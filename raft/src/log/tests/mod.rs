//! Tests that the log reads back what was written, including after crashes and corruption.

mod model;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::storage::RaftLogStorageExt as _;
use openraft::type_config::TypeConfigExt as _;
use openraft::vote::RaftVote as _;
use tempfile::TempDir;

use super::*;
use crate::disk::{Fault, SimDisk};
use crate::seal::{Former, Seal};
use crate::types::{LeaderId, log_id};

const SEGMENT: u64 = 2000;

fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().build().unwrap();
    runtime.block_on(work)
}

fn open(dir: &Path) -> Result<(Log, LogThread), StartError> {
    open_sealed(dir, Some((1, Former::Nothing)))
}

fn open_sealed(dir: &Path, key: Option<(u8, Former)>) -> Result<(Log, LogThread), StartError> {
    let sealing = key.map(sealing);
    Log::open_with(&dir.into(), SEGMENT, 500, sealing.as_ref())
}

fn sealing((key, former): (u8, Former)) -> Sealing {
    Sealing {
        seal: Seal::new(&[key; 32]),
        former,
    }
}

/// Waits for the writer to finish, as in a clean shutdown.
fn close((log, thread): (Log, LogThread)) {
    drop(log);
    thread.thread.join().unwrap();
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    Entry {
        log_id: log_id(term, 1, index),
        payload: payload::normal(Bytes::from(vec![index as u8; bytes])),
    }
}

fn vote(term: u64) -> Vote {
    Vote::from_leader_id(LeaderId { term, node_id: 1 }, true)
}

async fn all(log: &mut Log) -> Vec<Entry> {
    let mut reader = log.get_log_reader().await;
    reader.try_get_log_entries(..).await.unwrap()
}

/// Creates a log of three separately flushed entries. Returns its directory and its only segment.
fn three_entries() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    run(async {
        opened.0.save_vote(&vote(1)).await.unwrap();
        for index in 0..3 {
            let entries = [entry(1, index, 50)];
            opened.0.blocking_append(entries).await.unwrap();
        }
    });
    close(opened);
    let path = dir.path().join(segment::file_name(1));
    (dir, path)
}

#[test]
fn votes_entries_and_the_commit_position_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    let entries: Vec<_> = (0..100).map(|index| entry(1, index, 90)).collect();
    run(async {
        opened.0.save_vote(&vote(7)).await.unwrap();
        for part in entries.chunks(7) {
            opened.0.blocking_append(part.to_vec()).await.unwrap();
        }
        let committed = Some(log_id(1, 1, 60));
        opened.0.save_committed(committed).await.unwrap();
    });
    close(opened);
    assert!(fs::read_dir(dir.path()).unwrap().count() > 3, "segments");
    let mut opened = open(dir.path()).unwrap();
    run(async {
        let mut reader = opened.0.get_log_reader().await;
        assert_eq!(reader.read_vote().await.unwrap(), Some(vote(7)));
        assert_eq!(
            opened.0.read_committed().await.unwrap(),
            Some(log_id(1, 1, 60))
        );
        assert_eq!(all(&mut opened.0).await, entries);
    });
}

#[test]
fn torn_last_record_loses_no_earlier_record() {
    let (dir, path) = three_entries();
    let whole = fs::read(&path).unwrap();
    let last = whole.len() - (record::HEADER_BYTES + 50 + Seal::EXTRA_BYTES);
    for len in last..whole.len() {
        fs::write(&path, &whole[..len]).unwrap();
        let mut opened = open(dir.path()).unwrap();
        run(async {
            assert_eq!(all(&mut opened.0).await.len(), 2, "cut at {len}");
            // The next write replaces the lost entry.
            let again = [entry(2, 2, 10)];
            opened.0.blocking_append(again).await.unwrap();
        });
        close(opened);
        let mut opened = open(dir.path()).unwrap();
        let entries = run(all(&mut opened.0));
        assert_eq!(entries.last(), Some(&entry(2, 2, 10)), "cut at {len}");
        close(opened);
        for extra in 2..5 {
            let _ = fs::remove_file(dir.path().join(segment::file_name(extra)));
        }
    }
}

/// Returns a segment with padding, as a crash leaves it, and where its last record is.
fn padded(path: &Path) -> (Vec<u8>, Range<usize>) {
    let mut bytes = fs::read(path).unwrap();
    let end = bytes.len();
    bytes.resize(SEGMENT as usize, 0);
    let last = end - (record::HEADER_BYTES + 50 + Seal::EXTRA_BYTES);
    (bytes, last..end)
}

fn scan_sealed(bytes: &[u8]) -> Result<segment::Scan, segment::Damage> {
    let sealing = sealing((1, Former::Nothing));
    segment::scan(1, bytes, true, Some(&sealing)).map(Option::unwrap)
}

#[test]
fn a_write_into_the_padding_that_ends_at_any_byte_is_dropped() {
    let (_dir, path) = three_entries();
    let (whole, last) = padded(&path);
    assert_eq!(scan_sealed(&whole).unwrap().good_bytes, last.end as u64);
    for end in last.clone() {
        let mut torn = whole.clone();
        torn[end..].fill(0);
        let kept = scan_sealed(&torn).unwrap().good_bytes;
        assert_eq!(kept, last.start as u64, "cut at {end}");
    }
}

#[test]
fn a_flipped_bit_before_the_padding_is_not_taken_for_a_torn_write() {
    let (_dir, path) = three_entries();
    let (whole, last) = padded(&path);
    for bit in last.start * 8..last.end * 8 {
        let mut bad = whole.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let damage = scan_sealed(&bad).err().map(|damage| damage.offset);
        assert_eq!(damage, Some(last.start as u64), "bit {bit}");
    }
}

#[test]
fn small_writes_keep_the_length_and_a_closed_segment_has_no_padding() {
    let disk = SimDisk::default();
    let sealing = sealing((1, Former::Nothing));
    let open = |disk: &SimDisk| Log::open_with(&disk.path("/"), 64 << 10, 500, Some(&sealing));
    let first = || disk.volume().files()[&Path::new("/").join(segment::file_name(1))].to_vec();
    let (mut log, thread) = open(&disk).unwrap();
    let entries: Vec<_> = (0..101).map(|index| entry(1, index, 100)).collect();
    for entry in &entries[..100] {
        run(log.blocking_append([entry.clone()])).unwrap();
        let bytes = first();
        assert_eq!(bytes.len(), 36 << 10);
        let last = bytes.iter().rfind(|byte| **byte != 0).unwrap();
        assert!(last.count_ones() >= 2, "a batch ends in {last}");
    }
    disk.record();
    log.space().close_segment();
    run(log.blocking_append([entries[100].clone()])).unwrap();
    close((log, thread));
    assert_eq!(disk.volume().files().len(), 2);
    assert_ne!(first().last(), Some(&0));
    for volume in disk.take_history() {
        let mut opened = open(&SimDisk::holding(volume.cut(&[]))).unwrap();
        assert_eq!(run(all(&mut opened.0))[..100], entries[..100]);
        close(opened);
    }
}

#[test]
fn flipped_bit_fails_startup_with_location_and_advice() {
    let (dir, path) = three_entries();
    let whole = fs::read(&path).unwrap();
    let last = whole.len() - (record::HEADER_BYTES + 50 + Seal::EXTRA_BYTES);
    for byte in 0..last {
        let mut bad = whole.clone();
        bad[byte] ^= 1 << (byte % 8);
        fs::write(&path, &bad).unwrap();
        let error = open(dir.path()).unwrap_err();
        let StartError::Damaged { file, offset, .. } = &error else {
            panic!("byte {byte}: {error}");
        };
        assert_eq!(*file, path);
        assert!(*offset <= byte as u64, "{offset} for byte {byte}");
        let text = error.to_string();
        assert!(
            text.contains("offset") && text.contains("move the directory raft"),
            "{text}"
        );
        assert_eq!(
            fs::read(&path).unwrap(),
            bad,
            "nothing is changed on refusal"
        );
    }
}

#[test]
fn existing_log_is_resealed_on_open_and_then_requires_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let entries: Vec<_> = (0..40).map(|index| entry(1, index, 300)).collect();
    let mut opened = open_sealed(dir.path(), None).unwrap();
    run(async {
        opened.0.save_vote(&vote(3)).await.unwrap();
        for part in entries.chunks(7) {
            opened.0.blocking_append(part.to_vec()).await.unwrap();
        }
    });
    close(opened);
    let has_plaintext = || {
        let files = fs::read_dir(dir.path()).unwrap();
        let mut files = files.map(|entry| fs::read(entry.unwrap().path()).unwrap());
        files.any(|file| file.windows(50).any(|part| part == [30; 50]))
    };
    assert!(has_plaintext());
    let plain = fs::read(dir.path().join(segment::file_name(2))).unwrap();
    for key in [
        (1, Former::Plain),
        (1, Former::Nothing),
        (2, Former::Seal(Seal::new(&[1; 32]))),
        (2, Former::Nothing),
    ] {
        let mut opened = open_sealed(dir.path(), Some(key)).unwrap();
        assert_eq!(run(all(&mut opened.0)), entries);
        close(opened);
        assert!(!has_plaintext());
    }
    for key in [None, Some((1, Former::Nothing))] {
        let error = open_sealed(dir.path(), key).unwrap_err();
        assert!(matches!(error, StartError::Damaged { .. }), "{error}");
    }
    fs::write(dir.path().join(segment::file_name(2)), plain).unwrap();
    let error = open_sealed(dir.path(), Some((2, Former::Nothing))).unwrap_err();
    assert!(error.to_string().contains("not encrypted"), "{error}");
}

#[test]
fn missing_segment_fails_startup() {
    for missing in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let mut opened = open(dir.path()).unwrap();
        run(async {
            for index in 0..40 {
                let entries = [entry(1, index, 300)];
                opened.0.blocking_append(entries).await.unwrap();
            }
        });
        close(opened);
        fs::remove_file(dir.path().join(segment::file_name(missing))).unwrap();
        let error = open(dir.path()).unwrap_err();
        assert!(matches!(error, StartError::Damaged { .. }), "{error}");
    }
}

#[test]
fn a_closed_segment_that_lacks_its_last_write_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    run(async {
        for index in 0..40 {
            let entries = [entry(1, index, 300)];
            opened.0.blocking_append(entries).await.unwrap();
        }
    });
    close(opened);
    let path = dir.path().join(segment::file_name(1));
    let whole = fs::read(&path).unwrap();
    let last = whole.len() - (record::HEADER_BYTES + 300 + Seal::EXTRA_BYTES);
    fs::write(&path, &whole[..last]).unwrap();
    let error = open(dir.path()).unwrap_err();
    let names_it = |error: &StartError| match error {
        StartError::Damaged { file, offset, .. } => (file, *offset) == (&path, last as u64),
        _ => false,
    };
    assert!(names_it(&error), "{error}");
}

#[test]
fn a_purge_deletes_whole_segments_and_keeps_vote_and_commit_position() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    run(async {
        opened.0.save_vote(&vote(3)).await.unwrap();
        opened
            .0
            .save_committed(Some(log_id(1, 1, 5)))
            .await
            .unwrap();
        for index in 0..100 {
            let entries = [entry(1, index, 300)];
            opened.0.blocking_append(entries).await.unwrap();
        }
        opened.0.purge(log_id(1, 1, 89)).await.unwrap();
    });
    close(opened);
    assert!(!dir.path().join(segment::file_name(1)).exists());
    let left = fs::read_dir(dir.path()).unwrap().count();
    assert!(left <= 4, "{left} segments are left");
    let mut opened = open(dir.path()).unwrap();
    run(async {
        let state = opened.0.get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id, Some(log_id(1, 1, 89)));
        assert_eq!(state.last_log_id, Some(log_id(1, 1, 99)));
        let entries = all(&mut opened.0).await;
        assert_eq!(entries.first().unwrap().log_id.index, 90);
        assert_eq!(entries.len(), 10);
        let mut reader = opened.0.get_log_reader().await;
        assert_eq!(reader.read_vote().await.unwrap(), Some(vote(3)));
        assert_eq!(
            opened.0.read_committed().await.unwrap(),
            Some(log_id(1, 1, 5))
        );
    });
}

#[test]
fn purge_beyond_the_end_leaves_an_empty_log_that_continues_there() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    run(async {
        opened.0.blocking_append([entry(1, 0, 10)]).await.unwrap();
        opened.0.purge(log_id(5, 1, 70)).await.unwrap();
        let entries = [entry(5, 71, 10)];
        opened.0.blocking_append(entries).await.unwrap();
    });
    close(opened);
    let mut opened = open(dir.path()).unwrap();
    assert_eq!(run(all(&mut opened.0)), vec![entry(5, 71, 10)]);
}

#[test]
fn failed_flush_stops_acknowledgements_and_exits() {
    let disk = SimDisk::default();
    let (mut log, thread) = Log::open_with(&disk.path("/"), SEGMENT, 500, None).unwrap();
    run(async {
        log.blocking_append([entry(1, 0, 10)]).await.unwrap();
        disk.fail(disk.operations(), Fault::Sync);
        let appended = log.blocking_append([entry(1, 1, 10)]).await.unwrap_err();
        assert!(disk.has_ended());
        let error = log.save_vote(&vote(9)).await.unwrap_err();
        // The writer reports the first failure, unless it has already stopped.
        let causes = ["os error 5", "process has exited", "log writer has stopped"];
        let is_expected = |error: &str| causes.iter().any(|it| error.contains(it));
        assert!(is_expected(&appended.to_string()), "{appended}");
        assert!(is_expected(&error.to_string()), "{error}");
    });
    thread.thread.join().unwrap();
}

#[test]
fn appends_that_wait_while_the_disk_works_share_one_flush() {
    let disk = SimDisk::default();
    let (mut log, thread) = Log::open_with(&disk.path("/"), 1 << 20, 500, None).unwrap();
    let held = disk.hold_syncs();
    let acknowledged = run(async {
        let mut acknowledged = Vec::new();
        for index in 0..100 {
            let (done, written) = TypeConfig::oneshot();
            let append = log.append([entry(1, index, 10)], IOFlushed::signal(done));
            append.await.unwrap();
            acknowledged.push(written);
        }
        assert_eq!(
            all(&mut log).await.len(),
            100,
            "readable before they are on disk"
        );
        acknowledged
    });
    drop(held);
    for written in acknowledged {
        run(written).unwrap().unwrap();
    }
    let stats = thread.stats()();
    assert_eq!(stats.records, 100);
    assert!(stats.flushes <= 3, "{} flushes", stats.flushes);
    close((log, thread));
}

#[test]
fn a_purge_that_is_not_on_disk_yet_deletes_nothing() {
    let disk = SimDisk::default();
    let (mut log, thread) = Log::open_with(&disk.path("/"), 1, 500, None).unwrap();
    run(async {
        log.save_vote(&vote(1)).await.unwrap();
        for index in 0..9 {
            log.blocking_append([entry(1, index, 10)]).await.unwrap();
        }
    });
    disk.record();
    let held = disk.hold_syncs();
    let before = disk.operations();
    run(log.purge(log_id(1, 1, 2))).unwrap();
    let time_limit = Instant::now() + Duration::from_secs(60);
    while disk.operations() == before {
        assert!(Instant::now() < time_limit, "the writer does nothing");
        std::thread::yield_now();
    }
    // The first purge is being written, and this one is still queued.
    run(log.purge(log_id(1, 1, 7))).unwrap();
    drop(held);
    run(log.save_vote(&vote(2))).unwrap();
    close((log, thread));
    for volume in disk.take_history() {
        let found = SimDisk::holding(volume.cut(&[]));
        close(Log::open_with(&found.path("/"), 1, 500, None).unwrap());
    }
}
