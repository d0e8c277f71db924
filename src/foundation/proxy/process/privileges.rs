//! Gives up everything that the process has inherited from the daemon and does not need.

use std::{fs, io};

use nix::sys::prctl;
use nix::unistd::{Gid, Uid, User, geteuid, setgroups, setresgid, setresuid};
use rustix::process::{getpriority_process, setpriority_process};

/// The user and group ID of `nobody` on a host that does not define that user.
const NOBODY: u32 = 65_534;

/// Drops all privileges for good. Threads inherit the restrictions, so call it before starting any.
pub(super) fn drop_all() -> io::Result<()> {
    // The daemon's threads have a raised priority, so that nothing delays their heartbeats.
    if getpriority_process(None)? < 0 {
        setpriority_process(None, 0)?;
    }
    prctl::set_no_new_privs()?;
    if geteuid().is_root() {
        become_nobody()?;
    }
    // Otherwise other processes of the same user could read the keys from this one's memory. It
    // comes last, because changing the user resets it.
    Ok(prctl::set_dumpable(false)?)
}

fn become_nobody() -> io::Result<()> {
    let (uid, gid) = match User::from_name("nobody") {
        Ok(Some(user)) if !user.uid.is_root() && user.gid.as_raw() != 0 => (user.uid, user.gid),
        _ => (Uid::from_raw(NOBODY), Gid::from_raw(NOBODY)),
    };
    setgroups(&[])?;
    setresgid(gid, gid, gid)?;
    setresuid(uid, uid, uid)?;
    // The kernel clears the capabilities with the user, unless a service manager has told it not to.
    let status = fs::read_to_string("/proc/thread-self/status")?;
    let permitted = status.lines().find_map(|it| it.strip_prefix("CapPrm:"));
    match permitted.map(|bits| u64::from_str_radix(bits.trim(), 16)) {
        Some(Ok(0)) => Ok(()),
        _ => Err(io::Error::other(
            "capabilities survived the change of user: start the daemon without SecureBits",
        )),
    }
}
