//! Tests of a log whose active segment ends in preallocated zeros.

use super::*;
use crate::disk::{Fate, Volume};

/// The smallest segment that is preallocated, in steps of one block.
const LARGE_SEGMENT: u64 = 256 << 10;

fn open_on(disk: &SimDisk) -> Result<(Log, LogThread), StartError> {
    let sealing = sealing((1, Former::Nothing));
    Log::open_with(&disk.path("/"), LARGE_SEGMENT, 500, Some(&sealing))
}

fn recovered(volume: Volume) -> Vec<Entry> {
    let mut opened = open_on(&SimDisk::holding(volume)).unwrap();
    let entries = run(all(&mut opened.0));
    close(opened);
    entries
}

fn first_segment(disk: &SimDisk) -> Vec<u8> {
    disk.path("/").join(segment::file_name(1)).read().unwrap()
}

#[test]
fn small_appends_overwrite_zeros_which_a_clean_shutdown_removes() {
    let disk = SimDisk::default();
    let mut opened = open_on(&disk).unwrap();
    for index in 0..5 {
        run(opened.0.blocking_append([entry(1, index, 100)])).unwrap();
        assert_eq!(first_segment(&disk).len(), 4096);
    }
    close(opened);
    let record = record::HEADER_BYTES + 100 + Seal::EXTRA_BYTES;
    let records_end = segment::SEGMENT_HEADER_BYTES + 5 * record;
    assert_eq!(first_segment(&disk).len(), records_end);
}

#[test]
fn a_power_cut_at_any_point_keeps_every_acknowledged_entry() {
    let disk = SimDisk::default();
    let mut opened = open_on(&disk).unwrap();
    run(opened.0.save_vote(&vote(1))).unwrap();
    let sizes = (0..60).map(|index| (index, 1 + index as usize * 131 % 800));
    let entries: Vec<_> = sizes.map(|(index, size)| entry(1, index, size)).collect();
    for (acknowledged, next) in entries.iter().enumerate() {
        disk.record();
        // The segment is closed early, while it ends in zeros.
        if acknowledged == 50 {
            opened.0.space().close_segment();
            run(opened.0.save_vote(&vote(1))).unwrap();
        }
        run(opened.0.blocking_append([next.clone()])).unwrap();
        for volume in disk.take_history() {
            let changes = volume.unsynced().len();
            let only = |at: usize, one: Fate, others: Fate| -> Vec<Fate> {
                let fate = |change| if change == at { one } else { others };
                (0..changes).map(fate).collect()
            };
            for at in 0..=changes {
                let (lost, kept) = (Fate::Lost, Fate::Kept);
                for fates in [only(at, lost, kept), only(at, kept, lost), vec![kept; at]] {
                    let found = recovered(volume.cut(&fates));
                    assert!(found.len() >= acknowledged, "{acknowledged}: {fates:?}");
                    assert_eq!(found, entries[..found.len()]);
                }
            }
        }
    }
    close(opened);
    assert!(disk.path("/").join(segment::file_name(2)).exists().unwrap());
}
