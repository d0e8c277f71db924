//! Directory trees of volumes: incremental copies ([`sync`]), tar archives ([`archive`]), and the
//! preparation of mounts ([`open_sub_path`], [`set_group`]).
//!
//! All calls block, and the crate knows nothing about engines or clusters. Its input is untrusted:
//! a running container controls the trees that are read, and a peer or a user controls the streams.
//! Every path is therefore resolved one component at a time from an open directory, no symbolic
//! link is followed out of the tree, and all sizes are bounded.

pub mod archive;
mod budget;
mod chunks;
mod entry;
mod error;
pub mod fuzzing;
mod group;
mod inode;
mod path;
mod selection;
mod sub_path;
pub mod sync;
mod walk;
mod writer;

pub use error::{Error, Result};
pub use group::{open_to_all, set_group};
pub use sub_path::open_sub_path;
pub use sync::{copy_durably, flush_tree, has_reflinks, mirror, shares_blocks};
pub use walk::{TreeSize, TreeUsage, allocated, disk_usage, is_empty, tree_size};
