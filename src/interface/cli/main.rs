//! The `swarmr` program without the daemon, for computers that only manage clusters.

fn main() -> std::process::ExitCode {
    swarmr_io::build_info::set_commit(option_env!("SWARMR_COMMIT").unwrap_or_default());
    swarmr_cli::run_client_only()
}
