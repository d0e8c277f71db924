//! The Git commit of a stack's directory, from the user's own `git`.

use std::process::Stdio;
use std::time::Duration;

use swarmr_spec::release::GitCommit;
use tokio::process::Command;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(10);

/// Returns `None` outside a repository, before its first commit, and without `git`.
pub(super) async fn commit_of(directory: &str) -> Option<GitCommit> {
    let status = Command::new("git")
        .args(["--no-optional-locks", "status", "--porcelain=v2"])
        .args(["--branch", "--no-ahead-behind"])
        .current_dir(directory)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(DEADLINE, status).await.ok()?.ok()?;
    parse_status(&String::from_utf8_lossy(&output.stdout)).filter(|_| output.status.success())
}

fn parse_status(status: &str) -> Option<GitCommit> {
    let commit = status
        .lines()
        .find_map(|line| line.strip_prefix("# branch.oid "))?;
    let commit = GitCommit {
        commit: commit.to_owned(),
        dirty: status.lines().any(|line| !line.starts_with('#')),
    };
    commit.is_valid().then_some(commit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_gives_the_commit_and_whether_the_tree_is_dirty() {
        let short = |status: &str| parse_status(status).map(|it| it.short());
        let clean = "# branch.oid 623fff8c0a1b2c3d4e5f60718293a4b5c6d7e8f9\n# branch.head main\n";
        assert_eq!(short(clean).as_deref(), Some("623fff8"));
        let untracked = format!("{clean}? new.py\n");
        assert_eq!(short(&untracked).as_deref(), Some("623fff8-dirty"));
        assert_eq!(short("# branch.oid (initial)\n# branch.head main\n"), None);
    }
}
