//! `swarmr upgrade-host`, which only swarmr itself runs. Other releases rely on its arguments.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use swarmr_protocol::upgrade::{UpgradeReport, UpgradeStep};
use swarmr_state::ClusterVersion;

use crate::host::Host;
use crate::process::Process;
use crate::switch;

pub(crate) const NAME: &str = "upgrade-host";
pub(crate) const LEVEL: &str = "level";
pub(crate) const SWITCH: &str = "switch";
const STEP: &str = "step";
const DEFAULT_STATE_DIR: &str = "/var/lib/swarmr";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subcommand {
    /// Prints the newest format level that this program supports.
    Level,
    /// Performs the step on standard input and prints its report, both as JSON. A client runs this
    /// over SSH, after it has copied `artifact` to the host.
    Step { socket: PathBuf, artifact: PathBuf },
    /// Performs the switch that has been ordered.
    Switch(Host),
}

impl Subcommand {
    /// Returns the subcommand if `arguments`, without the program's name, are one.
    pub fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        arguments.next().filter(|word| word == NAME)?;
        let subcommand = match arguments.next()?.to_str()? {
            LEVEL => Self::Level,
            STEP => Self::Step {
                socket: arguments.next()?.into(),
                artifact: arguments.next()?.into(),
            },
            SWITCH => Self::Switch(Host {
                socket: arguments.next()?.into(),
                state_dir: arguments.next()?.into(),
            }),
            _ => return None,
        };
        arguments.next().is_none().then_some(subcommand)
    }

    pub fn run(self) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        match self {
            Self::Level => println!("{}", ClusterVersion::NEWEST),
            Self::Step { socket, artifact } => {
                let step = serde_json::from_reader(io::stdin()).context("cannot read the step")?;
                let report = runtime.block_on(perform(socket, &artifact, step))?;
                serde_json::to_writer(io::stdout(), &report)?;
            }
            Self::Switch(host) => {
                // Signals to the daemon's process group, or to a login's, must not reach this.
                let _ = rustix::process::setsid();
                runtime.block_on(switch::run(&host))?;
            }
        }
        Ok(())
    }
}

async fn perform(socket: PathBuf, file: &Path, step: UpgradeStep) -> Result<UpgradeReport> {
    let mut host = Host {
        socket,
        state_dir: DEFAULT_STATE_DIR.into(),
    };
    match Process::behind(&host.client()).await {
        Ok(daemon) => host.state_dir = daemon.state_dir()?.unwrap_or(host.state_dir),
        // The progress says why there is no daemon.
        Err(_) if step == UpgradeStep::Progress => {}
        Err(error) => return Err(error),
    }
    if let UpgradeStep::Prepare(artifact) = step
        && !host.artifact_path(artifact.digest).exists()
    {
        host.store().import(file, artifact.digest)?;
    }
    host.perform(step).await
}
