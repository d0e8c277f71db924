//! The systemd unit that runs a daemon.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::tool;

/// Above the unit's own limit for stopping.
const DEADLINE: Duration = Duration::from_secs(120);
/// A reboot empties this directory.
const RUNTIME_UNITS: &str = "/run/systemd/system";
/// Drop-in files apply in the order of their names, and the last `ExecStart` counts.
const DROP_IN: &str = "zz-swarmr-upgrade.conf";

#[derive(Debug)]
pub(crate) struct Unit {
    pub(crate) name: String,
}

impl Unit {
    /// Returns the unit whose main process is `pid`, if there is one.
    pub(crate) async fn of(pid: i32) -> Result<Option<Self>> {
        let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        let name = unit_in(&cgroups).filter(|_| Path::new(RUNTIME_UNITS).is_dir());
        let Some(name) = name else { return Ok(None) };
        let unit = Self {
            name: name.to_owned(),
        };
        if unit.main_pid().await? != Some(pid) {
            return Ok(None);
        }
        ensure!(
            unit.property("KillMode").await? == "process",
            "a restart of {name} would kill the processes that carry traffic: set KillMode=process in it"
        );
        Ok(Some(unit))
    }

    pub(crate) async fn main_pid(&self) -> Result<Option<i32>> {
        let pid = self.property("MainPID").await?.parse().ok();
        Ok(pid.filter(|pid| *pid > 0))
    }

    /// Restarts the unit with its own command line.
    pub(crate) async fn restart(&self) -> Result<()> {
        self.remove_drop_in().await?;
        systemctl(&["restart", &self.name]).await.map(drop)
    }

    /// Restarts the unit with another command line, which applies only to this start. If that
    /// process exits, systemd starts the installed program.
    pub(crate) async fn restart_once_with(
        &self,
        program: &Path,
        arguments: &[OsString],
    ) -> Result<Option<i32>> {
        let path = self.drop_in();
        let what = || format!("cannot write {}", path.display());
        fs::create_dir_all(path.parent().with_context(what)?).with_context(what)?;
        fs::write(&path, drop_in_text(program, arguments)?).with_context(what)?;
        systemctl(&["daemon-reload"]).await?;
        systemctl(&["restart", &self.name]).await?;
        let pid = self.main_pid().await?;
        self.remove_drop_in().await?;
        Ok(pid)
    }

    fn drop_in(&self) -> PathBuf {
        Path::new(RUNTIME_UNITS).join(format!("{}.d/{DROP_IN}", self.name))
    }

    async fn remove_drop_in(&self) -> Result<()> {
        let path = self.drop_in();
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
            systemctl(&["daemon-reload"]).await?;
        }
        Ok(())
    }

    async fn property(&self, name: &str) -> Result<String> {
        systemctl(&["show", "--value", "--property", name, &self.name]).await
    }
}

async fn systemctl(arguments: &[&str]) -> Result<String> {
    tool::run(tool::command("systemctl").args(arguments), DEADLINE).await
}

/// Finds the service in the text of `/proc/PID/cgroup`.
fn unit_in(cgroups: &str) -> Option<&str> {
    let mut parts = cgroups.lines().flat_map(|line| line.rsplit('/'));
    parts.find(|part| part.ends_with(".service"))
}

fn drop_in_text(program: &Path, arguments: &[OsString]) -> Result<String> {
    let mut text = "[Service]\nExecStart=\nExecStart=".to_owned();
    for word in [program.as_os_str()]
        .into_iter()
        .chain(arguments.iter().map(OsString::as_os_str))
    {
        let word = word
            .to_str()
            .context("the daemon's command line is not UTF-8")?;
        text.push_str(&swarmr_os::systemd::quote(word));
        text.push(' ');
    }
    text.pop();
    Ok(text + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_is_found_in_both_cgroup_versions() {
        assert_eq!(
            unit_in("0::/system.slice/swarmr.service\n"),
            Some("swarmr.service")
        );
        let v1 = "5:freezer:/\n1:name=systemd:/system.slice/other.service/main\n";
        assert_eq!(unit_in(v1), Some("other.service"));
        assert_eq!(unit_in("0::/user.slice/session-3.scope\n"), None);
    }

    #[test]
    fn the_trial_gets_the_daemons_arguments() {
        let arguments = ["daemon", "--state-dir", "/a b", "50%"].map(OsString::from);
        assert_eq!(
            drop_in_text(Path::new("/new/swarmr"), &arguments).unwrap(),
            "[Service]\nExecStart=\nExecStart=/new/swarmr daemon --state-dir \"/a b\" 50%%\n"
        );
    }
}
