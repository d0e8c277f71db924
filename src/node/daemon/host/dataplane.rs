//! The data plane process, which holds the sockets that must survive a daemon restart. It runs from
//! the same binary, and the daemon starts and configures it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use swarmr_net::dataplane::{Launch, serve};
use tokio_util::sync::CancellationToken;

use crate::process::options::LogFormat;
use crate::process::{logging, socket};

/// The subcommand's name, which also identifies its processes.
const COMMAND: &str = "dataplane";

/// Startup options of the data plane process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataplaneOptions {
    /// The directory of its control socket.
    pub folder: PathBuf,
    pub log_level: String,
    pub log_format: LogFormat,
}

/// Runs until a daemon or a signal stops it.
pub fn run(options: &DataplaneOptions) -> anyhow::Result<()> {
    // Start a new session, so that signals to the daemon's session do not stop this process.
    if let Err(error) = nix::unistd::setsid() {
        eprintln!("swarmr: cannot start a new session (setsid): {error}");
    }
    logging::start(&options.log_level, options.log_format)?;
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the async runtime")?
        .block_on(async {
            let stop = CancellationToken::new();
            let signalled = stop.clone();
            let signals = tokio::spawn(async move {
                if socket::wait_for_signal().await.is_ok() {
                    signalled.cancel();
                }
            });
            let served = serve(&options.folder, stop).await;
            signals.abort();
            served.context("cannot serve DNS and published ports")
        })
}

/// Returns the command with which the daemon starts the process.
pub(crate) fn launch(
    state_dir: &Path,
    log_level: &str,
    format: LogFormat,
) -> anyhow::Result<Launch> {
    let folder = state_dir.join(COMMAND);
    let args: [OsString; 6] = [
        COMMAND.into(),
        folder.clone().into(),
        "--log-level".into(),
        log_level.into(),
        "--log-format".into(),
        match format {
            LogFormat::Text => "text".into(),
            LogFormat::Json => "json".into(),
        },
    ];
    Ok(Launch {
        program: program()?,
        arguments: args.to_vec(),
        folder,
    })
}

/// Returns the path of this executable. After an upgrade, that is the new binary.
pub(super) fn program() -> anyhow::Result<PathBuf> {
    let path = std::env::current_exe().context("cannot find the path of the swarmr executable")?;
    let replaced = path
        .to_str()
        .and_then(|path| path.strip_suffix(" (deleted)"));
    Ok(replaced.map_or_else(|| path.clone(), PathBuf::from))
}
