//! Test hosts: several machines inside one, each with an engine of its own.
//!
//! A [`Host`] is a set of namespaces (network, mounts, host name, processes)
//! with a private `/run`, `/etc`, `/var/lib` and `/var/log`, joined to its
//! siblings by a bridge in a network namespace that holds nothing else. So the
//! machine underneath keeps its firewall, its engine and its files, and
//! [`Host::power_off`] is what it says: every process of the host dies at once
//! and its link is cut. [`Hosts`] owns them and leaves nothing behind, not even
//! when a test panics or is killed: each host ends with the pipe to its owner.
//!
//! Two environment variables apply to every set of hosts. `SWARMR_TEST_TOPOLOGY`
//! selects the [`Topology`]. `SWARMR_TEST_ENGINE` names a directory with `dockerd`
//! and its helper programs, which replace the installed ones;
//! `scripts/unpack-engine` creates such a directory.
//!
//! [`Local`] is the lighter kind: swarmr daemons as plain processes on
//! 127.0.0.1 with the fake engine. [`Machines`] are the heavier one: virtual
//! machines with kernels of their own.
//!
//! Used by the integration tests of `swarmr`, by `scripts/demo` and by the scripts
//! that measure on such hosts (`scripts/bench-*`). Everything here blocks; none of it is for async
//! code. It knows swarmr only by its command line and its socket.

mod apps;
mod bench;
mod bridge;
mod browser;
mod daemon;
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
mod play;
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
pub use bench::{Words, bench, needs_program};
pub use bridge::Client;
pub use browser::Browser;
pub use daemon::WEB_PORT;
pub use host::Host;
pub use hosts::{Hosts, Setup};
pub use images::{IMAGE_BROKEN, IMAGE_TOOLS, IMAGE_WEB_1, IMAGE_WEB_2, image_archive};
pub use ledger::Ledger;
pub use leftovers::sweep;
pub use link::{End, Link, Site};
pub use local::{Local, LocalNode};
pub use machines::{Machine, Machines};
pub use namespace::inside;
pub use output::Output;
pub use packages::unpacked;
pub use play::{Step, play};
pub use probe::Probe;
pub use process::Process;
pub use report::{Report, quantile};
pub use sleepers::Sleepers;
pub use swarm::config_body;
pub use terminal::Terminal;
pub use topology::Topology;
pub use wait::{eventually, patiently};
pub use window::Window;
