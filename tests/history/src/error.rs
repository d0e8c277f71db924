//! The error for a history that is not linearizable.

use std::error::Error;
use std::fmt::{self, Display, Formatter};

use crate::{Action, Operation};

/// Maximum number of operations listed in a message.
const MAX_LISTED: usize = 8;

/// Operations that cannot be linearized together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotLinearizable {
    /// The register's value at that point, in the order that gets furthest.
    pub held: Option<u64>,
    /// The first operation cannot be placed, and the others block it.
    pub operations: Vec<Operation>,
}

impl Error for NotLinearizable {}

impl Display for NotLinearizable {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let held = DisplayValue(self.held);
        write!(
            formatter,
            "no order explains this of a register that held {held}"
        )?;
        for (number, operation) in self.operations.iter().take(MAX_LISTED).enumerate() {
            let before = if number == 0 { ':' } else { ';' };
            write!(formatter, "{before} {operation}")?;
        }
        match self.operations.len().saturating_sub(MAX_LISTED) {
            0 => Ok(()),
            more => write!(formatter, "; and {more} more"),
        }
    }
}

impl Display for Operation {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "client {} ", self.client)?;
        match (self.act, self.ended) {
            (Action::Write(value), _) => write!(formatter, "wrote {value}"),
            (Action::Read(value), Some(_)) => write!(formatter, "read {}", DisplayValue(value)),
            (Action::Read(_), None) => formatter.write_str("read"),
            (Action::Replace { from, to, done }, Some(_)) => {
                let replaced = if done {
                    "replaced"
                } else {
                    "could not replace"
                };
                write!(formatter, "{replaced} {from} by {to}")
            }
            (Action::Replace { from, to, .. }, None) => {
                write!(formatter, "tried to replace {from} by {to}")
            }
        }?;
        match self.ended {
            Some(ended) => write!(formatter, " (from {} to {ended})", self.began),
            None => write!(formatter, " (from {}, outcome unknown)", self.began),
        }
    }
}

struct DisplayValue(Option<u64>);

impl Display for DisplayValue {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(value) => write!(formatter, "{value}"),
            None => formatter.write_str("nothing"),
        }
    }
}
