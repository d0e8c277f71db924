//! MessagePack with named fields, byte for byte as `rmp_serde::encode::write_named` writes it.
//!
//! `rmp_serde` is compiled again for every kind of input and output, and in every crate that calls it.
//! With several hundred types, that dominates the build time and the size of the program. This crate
//! has one serializer type and one deserializer type. Their generic entry points for nested values are
//! `#[inline(never)]`, and rustc reuses a dependency's instance of such a function at every
//! optimisation level.

mod decode;
mod encode;
#[cfg(test)]
mod tests;

pub use self::decode::{from_reader, from_slice};
pub use self::encode::{to_vec, to_writer};
