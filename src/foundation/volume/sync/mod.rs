//! Incremental copies of a tree, over a byte stream or, with [`Mirror`], on one host.
//!
//! A [`Source`] and a [`Target`] copy a tree in rounds, each on its own stream. In a round, the
//! source sends the entries and file blocks that differ, and the target verifies its copy and
//! flushes it to disk. Between rounds, both sides keep an index with block hashes. The index is
//! only a cache: a new `Source` or `Target` continues from whatever is on disk.

mod checksums;
mod extents;
mod flush;
mod index;
mod mirror;
mod open_files;
mod patch;
mod ranges;
mod scrub;
mod settle;
mod source;
mod target;
pub(crate) mod wire;

pub use checksums::{find_damaged_file, tree_stamp};
pub use flush::flush_tree;
pub use mirror::{
    Mirror, MirrorOptions, Preparation, copy_durably, has_reflinks, mirror, shares_blocks,
};
pub use source::{Round, Source};
pub use target::{Progress, Summary, Target};
pub use wire::PROTOCOL_VERSION;
