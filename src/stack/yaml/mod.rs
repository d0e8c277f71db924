//! YAML as text and as values.

mod read;
mod write;

pub(super) use read::documents;
#[cfg(test)]
pub(super) use read::read;
pub(super) use write::write;
