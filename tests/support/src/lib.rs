//! Helpers for the tests of every crate. Those that need hosts or engines are in `testhosts`.

pub mod golden_file;
pub mod manual;
pub mod nftables;
pub mod routed_stack;
mod wait;

pub use wait::WaitLimit;
