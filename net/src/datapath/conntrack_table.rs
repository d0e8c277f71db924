//! The fill level of the conntrack table. When it is full, the kernel drops new connections.

use std::fs;
use std::path::{Path, PathBuf};

/// The table is enlarged, or else reported, from this fill level.
const FULL_PERCENT: u64 = 90;
/// A report ends below this level, so that it does not come and go with every burst.
const RELIEVED_PERCENT: u64 = 80;
/// The table grows to at most one entry for this much memory. That lets it take about 2 %.
const MEMORY_KIB_PER_ENTRY: u64 = 16;

/// Watches the table of the calling thread's network namespace.
#[derive(Debug)]
pub(super) struct ConntrackTable {
    /// The mount point of procfs.
    proc: PathBuf,
    /// The table's limit, while it is nearly reached and cannot be raised.
    full_at: Option<u64>,
}

impl Default for ConntrackTable {
    fn default() -> Self {
        Self {
            proc: PathBuf::from("/proc"),
            full_at: None,
        }
    }
}

impl ConntrackTable {
    /// Enlarges a nearly full table if that is possible, and then describes the repair.
    pub(super) fn check(&mut self) -> Option<String> {
        let threshold = match self.full_at.take() {
            Some(_) => RELIEVED_PERCENT,
            None => FULL_PERCENT,
        };
        let limit_path = self.proc.join("sys/net/netfilter/nf_conntrack_max");
        // Zero means unlimited.
        let limit = read_number(&limit_path).filter(|limit| *limit > 0)?;
        let count = read_number(&limit_path.with_file_name("nf_conntrack_count"))?;
        if count * 100 < limit * threshold {
            return None;
        }
        let raised = self.largest_limit().unwrap_or(0).min(2 * limit);
        // Only the initial network namespace may write it.
        if raised > limit && fs::write(&limit_path, raised.to_string()).is_ok() {
            return Some(format!(
                "enlarge the conntrack table from {limit} to {raised} entries"
            ));
        }
        self.full_at = Some(limit);
        None
    }

    /// Describes a table that was too full at the last check. The text has no count, because the
    /// agent reports only texts that stay the same.
    pub(super) fn fault(&self) -> Option<String> {
        let limit = self.full_at?;
        Some(format!(
            "the conntrack table is nearly full, and the kernel drops new connections at {limit} \
             entries: raise the sysctl net.netfilter.nf_conntrack_max"
        ))
    }

    fn largest_limit(&self) -> Option<u64> {
        let text = fs::read_to_string(self.proc.join("meminfo")).ok()?;
        let total = text.lines().find_map(|it| it.strip_prefix("MemTotal:"))?;
        let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
        Some(kib / MEMORY_KIB_PER_ENTRY)
    }
}

fn read_number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_grows_with_its_entries_and_is_reported_at_the_memory_bound() {
        let proc = tempfile::tempdir().unwrap();
        let folder = proc.path().join("sys/net/netfilter");
        fs::create_dir_all(&folder).unwrap();
        fs::write(proc.path().join("meminfo"), "MemTotal:   48000 kB\n").unwrap();
        let limit = folder.join("nf_conntrack_max");
        fs::write(&limit, "1000\n").unwrap();
        let mut table = ConntrackTable {
            proc: proc.path().to_owned(),
            full_at: None,
        };
        for (count, expected_limit, is_repaired, is_reported) in [
            (899, 1000, false, false),
            (900, 2000, true, false),
            (2000, 3000, true, false),
            (2500, 3000, false, false),
            (2700, 3000, false, true),
            (2500, 3000, false, true),
            (2399, 3000, false, false),
        ] {
            fs::write(folder.join("nf_conntrack_count"), format!("{count}\n")).unwrap();
            assert_eq!(table.check().is_some(), is_repaired, "{count}");
            assert_eq!(read_number(&limit), Some(expected_limit), "{count}");
            assert_eq!(table.fault().is_some(), is_reported, "{count}");
        }
    }
}
