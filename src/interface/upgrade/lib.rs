//! Replaces the program of one host's daemon. `swarmr upgrade` does that on one node after another.
//!
//! `host` performs the steps that a client requests, in the daemon or, over SSH, in a `subcommand`.
//! One of them starts the `switch`, a process of its own. That runs the new program on `trial`, and
//! installs it, as a file or a `package`, only after its `health` is confirmed. `process` and
//! `systemd` restart the daemon, `store` keeps artifacts and progress, and `tool` runs other programs.

mod health;
mod host;
mod package;
mod process;
mod store;
mod subcommand;
mod switch;
mod systemd;
mod tool;
mod trial;

pub use self::host::Host;
pub use self::subcommand::Subcommand;
