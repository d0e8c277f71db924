//! The binary encoding of the state, and compact representations of common values.

pub mod codec;
pub mod messages;
pub mod rare;
#[doc(hidden)]
pub mod round_trip;
pub mod text;
