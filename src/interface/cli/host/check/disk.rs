//! Checks that a file system is writable and has enough free space.

use super::evaluate::Finding;
use super::facts::Disk;

/// Free space below which the check warns. The Raft log, images and container data grow quickly.
const WARN_BELOW_BYTES: u64 = 1 << 30;
/// Free space below which the check fails, because the Raft log cannot allocate further segments.
const FAIL_BELOW_BYTES: u64 = 64 << 20;
const EXPECTED_SPACE: &str = "1 GiB or more";
const FREE_SPACE_HINT: &str =
    "free up disk space: \"docker system prune\" removes unused engine data";

pub(super) fn disk(disk: &Disk) -> Finding {
    let check = format!("{} disk", disk.purpose);
    let at = disk.path.display();
    if disk.is_read_only {
        return Finding::failed(
            &check,
            format!("{at} is read-only"),
            "a writable file system",
            "remount it (mount -o remount,rw), check dmesg for the cause, or choose another directory",
        );
    }
    let got = format!("{} MiB free at {at}", disk.free_bytes >> 20);
    match disk.free_bytes {
        0..FAIL_BELOW_BYTES => Finding::failed(&check, got, EXPECTED_SPACE, FREE_SPACE_HINT),
        FAIL_BELOW_BYTES..WARN_BELOW_BYTES => {
            Finding::warning(&check, got, EXPECTED_SPACE, FREE_SPACE_HINT)
        }
        _ => Finding::good(&check, got),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::check::evaluate::Level;

    #[test]
    fn full_or_read_only_disk_fails_the_check() {
        let found = |free_mebibytes: u64, is_read_only| {
            let found = disk(&Disk {
                purpose: "daemon state",
                path: "/var/lib/swarmr".into(),
                free_bytes: free_mebibytes << 20,
                is_read_only,
            });
            (found.level, found.describe())
        };
        let (level, summary) = found(2_000, true);
        assert_eq!(level, Level::Failed);
        assert!(
            summary.contains("/var/lib/swarmr is read-only; expected"),
            "{summary}"
        );
        for (free_mebibytes, level) in [
            (1_024, Level::Good),
            (1_023, Level::Warning),
            (63, Level::Failed),
        ] {
            let (found, summary) = found(free_mebibytes, false);
            assert_eq!(found, level, "{summary}");
            assert!(
                summary.contains(&format!("{free_mebibytes} MiB free")),
                "{summary}"
            );
        }
    }
}
