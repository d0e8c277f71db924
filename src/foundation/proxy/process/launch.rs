//! Starts a proxy process.

use std::ffi::OsString;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::{env, fs, io};

use swarmr_os::subprocess;
use tokio::process::Command;

use super::folder;

/// The environment variable that holds [`Launch::identity`], which the process reports back.
pub(super) const IDENTITY_VARIABLE: &str = "SWARMR_PROXY_IDENTITY";
/// The variables that affect logging. The daemon's others may hold credentials.
const INHERITED_VARIABLES: [&str; 4] = ["RUST_LOG", "RUST_BACKTRACE", "JOURNAL_STREAM", "NO_COLOR"];

/// How the daemon runs the proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// When started with `arguments`, it must call [`prepare`](super::prepare) with `folder`, and
    /// then [`serve`](super::serve).
    pub program: PathBuf,
    /// The program's name in process lists.
    pub name: OsString,
    pub arguments: Vec<OsString>,
    /// The absolute path of the folder of the control sockets.
    pub folder: PathBuf,
    /// The addresses on which the ports are bound.
    pub addresses: Vec<IpAddr>,
}

impl Launch {
    /// Returns a text that changes whenever the program's file is replaced or its arguments change.
    /// A version number would miss every fix for which nobody remembered to raise it.
    pub(super) fn identity(&self) -> io::Result<String> {
        let file = fs::metadata(&self.program)?;
        let file_id = (file.dev(), file.ino());
        let content = (file.len(), file.mtime(), file.mtime_nsec());
        Ok(format!("{file_id:?} {content:?} {:?}", self.arguments))
    }

    /// Starts a process, and returns the path of its control socket once it listens there.
    pub(super) async fn start(&self, identity: &str) -> io::Result<PathBuf> {
        let inherited = INHERITED_VARIABLES
            .iter()
            .filter_map(|it| Some((it, env::var_os(it)?)));
        let mut command = Command::new(&self.program);
        command.arg0(&self.name).args(&self.arguments);
        command
            .env_clear()
            .envs(inherited)
            .env(IDENTITY_VARIABLE, identity);
        let mut child = subprocess::spawn(&mut command)?;
        let socket = folder::socket_of(&self.folder, child.id().unwrap_or_default());
        let ready = subprocess::wait_until_ready(&mut child, || folder::connect(&socket));
        ready.await.inspect_err(|_| folder::remove(&socket))?;
        tokio::spawn(async move {
            if let Ok(status) = child.wait().await
                && !status.success()
            {
                tracing::warn!(%status, "a proxy process has ended");
            }
        });
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_changes_when_the_program_is_replaced_by_a_copy() {
        let folder = tempfile::tempdir().unwrap();
        let [program, copy] = ["program", "copy"].map(|name| folder.path().join(name));
        fs::write(&program, "code").unwrap();
        let launch = Launch {
            program: program.clone(),
            name: "program".into(),
            arguments: Vec::new(),
            folder: folder.path().to_owned(),
            addresses: Vec::new(),
        };
        let before = launch.identity().unwrap();
        assert_eq!(launch.identity().unwrap(), before);
        fs::copy(&program, &copy).unwrap();
        fs::rename(&copy, &program).unwrap();
        assert_ne!(launch.identity().unwrap(), before);
    }
}
