//! Kept snapshots on nodes with the fake engine.
