//! The files that processes of this host can write to without opening them again.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, FileType, Mode, StatxFlags};
use rustix::io::Errno;

/// Returns the inode numbers of the regular files that are open for writing, or have a shared mapping.
/// They are of all devices, because Btrfs shows different device numbers in `stat` and in `maps`.
pub(super) fn writable_inodes() -> io::Result<HashSet<u64>> {
    let mut inodes = HashSet::new();
    for process in fs::read_dir("/proc")? {
        let process = process?;
        let name = process.file_name();
        if name.as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            // In this order, a file is found even if it is mapped and closed meanwhile.
            skip_inaccessible(add_descriptors(&process.path(), &mut inodes))?;
            skip_inaccessible(add_mappings(&process.path(), &mut inodes))?;
        }
    }
    Ok(inodes)
}

/// A process may have exited, or be protected even from root.
fn skip_inaccessible(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::NOENT | Errno::SRCH | Errno::ACCESS | Errno::PERM) => Ok(()),
        _ => Err(error),
    })
}

fn add_descriptors(process: &Path, inodes: &mut HashSet<u64>) -> io::Result<()> {
    for link in fs::read_dir(process.join("fd"))? {
        let link = link?;
        // The link has the access mode of the descriptor.
        let is_writable = link
            .metadata()
            .is_ok_and(|stat| stat.mode() & Mode::WUSR.bits() != 0);
        let fields = StatxFlags::TYPE | StatxFlags::INO;
        // The flag keeps an unreachable file server from blocking the call.
        if is_writable
            && let Ok(stat) = rustix::fs::statx(CWD, link.path(), AtFlags::STATX_DONT_SYNC, fields)
            && FileType::from_raw_mode(stat.stx_mode.into()) == FileType::RegularFile
        {
            inodes.insert(stat.stx_ino);
        }
    }
    Ok(())
}

fn add_mappings(process: &Path, inodes: &mut HashSet<u64>) -> io::Result<()> {
    for line in String::from_utf8_lossy(&fs::read(process.join("maps"))?).lines() {
        // Addresses, permissions, offset, device, inode. A read-only mapping can be made writable.
        let mut fields = line.split_ascii_whitespace();
        if fields
            .nth(1)
            .is_some_and(|permissions| permissions.ends_with('s'))
        {
            inodes.extend(fields.nth(2).and_then(|inode| inode.parse::<u64>().ok()));
        }
    }
    Ok(())
}
