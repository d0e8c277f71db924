//! Names the person behind a connection to the socket, for the audit log.
//!
//! The account is the one that logged in, which the kernel keeps through `sudo` and `su`. Without
//! that it is the process's own, or for root the one that `sudo` reports. Several people may share
//! an account, so a client that uses SSH also states its user. Nothing verifies that name.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use nix::unistd::{Uid, User};
use swarmr_api_types::audit::SSH_USER_VARIABLE;
use tokio::net::unix::UCred;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Deadline for looking up an account, which may be in a directory service.
const LOOKUP_DEADLINE: Duration = Duration::from_secs(2);
const MAX_NAME_BYTES: usize = 64;

/// Returns `ACCOUNT`, or `USER as ACCOUNT`. Returns `None` for root, if the person is unknown.
pub(super) async fn behind(peer: UCred) -> Option<Arc<str>> {
    // The ID is 0, which has no directory, if the process is outside the daemon's namespace.
    let process = format!("/proc/{}", peer.pid().unwrap_or(0));
    // The host's accounts mean nothing in a container.
    if let Ok(theirs) = fs::read_link(format!("{process}/ns/pid"))
        && fs::read_link("/proc/self/ns/pid").is_ok_and(|ours| ours != theirs)
    {
        return None;
    }
    let login = fs::read_to_string(format!("{process}/loginuid")).unwrap_or_default();
    let uids = [login.trim().parse::<u32>().unwrap_or(0), peer.uid()];
    // The login UID of a process outside any login session is -1.
    let account = match uids.into_iter().find(|uid| !matches!(*uid, 0 | u32::MAX)) {
        Some(uid) => account_name(uid).await,
        None => None,
    };
    let environment = fs::read(format!("{process}/environ")).unwrap_or_default();
    let environment = String::from_utf8_lossy(&environment);
    describe(peer.uid(), account.as_deref(), &environment).map(Arc::from)
}

async fn account_name(uid: u32) -> Option<String> {
    let lookup = spawn_blocking(move || User::from_uid(Uid::from_raw(uid)));
    match timeout(LOOKUP_DEADLINE, lookup).await {
        Ok(Ok(Ok(Some(user)))) => Some(user.name),
        _ => None,
    }
}

/// `environment` has the process's variables, separated by zero bytes.
fn describe(uid: u32, account: Option<&str>, environment: &str) -> Option<String> {
    let variable = |name: &str| {
        let mut entries = environment.split('\0');
        entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
    };
    let account = account.or_else(|| variable("SUDO_USER").filter(|_| uid == 0));
    let account = account.filter(|name| is_person(name));
    let user = variable(SSH_USER_VARIABLE).filter(|name| is_person(name));
    match (user, account) {
        (Some(user), Some(account)) if user != account => Some(format!("{user} as {account}")),
        _ => account.or(user).map(str::to_owned),
    }
}

fn is_person(name: &str) -> bool {
    let is_allowed = |it: char| it.is_alphanumeric() || "._-+@\\".contains(it);
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name != "root" && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_that_logged_in_is_always_named() {
        for (uid, account, environment, expected) in [
            (0, None, "HOME=/root\0SWARMR_SSH_USER=root", None),
            (0, None, "SUDO_USER=ann\0", Some("ann")),
            (0, Some("ann"), "SUDO_USER=bob", Some("ann")),
            (0, None, "SWARMR_SSH_USER=ann", Some("ann")),
            (7, None, "SUDO_USER=ann", None),
            (7, Some("ann"), "SWARMR_SSH_USER=ann", Some("ann")),
            (7, Some("ci"), "SWARMR_SSH_USER=ann", Some("ann as ci")),
            (7, Some("ci"), "SWARMR_SSH_USER=ann) (", Some("ci")),
        ] {
            let person = describe(uid, account, environment);
            assert_eq!(person.as_deref(), expected, "{environment}");
        }
    }
}
