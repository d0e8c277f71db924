//! This node's named volumes. `catalog` lists, reports and removes them.

mod catalog;

use std::sync::Arc;

use super::board::Board;
use super::runtime::Runtime;

pub(crate) use catalog::described_volumes;

#[derive(Debug)]
pub(crate) struct Volumes {
    runtime: Arc<dyn Runtime>,
    board: Arc<Board>,
}

impl Volumes {
    pub(super) const fn new(runtime: Arc<dyn Runtime>, board: Arc<Board>) -> Self {
        Self { runtime, board }
    }
}
