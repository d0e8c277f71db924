//! Explanations of why tasks wait, and dry runs of changes.

pub(crate) mod drain;
pub(crate) mod dry_run;
pub(crate) mod filter_failures;
pub(crate) mod fixes;
mod limits;
pub(crate) mod report;
pub(crate) mod suggestions;
pub(crate) mod volume_move;
