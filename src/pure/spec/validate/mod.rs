//! Spec validation. Reports all problems at once, each with the allowed values and a suggested fix.
//! The API calls it before proposing a change, and the CLI before sending a request.
//!
//! A probable mistake that Docker Swarm accepts produces only a warning, and the spec is accepted.

mod affinity;
mod alerts;
mod autoscale;
mod container;
mod drill;
mod extension;
mod files;
mod host;
mod ignored;
mod inventory;
mod job;
mod launch;
#[cfg(test)]
mod manual_tests;
mod mounts;
mod namespace;
mod network_policy;
mod objects;
mod pod;
mod ports;
mod probe;
mod protection;
mod quote;
mod rollout;
mod routes;
mod selector;
mod service;
mod start;
mod task_volumes;
#[cfg(test)]
mod tests;
mod workload;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::budget::Budget;
use crate::parse::ParseError;
use crate::service::{Labels, STACK_LABEL};

pub use files::{template_warnings, validate_config, validate_secret};
pub use launch::allow_stored;
pub use namespace::validate_namespace;
pub use network_policy::validate_network_policy;
pub use objects::{network_warnings, validate_local_network, validate_network, validate_node};
pub(crate) use quote::quoted;
pub use quote::quoted_with;
pub use selector::validate_selector_service;
pub use service::{validate, warnings};

/// Minimum memory limit or reservation, as in Docker. A container with less memory does not start.
pub const MIN_MEMORY_BYTES: i64 = 4 << 20;
/// Minimum CPU limit or reservation: a thousandth of a CPU.
pub const MIN_NANO_CPUS: i64 = 1_000_000;
/// The maximum number of CPUs that Linux supports on one host.
pub const MAX_NANO_CPUS: i64 = 8_192_000_000_000;
/// Maximum number of concurrent tasks per service. Every manager keeps all tasks in memory, so a
/// mistyped replica count could otherwise exhaust the managers' memory.
pub const MAX_REPLICAS: u64 = 100_000;
/// Maximum size of a config.
pub const MAX_CONFIG_BYTES: usize = 1_000 << 10;
/// Exclusive upper bound on the size of a secret.
pub const SECRET_BYTES_LIMIT: usize = 500 << 10;
const MAX_LABEL_LENGTH: usize = 63;
const MAX_FILE_NAME_LENGTH: usize = 64;
/// The limit for the objects of a stack, whose names have its prefix. Containers use the names without
/// it. With a task's suffix, such a name must still fit into the 255 bytes of a file name.
const MAX_STACK_OBJECT_NAME_LENGTH: usize = 160;

/// A validation error or warning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// Path of the field, with the API's field names.
    pub field: String,
    pub got: String,
    /// The allowed values, or the rule that was violated.
    pub allowed: String,
    /// The suggested fix.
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

impl ParseError {
    /// Converts the error to a problem of the field that holds the text.
    pub fn into_problem(self, field: impl Into<String>) -> Problem {
        Problem {
            field: field.into(),
            got: quoted(&self.got),
            allowed: format!("invalid {}: expected {}", self.what, self.allowed),
            fix: String::new(),
        }
    }
}

#[derive(Default)]
struct Findings {
    /// Whether the spec was created from a Kubernetes workload, which has Kubernetes' wider limits.
    is_workload: bool,
    /// Limits the work of checking templates.
    budget: Budget,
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
        self.as_warnings(|findings| findings.add(field, got, allowed, fix));
    }

    /// Runs `check` and records its errors as warnings.
    fn as_warnings(&mut self, check: impl FnOnce(&mut Self)) {
        let mut findings = Self {
            is_workload: self.is_workload,
            ..Self::default()
        };
        check(&mut findings);
        self.warnings.append(&mut findings.problems);
        self.warnings.append(&mut findings.warnings);
    }

    /// Reports an invalid name. `is_allowed` selects the valid characters.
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

    /// Reports a list that has more than `max` entries.
    fn at_most(&mut self, field: &str, count: usize, max: usize) {
        if count > max {
            let allowed = format!("expected at most {max}");
            self.add(field, format!("{count} entries"), &allowed, "remove some");
        }
    }

    /// Returns the limit for a list of a task's volumes, mounts, files or ports.
    const fn list_limit(&self, base_limit: usize) -> usize {
        if self.is_workload {
            16 * base_limit
        } else {
            base_limit
        }
    }

    /// Reports the second use of a `what` that must be unique.
    fn repeated(&mut self, field: String, got: String, what: &str) {
        let allowed = format!("each {what} can be used only once");
        self.add(
            field,
            format!("{got} again"),
            &allowed,
            "change or remove one of them",
        );
    }

    fn labels(&mut self, labels: &Labels) {
        if labels.contains_key("") {
            let got = "an empty name".to_owned();
            self.add(
                "Labels",
                got,
                "expected name=value",
                "give the label a name",
            );
        }
    }

    fn non_negative_duration(&mut self, field: impl Into<String>, duration: Nanos) {
        if duration.0 < 0 {
            self.add(
                field,
                format!("{} ns", duration.0),
                "expected a duration of 0 or more",
                "use a duration such as 10s",
            );
        }
    }
}

/// Returns whether `text` is a DNS label in lower case.
pub fn is_dns_label(text: &str) -> bool {
    (1..=MAX_LABEL_LENGTH).contains(&text.len())
        && text
            .chars()
            .all(|char| matches!(char, 'a'..='z' | '0'..='9' | '-'))
        && !text.starts_with('-')
        && !text.ends_with('-')
}

/// Returns the greatest length of the name of an object with these labels. `alone` is Docker's limit.
fn name_limit(labels: &Labels, alone: usize) -> usize {
    if labels.contains_key(STACK_LABEL) {
        MAX_STACK_OBJECT_NAME_LENGTH
    } else {
        alone
    }
}

pub(crate) fn is_name_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | '-')
}
