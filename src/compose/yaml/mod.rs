//! YAML parsing and serialization.

mod read;
mod write;

pub(crate) use read::documents;
#[cfg(test)]
pub(crate) use read::read;
pub(crate) use write::write;
