//! Rebuilds the log from its segment files. Runs once at startup, before any request is served. A
//! torn (partial) write from the last crash is truncated. Corruption that a crash cannot explain is
//! an error.

use std::io;
use std::sync::Arc;

use super::index::Index;
use super::record::{Record, Stored};
use super::segment::{self, Damage};
use crate::disk::{DiskFile, DiskPath, Open, read_all};
use crate::error::StartError;
use crate::seal::Sealing;
use crate::store_dir::at;

/// The log as recovered from a directory.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) index: Index,
    /// The segment to append to; `None` if one has to be created.
    pub(super) active: Option<Active>,
    /// Number for the next segment.
    pub(super) next_segment: u64,
    pub(super) next_batch: u32,
}

#[derive(Debug)]
pub(super) struct Active {
    pub(super) number: u64,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) bytes: u64,
}

pub(super) fn recover(
    dir: &DiskPath,
    cache_limit: usize,
    sealing: Option<&Sealing>,
) -> Result<Recovered, StartError> {
    // The previous process may have exited before syncing a directory entry that the log will rely
    // on.
    dir.sync_dir().map_err(at(dir))?;
    let numbers = segment_numbers(dir)?;
    let mut recovered = Recovered {
        index: Index::new(cache_limit),
        active: None,
        next_segment: numbers.first().copied().unwrap_or(1),
        next_batch: 0,
    };
    for number in &numbers {
        let path = dir.join(segment::file_name(*number));
        if *number != recovered.next_segment {
            return Err(damaged(
                &path,
                0,
                format!("preceding segment {} is missing", recovered.next_segment),
            ));
        }
        let last = Some(number) == numbers.last();
        load_segment(&mut recovered, path, *number, last, sealing)?;
    }
    check_leading_segments(&recovered, dir, numbers.first().copied())?;
    Ok(recovered)
}

/// Returns the numbers of the existing segments, in order.
fn segment_numbers(dir: &DiskPath) -> Result<Vec<u64>, StartError> {
    let files = dir.list().map_err(at(dir))?;
    let names = files.iter().filter_map(DiskPath::name);
    let mut numbers: Vec<u64> = names.filter_map(segment::number_of).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn load_segment(
    recovered: &mut Recovered,
    path: DiskPath,
    number: u64,
    last: bool,
    sealing: Option<&Sealing>,
) -> Result<(), StartError> {
    let (file, bytes) = read_from_disk(&path, last).map_err(at(&path))?;
    let to_error = |Damage { offset, what }| damaged(&path, offset, what);
    let Some(scan) = segment::scan(number, &bytes, last, sealing).map_err(to_error)? else {
        if recovered.active.is_none() && number > 1 {
            let what = "the segment is empty and all preceding segments are missing".to_owned();
            return Err(damaged(&path, 0, what));
        }
        tracing::warn!(file = %path.display(), "removed a partially created segment");
        path.remove().map_err(at(&path))?;
        return path.parent().sync_dir().map_err(at(&path));
    };
    if let Some(before) = &recovered.active
        && scan.first_batch != recovered.next_batch
    {
        let path = path.parent().join(segment::file_name(before.number));
        let what = format!("segment {number} follows writes that are missing here");
        return Err(damaged(&path, before.bytes, what));
    }
    if let Some(why) = &scan.torn {
        let lost_bytes = bytes.len() as u64 - scan.good_bytes;
        tracing::warn!(file = %path.display(), offset = scan.good_bytes, lost_bytes, %why,
            "truncated an unacknowledged write");
    }
    if scan.good_bytes < bytes.len() as u64 {
        file.set_length(scan.good_bytes).map_err(at(&path))?;
        file.sync_data().map_err(at(&path))?;
    }
    if let Some(sealing) = sealing
        && scan.records.iter().any(|stored| !stored.is_current)
    {
        // Re-encrypting may move the records, so the segment is loaded again.
        let sealed = segment::reseal(number, &scan, &sealing.seal);
        path.replace(&sealed).map_err(at(&path))?;
        return load_segment(recovered, path, number, last, Some(sealing));
    }
    recovered.index.add_segment(number, file.clone());
    for stored in scan.records {
        let offset = stored.location.offset;
        replay(&mut recovered.index, stored)
            .map_err(|error| damaged(&path, offset, error.to_string()))?;
    }
    recovered.next_segment = number + 1;
    recovered.next_batch = scan.next_batch;
    recovered.active = Some(Active {
        number,
        file,
        bytes: scan.good_bytes,
    });
    Ok(())
}

/// Reads a segment from the disk. The last segment is synced first, so that everything read is
/// durable. Its page cache is then dropped, because after a failed sync the cache may hold data
/// that the disk does not.
fn read_from_disk(path: &DiskPath, last: bool) -> io::Result<(Arc<dyn DiskFile>, Vec<u8>)> {
    let file = path.open(Open::Write)?;
    if last {
        file.sync_data()?;
        file.drop_cache();
    }
    let bytes = read_all(&*file)?;
    Ok((file, bytes))
}

fn replay(index: &mut Index, stored: Stored) -> io::Result<()> {
    match stored.record {
        // A purged entry, left in a segment that also holds later ones.
        Record::Entry(entry)
            if index
                .purged()
                .is_some_and(|purged| entry.log_id.index <= purged.index) => {}
        Record::Entry(entry) => {
            index.rebase_if_empty(entry.log_id.index);
            index.push(entry, Some(stored.location))?;
        }
        Record::Vote(vote) => index.set_vote(vote),
        Record::Committed(id) => index.set_committed(id),
        Record::Purged(id) => index.purge(id),
        Record::Truncated(after) => index.truncate_after(after),
    }
    Ok(())
}

/// Checks that a purge record accounts for any missing segments at the start of the log.
fn check_leading_segments(
    recovered: &Recovered,
    dir: &DiskPath,
    first: Option<u64>,
) -> Result<(), StartError> {
    let Some(first) = first else { return Ok(()) };
    let index = &recovered.index;
    let expected = index.purged().map_or(0, |id| id.index + 1);
    // An empty log has no gap, because entry 0 may still be appended.
    let gap = index.last_id() != index.purged() && index.first_index() > expected;
    if gap || (first > 1 && index.purged().is_none()) {
        let path = dir.join(segment::file_name(first));
        return Err(damaged(
            &path,
            0,
            format!(
                "the log begins at entry {}, expected entry {expected}",
                index.first_index()
            ),
        ));
    }
    Ok(())
}

fn damaged(path: &DiskPath, offset: u64, what: String) -> StartError {
    StartError::Damaged {
        file: path.as_path().to_owned(),
        offset,
        what,
    }
}
