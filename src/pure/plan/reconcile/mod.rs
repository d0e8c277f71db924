//! The reconciliation of one service's tasks with its spec.

pub(crate) mod budget;
pub(crate) mod depends;
pub(crate) mod enforce;
pub(crate) mod gate;
pub(crate) mod global;
pub(crate) mod job;
pub(crate) mod migration;
pub(crate) mod node_loss;
pub(crate) mod operation;
pub(crate) mod ordered;
pub(crate) mod reap;
pub(crate) mod reconciler;
pub(crate) mod replicas;
pub(crate) mod restart;
pub(crate) mod rollout;
pub(crate) mod scheduler;
mod spec_change;
pub(crate) mod stopped;
mod task_index;
pub(crate) mod volumes;
pub(crate) mod wait;
pub(crate) mod workload;
