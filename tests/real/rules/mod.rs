//! Verifies each rule of the planner once on three real engines. The checks use the engines'
//! containers and HTTP responses, never swarmr's own view.
//!
//! Several subjects share a cluster. Their rules run in sequence, and each is cleaned up completely.
//! `scripts/test` runs a subject's `RULES`, which cover each feature once, and `--full` adds its
//! `EXTENDED_RULES`.

mod canary;
mod etcd;
mod jobs;
mod journal;
mod moves;
mod ordering;
mod pods;
mod probes;
mod resources;
mod rollouts;
mod schedules;
mod scheduling;
mod sharing;
mod starting;
mod task_files;
mod test_cluster;
mod web;

use anyhow::Result;
use test_cluster::TestCluster;

/// A rule's name and the function that verifies it. The function returns what it observed.
type Rule = (&'static str, fn(&TestCluster) -> Result<String>);
