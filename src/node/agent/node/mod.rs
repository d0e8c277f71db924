//! Facts about this host and its container engine.

pub(crate) mod activity;
pub(crate) mod clock_check;
pub(crate) mod disk;
pub(crate) mod engine;
pub(crate) mod inventory;
pub(crate) mod paths;
