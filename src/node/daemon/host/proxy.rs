//! The proxy process, which serves HTTP routes. It runs from the same binary, as
//! `swarmr proxy FOLDER LOG_LEVEL LOG_FORMAT`, and only the daemon starts it.

use std::ffi::OsString;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use swarmr_proxy::process::{Launch, prepare, serve};

use super::dataplane;
use crate::process::log_queue::LogQueue;
use crate::process::options::LogFormat;
use crate::process::{logging, runtimes};

/// The subcommand's name, which also identifies its processes.
const COMMAND: &str = "proxy";

/// Startup options of the proxy process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyOptions {
    /// The directory of its control socket.
    folder: PathBuf,
    log_level: String,
    log_format: LogFormat,
}

impl ProxyOptions {
    /// Returns the options if `arguments`, without the program's name, are those with which a daemon
    /// starts the process. Building the CLI's parser would take more memory than an idle proxy uses.
    pub fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        arguments.next().filter(|word| word == COMMAND)?;
        let options = Self {
            folder: Some(PathBuf::from(arguments.next()?)).filter(|it| it.is_absolute())?,
            log_level: arguments.next()?.into_string().ok()?,
            log_format: match arguments.next()?.to_str()? {
                "text" => LogFormat::Text,
                "json" => LogFormat::Json,
                _ => return None,
            },
        };
        arguments.next().is_none().then_some(options)
    }
}

/// Runs until a daemon retires the process, or a signal ends it.
pub fn run(options: &ProxyOptions) -> anyhow::Result<()> {
    runtimes::raise_file_limit();
    // The kernel has named the process "exe", after the path by which it was started.
    nix::sys::prctl::set_name(c"swarmr").context("cannot set the process's name")?;
    let socket = prepare(&options.folder).context("cannot start the proxy")?;
    let (queue, _flush) = LogQueue::start(std::io::stderr()).context("cannot start logging")?;
    logging::start_with(&options.log_level, options.log_format, queue)?;
    let runtime = runtimes::proxy().context("cannot start the async runtime")?;
    let served = runtime.block_on(serve(socket));
    runtime.shutdown_background();
    served.context("cannot serve routes")
}

/// Returns how the daemon runs the process.
pub(crate) fn launch(
    state_dir: &Path,
    log_level: &str,
    format: LogFormat,
) -> anyhow::Result<Launch> {
    let folder = std::path::absolute(state_dir.join(COMMAND))
        .context("cannot resolve the path of the state directory")?;
    let format = match format {
        LogFormat::Text => "text",
        LogFormat::Json => "json",
    };
    Ok(Launch {
        // The daemon's own executable, even if an upgrade has replaced or removed the file since.
        program: "/proc/self/exe".into(),
        name: dataplane::program()?.into(),
        arguments: vec![
            COMMAND.into(),
            folder.clone().into(),
            log_level.into(),
            format.into(),
        ],
        folder,
        addresses: vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_daemons_own_command_line_starts_a_proxy() {
        let launch = launch(Path::new("/state"), "debug", LogFormat::Json).unwrap();
        let expected = ProxyOptions {
            folder: "/state/proxy".into(),
            log_level: "debug".to_owned(),
            log_format: LogFormat::Json,
        };
        let parsed = ProxyOptions::parse(launch.arguments.into_iter());
        assert_eq!(parsed, Some(expected));
        for line in ["proxy", "proxy --help info text", "service /a info text"] {
            let words = line.split(' ').map(OsString::from);
            assert_eq!(ProxyOptions::parse(words), None, "{line}");
        }
    }
}
