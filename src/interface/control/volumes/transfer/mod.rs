//! The steps of a backup or a restore, as conversations with a volume's node. `operations` orders them.
//!
//! `staging` has a node copy new content and swap it in, and `settle` makes the state follow.

mod settle;
mod staging;
mod stream;
mod top_folder;

pub(crate) use self::settle::{commit, settle};
pub use self::staging::Upload;
pub(crate) use self::staging::{Progress, Staged, Staging, keeps_replaced, undo};
pub(crate) use self::stream::{NodeStream, node_unreachable, out_of_order};
pub(crate) use self::top_folder::strip_message;
