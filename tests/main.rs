//! The integration tests, in one binary.

mod api;
mod ci;
mod cli;
mod cluster;
mod dependencies;
mod formats;
mod levels;
mod limits;
mod links;
mod page;
mod parts;
mod real;
mod system;
mod tidy;
