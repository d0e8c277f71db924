//! Copies and archives of real directory trees. The tests need root.
#![allow(clippy::unwrap_used)]

mod archives;
mod copies;
mod disk;
mod mirrors;
mod mounting;
mod replicas;
mod tree;
mod watches;
