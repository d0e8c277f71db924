//! YAML parsing and serialization.

mod json;
mod read;
mod write;

pub use json::to_yaml;
pub(crate) use read::documents;
#[cfg(test)]
pub(crate) use read::read;
pub(crate) use write::write;
