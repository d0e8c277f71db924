//! What is wrong with what a user wrote: every problem at once, each with what is allowed and what
//! to do. Called by the API before anything is proposed, and by the CLI before it asks.
//!
//! A probable mistake that Docker Swarm accepts is a warning, not a problem.

mod affinity;
mod autoscale;
mod extension;
mod files;
mod host;
mod ignored;
mod inventory;
mod job;
mod launch;
mod mounts;
mod objects;
mod ports;
mod service;
mod shown;
mod start;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Nanos;

pub use files::{template_warnings, validate_config, validate_secret};
pub use launch::allow_stored;
pub use objects::{network_warnings, validate_local_network, validate_network, validate_node};
pub use service::{validate, warnings};
pub(crate) use shown::quoted;
pub use shown::quoted_with;

/// Docker's floor: a container below it does not start.
pub const MIN_MEMORY_BYTES: i64 = 4 << 20;
/// A thousandth of a CPU.
pub const MIN_NANO_CPUS: i64 = 1_000_000;
/// As many CPUs as Linux knows on one machine.
pub const MAX_NANO_CPUS: i64 = 8_192_000_000_000;
/// Tasks of one service at once. All managers hold all of them in memory, and a slip of the finger must not fill it.
pub const MAX_REPLICAS: u64 = 100_000;
/// Most bytes that a config holds.
pub const MAX_CONFIG_BYTES: usize = 1_000 << 10;
/// A secret is smaller than this.
pub const SECRET_BYTES_LIMIT: usize = 500 << 10;
const MAX_LABEL_LENGTH: usize = 63;
const MAX_FILE_NAME_LENGTH: usize = 64;

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// Where: a path of field names as the API spells them.
    pub field: String,
    pub got: String,
    /// What would be right.
    pub allowed: String,
    /// What to do next.
    pub fix: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: got {}: {}", self.field, self.got, self.allowed)?;
        if self.fix.is_empty() {
            Ok(())
        } else {
            write!(f, "; {}", self.fix)
        }
    }
}

#[derive(Default)]
struct Findings {
    problems: Vec<Problem>,
    warnings: Vec<Problem>,
}

impl Findings {
    fn add(&mut self, field: impl Into<String>, got: String, allowed: &str, fix: &str) {
        self.problems.push(Problem {
            field: field.into(),
            got,
            allowed: allowed.to_owned(),
            fix: fix.to_owned(),
        });
    }

    fn warn(&mut self, field: impl Into<String>, got: String, allowed: &str, fix: &str) {
        self.leniently(|found| found.add(field, got, allowed, fix));
    }

    /// Runs a check whose problems are only warnings.
    fn leniently(&mut self, check: impl FnOnce(&mut Self)) {
        let mut found = Self::default();
        check(&mut found);
        self.warnings.append(&mut found.problems);
        self.warnings.append(&mut found.warnings);
    }

    /// A name that cannot be one; `is_allowed` says which characters names have.
    fn name(
        &mut self,
        field: impl Into<String>,
        name: &str,
        is_allowed: fn(char) -> bool,
        allowed: &str,
    ) {
        let got = quoted_with(name, is_allowed);
        self.add(field, got, allowed, "choose another name");
    }

    fn length(&mut self, field: impl Into<String>, length: Nanos) {
        if length.0 < 0 {
            self.add(
                field,
                format!("{} ns", length.0),
                "a duration is 0 or more",
                "give a positive duration such as 10s",
            );
        }
    }
}

fn is_name_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | '-')
}
