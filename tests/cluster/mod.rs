//! Tests of daemon processes with the fake engine, driven through the CLI and through the Docker
//! API on their sockets.
//!
//! Each test creates its own daemons and shares nothing with the others. `helpers` reads a cluster's
//! state; `refusal` checks the errors for bad input.

mod autopilot;
mod autoscale;
mod backups;
mod bad_input;
mod certificates;
mod clocks;
mod conditions;
mod disks;
mod emergency;
mod failover;
mod forming;
mod fuzz;
mod health_status;
pub(crate) mod helpers;
mod host_setup;
mod import;
mod jobs;
mod joining;
mod kubernetes;
mod leaving;
mod limits;
mod loads;
mod locking;
mod machines;
mod namespaces;
mod operations;
mod peer_client;
mod peer_permissions;
mod quorum;
pub(crate) mod random;
mod reads;
mod refusal;
mod registries;
mod releases;
mod remote;
pub(crate) mod replicas;
mod rescue;
mod restart;
mod retained_logs;
mod roles;
mod rollout;
mod rounds;
mod routes;
mod services;
mod shipping_from_source;
mod shutdown;
mod snapshots;
mod stack_history;
mod stacks;
mod tasks;
mod templates;
mod tokens;
mod traefik_labels;
mod twins;
pub(crate) mod upgrade;
mod upgrade_command;
mod users;
mod volume_archives;
mod volume_deletion;
mod volumes;
mod waiting;
mod watchdog;
mod webhooks;
