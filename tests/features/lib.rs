//! An empty crate that depends on all shared libraries, and is a dev-dependency of the crates in `src`.
//!
//! Cargo selects a library's features by the packages that one command builds. Without this crate,
//! `cargo test --package A` would compile most libraries again after `cargo test --workspace`, and again
//! for package B.
