//! Test hosts: several simulated machines on one real one, each with its own engine.
//!
//! A [`Host`] is a set of namespaces (network, mounts, host name, processes) with a private `/run`,
//! `/etc`, `/var/lib` and `/var/log`. It is joined to the other hosts by a bridge in an otherwise
//! empty network namespace. The underlying machine therefore keeps its firewall, its engine and its
//! files, and [`Host::power_off`] is realistic: every process of the host dies at once and its link
//! is cut. [`Hosts`] owns them and leaves nothing behind, even if a test panics or is killed,
//! because each host exits when the pipe to its owner closes.
//!
//! Two environment variables apply to every set of hosts. `SWARMR_TEST_TOPOLOGY` selects the
//! [`Topology`]. `SWARMR_TEST_ENGINE` names a directory with `dockerd` and its helper programs,
//! which replace the installed ones. `scripts/unpack-engine` creates such a directory.
//!
//! [`Local`] is a lighter alternative: swarmr daemons as plain processes on 127.0.0.1 with the fake
//! engine. [`Machines`] is a heavier one: virtual machines with their own kernels.
//!
//! The crate is used by the integration tests of `swarmr`, by `scripts/demo` and by the benchmarks
//! (`scripts/bench`). Everything here blocks and must not be called from async code. It uses
//! swarmr only through its command line and its socket.

mod apps;
mod bench;
mod bridge;
mod browser;
mod cases;
pub mod cluster;
mod daemon;
mod disk;
mod engine;
mod host;
mod hosts;
pub mod http;
mod images;
mod ledger;
mod leftovers;
mod link;
mod local;
mod machines;
mod namespace;
mod output;
mod packages;
mod postgres;
mod probe;
mod process;
mod report;
mod sleepers;
mod swarm;
mod terminal;
mod topology;
mod wait;
mod window;

pub use apps::Apps;
pub use bench::{ArgParser, bench, require_program};
pub use bridge::Client;
pub use browser::Browser;
pub use cases::{Case, Fixture, Observation, assert_cases, run_cases};
pub use daemon::WEB_PORT;
pub use disk::FileSystem;
pub use host::Host;
pub use hosts::{Hosts, Setup};
pub use images::{IMAGE_BROKEN, IMAGE_TOOLS, IMAGE_WEB_1, IMAGE_WEB_2, image_archive};
pub use ledger::Ledger;
pub use leftovers::sweep;
pub use link::{EngineHost, Link, LinkEnd};
pub use local::{Local, LocalNode};
pub use machines::{Machine, Machines};
pub use namespace::inside;
pub use output::Output;
pub use packages::{tool, unpack_package};
pub use postgres::{IMAGE_POSTGRES, Postgres, PostgresSession};
pub use probe::Probe;
pub use process::Process;
pub use report::{Report, quantile};
pub use sleepers::Sleepers;
pub use swarm::config_body;
pub use terminal::Terminal;
pub use topology::Topology;
pub use wait::{eventually, eventually_by_command, eventually_on_vm};
pub use window::Window;
