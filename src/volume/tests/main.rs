//! Copies and archives of real directory trees. The tests need root.
#![allow(clippy::unwrap_used)]

mod archives;
mod copies;
mod mirrors;
mod mounting;
mod tree;
