//! The `swarmr` program, which runs the daemon, one of its helper processes or a client command.

use std::process::ExitCode;

use swarmr_agent::Inventory;
use swarmr_api_types::format::escape_controls;
use swarmr_cli::{DaemonArgs, DataplaneArgs, Parsed};
use swarmr_daemon::host::dataplane::{self, DataplaneOptions};
use swarmr_daemon::host::proxy::{self, ProxyOptions};
use swarmr_daemon::{DaemonOptions, LogFormat};
use swarmr_io::engine_address::EngineAddress;

/// Uses mimalloc because each published cluster state is allocated on one thread and freed on
/// others, a pattern that the C library's allocator handles slowly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    swarmr_io::build_info::set_commit(env!("SWARMR_COMMIT"));
    if let Some(options) = ProxyOptions::parse(std::env::args_os().skip(1)) {
        return finish(proxy::run(&options));
    }
    if let Some(subcommand) = swarmr_upgrade::Subcommand::parse(std::env::args_os().skip(1)) {
        return finish(subcommand.run());
    }
    match swarmr_cli::parse() {
        Parsed::Daemon(args) => run_daemon(*args),
        Parsed::Dataplane(args) => run_dataplane(args),
        Parsed::Client(command) => swarmr_cli::run(*command, swarmr_docker_api::openapi::document),
        Parsed::Done(code) => code,
    }
}

fn run_daemon(args: DaemonArgs) -> ExitCode {
    // Start a new session, so that closing the terminal does not stop the daemon.
    if args.detached
        && let Err(error) = nix::unistd::setsid()
    {
        eprintln!("swarmr: cannot start a new session (setsid): {error}");
    }
    let timeout = args.min_election_timeout;
    finish(swarmr_daemon::run_with_min_election_timeout(
        options(args),
        timeout,
    ))
}

fn run_dataplane(args: DataplaneArgs) -> ExitCode {
    finish(dataplane::run(&DataplaneOptions {
        folder: args.folder,
        log_level: args.log_level,
        log_format: log_format(args.log_json),
    }))
}

fn finish(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("swarmr: {}", escape_controls(&format!("{error:#}")));
            ExitCode::FAILURE
        }
    }
}

const fn log_format(json: bool) -> LogFormat {
    if json {
        LogFormat::Json
    } else {
        LogFormat::Text
    }
}

fn options(args: DaemonArgs) -> DaemonOptions {
    DaemonOptions {
        state_dir: args.state_dir,
        socket: args.socket,
        group: args.group,
        engine: match args.engine {
            EngineAddress::Unix(socket) => Some(socket),
            EngineAddress::Fake => None,
        },
        alongside_swarm: args.alongside_swarm,
        encrypt_in_user_space: args.encrypt_in_user_space,
        inventory: Inventory::new(args.generic_resources, args.device_kinds),
        certificate_life: args.certificate_life,
        metrics: args.metrics,
        traces: args.traces,
        log_level: args.log_level,
        log_format: log_format(args.log_json),
    }
}
