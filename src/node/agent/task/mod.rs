//! One task's configuration, status and next action.

pub(crate) mod config;
pub mod devices;
pub(crate) mod disruptions;
pub(crate) mod fence;
pub(crate) mod files;
pub(crate) mod idle;
pub(crate) mod pod;
pub(crate) mod record;
pub(crate) mod status_table;
pub(crate) mod step;
pub(crate) mod values;
pub(crate) mod workload;
