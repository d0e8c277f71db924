//! Deliberate replacement of running tasks: updates, rollbacks, drains and rebalancing.

pub(crate) mod batches;
pub(crate) mod deadline;
pub(crate) mod drain;
pub(crate) mod failure_policy;
pub(crate) mod flight;
pub(crate) mod handover;
pub(crate) mod probation;
pub(crate) mod rebalance;
pub(crate) mod steps;
pub(crate) mod strategy;
pub(crate) mod update;
