//! The files that processes of this host can write to without opening them again.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, StatxFlags};
use rustix::io::Errno;

/// Returns the inode numbers of the regular files that are open for writing, or have a shared mapping.
/// They are of all devices, because Btrfs shows different device numbers in `stat` and in `maps`.
pub(super) fn writable_inodes() -> io::Result<HashSet<u64>> {
    let mut inodes = HashSet::new();
    for process in processes()? {
        // In this order, a file is found even if it is mapped and closed meanwhile.
        skip_inaccessible(visit_descriptors(&process, |inode, _| {
            inodes.insert(inode);
        }))?;
        skip_inaccessible(add_mappings(&process, &mut inodes))?;
    }
    Ok(inodes)
}

/// The `fdinfo` paths of the descriptors that are open for writing, by inode number.
#[derive(Debug)]
pub(super) struct WritableDescriptors(HashMap<u64, Vec<PathBuf>>);

impl WritableDescriptors {
    pub(super) fn list() -> io::Result<Self> {
        let mut paths: HashMap<u64, Vec<PathBuf>> = HashMap::new();
        for process in processes()? {
            skip_inaccessible(visit_descriptors(&process, |inode, descriptor| {
                let path = process.join("fdinfo").join(descriptor);
                paths.entry(inode).or_default().push(path);
            }))?;
        }
        Ok(Self(paths))
    }

    /// Whether one of them is still open on `inode` with `O_DIRECT`.
    pub(super) fn has_direct(&self, inode: u64) -> bool {
        let paths = self.0.get(&inode).into_iter().flatten();
        paths
            .filter_map(|path| open_flags(path))
            .any(|flags| flags.contains(OFlags::DIRECT))
    }
}

fn open_flags(fdinfo: &Path) -> Option<OFlags> {
    let text = fs::read_to_string(fdinfo).ok()?;
    let octal = text.lines().find_map(|line| line.strip_prefix("flags:"))?;
    let bits = u32::from_str_radix(octal.trim(), 8).ok()?;
    Some(OFlags::from_bits_retain(bits))
}

fn processes() -> io::Result<Vec<PathBuf>> {
    let mut processes = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let name = entry.file_name();
        if name.as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            processes.push(entry.path());
        }
    }
    Ok(processes)
}

/// A process may have exited, or be protected even from root.
fn skip_inaccessible(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::NOENT | Errno::SRCH | Errno::ACCESS | Errno::PERM) => Ok(()),
        _ => Err(error),
    })
}

/// Calls `visit` with the inode number and the name of each writable descriptor of a regular file.
fn visit_descriptors(process: &Path, mut visit: impl FnMut(u64, &OsStr)) -> io::Result<()> {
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
            visit(stat.stx_ino, &link.file_name());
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
