//! Data plane processes whose directory was deleted. No daemon can reach such a process, but it
//! still holds the ports and devices that its replacement needs.

use std::fs;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::{Instant, sleep};

use super::Launch;

const EXIT_DEADLINE: Duration = Duration::from_secs(5);
const EXIT_POLL: Duration = Duration::from_millis(10);

/// Kills the processes that were started for `launch`'s directory, if that no longer exists.
pub(super) async fn kill_all(launch: &Launch) {
    if !matches!(launch.folder.try_exists(), Ok(false)) {
        return;
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let orphans: Vec<i32> = pids.filter(|pid| matches_launch(launch, *pid)).collect();
    let deadline = Instant::now() + EXIT_DEADLINE;
    for pid in orphans {
        tracing::warn!(
            pid,
            "replacing a data plane process whose directory was deleted"
        );
        // It may be gone already.
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        while matches_launch(launch, pid) && Instant::now() < deadline {
            sleep(EXIT_POLL).await;
        }
    }
}

/// Returns whether a process was started with `launch`'s subcommand and directory, in this network
/// namespace. Daemons in other namespaces may use the same path.
fn matches_launch(launch: &Launch, pid: i32) -> bool {
    let Some(expected) = launch.arguments.get(..2) else {
        return false;
    };
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let words = line.split(|byte| *byte == 0).skip(1).take(expected.len());
    let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    words.eq(expected.iter().map(|word| word.as_encoded_bytes()))
        && network(&pid.to_string()).is_some_and(|it| network("thread-self") == Some(it))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    async fn only_the_process_of_a_deleted_directory_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let [mut own, mut other] = [(); 2].map(|()| {
            let launch = Launch {
                program: "sleep".into(),
                arguments: vec!["600".into(), format!("0.{}", rand::random::<u64>()).into()],
                folder: folder.path().to_owned(),
            };
            let mut command = Command::new(&launch.program);
            let process = command.args(&launch.arguments).kill_on_drop(true).spawn();
            (launch, process.unwrap())
        });
        // A new process has no command line until it has been loaded.
        let pid = own.1.id().unwrap() as i32;
        let deadline = Instant::now() + 12 * EXIT_DEADLINE;
        while !matches_launch(&own.0, pid) && Instant::now() < deadline {
            sleep(EXIT_POLL).await;
        }
        kill_all(&own.0).await;
        assert!(own.1.try_wait().unwrap().is_none());
        drop(folder);
        kill_all(&own.0).await;
        assert_eq!(own.1.wait().await.unwrap().signal(), Some(9));
        assert!(other.1.try_wait().unwrap().is_none());
    }
}
