//! Daemons as processes, with the fake engine, driven as anybody would: by the command line and by
//! Docker's API on their sockets.
//!
//! Each test makes the daemons it needs and shares nothing with the others. `look` reads what a
//! cluster says of itself; `refusal` judges bad input.

mod autopilot;
mod autoscale;
mod bad_input;
mod certificates;
mod disks;
mod emergency;
mod failover;
mod forming;
mod fuzz;
mod host_setup;
mod import;
mod jobs;
mod joining;
mod leaving;
mod loads;
mod locking;
mod look;
mod machines;
mod operations;
mod quorum;
mod random;
mod reads;
mod refusal;
mod registries;
mod remote;
mod rescue;
mod restart;
mod rights;
mod roles;
mod rollout;
mod rounds;
mod services;
mod shutdown;
mod snapshots;
mod stacks;
mod tasks;
mod templates;
mod tokens;
mod twins;
pub(crate) mod upgrade;
mod visitor;
mod volume_archives;
mod volumes;
mod waiting;
mod webhooks;
