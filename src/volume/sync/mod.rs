//! Incremental copies of a tree over a byte stream.
//!
//! A [`Source`] and a [`Target`] run rounds, each on its own stream. A round sends what differs, down
//! to blocks of files, and ends when the target has verified its copy and written it to disk. Both
//! sides keep an index with block hashes between rounds, which only saves work: a new `Source` or
//! `Target` continues from whatever is on disk.

mod index;
mod patch;
mod source;
mod target;
pub(crate) mod wire;

pub use source::{Round, Source};
pub use target::{Progress, Summary, Target};
