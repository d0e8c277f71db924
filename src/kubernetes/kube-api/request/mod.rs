//! The parts of a request: its target, its parameters, and the format that it asks for.

mod continue_token;
mod format;
mod options;
mod params;
mod target;

pub(crate) use self::continue_token::ContinueToken;
pub(crate) use self::format::{Format, Representation};
pub(crate) use self::options::{DeleteOptions, ListOptions, Propagation, WriteOptions};
pub(crate) use self::params::Params;
pub(crate) use self::target::{ResourcePath, Target};
