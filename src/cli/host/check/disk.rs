//! Checks that a file system is writable and has enough free space. Pure.

use super::facts::Disk;
use super::judge::Finding;

/// Free space below which the check warns. The Raft log, images and container data grow quickly.
const LITTLE_BYTES: u64 = 1 << 30;
/// Free space below which the check fails, because the Raft log cannot allocate further segments.
const NOTHING_BYTES: u64 = 64 << 20;
const ROOM: &str = "1 GiB or more";
const MAKE_ROOM: &str = "make room: \"docker system prune\" removes what the engine does not use";

pub(super) fn disk(disk: &Disk) -> Finding {
    let check = format!("disk of the {}", disk.purpose);
    let at = disk.path.display();
    if disk.is_read_only {
        return Finding::failed(
            &check,
            format!("{at} can only be read"),
            "a file system that can be written",
            "mount it so (mount -o remount,rw), look at dmesg for why it is not, or choose another folder",
        );
    }
    let got = format!("{} MiB free at {at}", disk.free_bytes >> 20);
    match disk.free_bytes {
        0..NOTHING_BYTES => Finding::failed(&check, got, ROOM, MAKE_ROOM),
        NOTHING_BYTES..LITTLE_BYTES => Finding::warning(&check, got, ROOM, MAKE_ROOM),
        _ => Finding::good(&check, got),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::check::judge::Level;

    #[test]
    fn a_disk_that_is_full_or_only_read_is_no_place_for_a_daemon() {
        let found = |free_mebibytes: u64, is_read_only| {
            let found = disk(&Disk {
                purpose: "daemon's state",
                path: "/var/lib/swarmr".into(),
                free_bytes: free_mebibytes << 20,
                is_read_only,
            });
            (found.level, found.sentence())
        };
        let (level, said) = found(2_000, true);
        assert_eq!(level, Level::Failed);
        assert!(
            said.contains("/var/lib/swarmr can only be read; want"),
            "{said}"
        );
        for (free_mebibytes, level) in [
            (1_024, Level::Good),
            (1_023, Level::Warning),
            (63, Level::Failed),
        ] {
            let (found, said) = found(free_mebibytes, false);
            assert_eq!(found, level, "{said}");
            assert!(
                said.contains(&format!("{free_mebibytes} MiB free")),
                "{said}"
            );
        }
    }
}
