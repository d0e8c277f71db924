//! A service's settings for drills, and the names of a drill's temporary objects.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::namespace::qualify;
use crate::nullable::{is_default, nullable};
use crate::protection::SnapshotCommand;
use crate::{Nanos, ServiceSpec};

/// The label of a drill's service that names the service of which it is a copy.
pub const ORIGINAL_LABEL: &str = "io.swarmr.drill.original";
const MARKER: &str = "swarmr-drill-";
const ATTEMPT_DIGITS: usize = 8;

/// How `swarmr backup test` tests a service. Changing it replaces no task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupTest {
    /// A program and its arguments, which must exit with 0 in the main container of the service's copy.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    /// A cron expression in UTC, for drills of the service's whole stack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// How long the copy may take to become healthy, and then its command. Defaults to 5 minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Nanos>,
    /// Whether a copy starts. By default it does if it has a command, or writes to a backed-up volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<bool>,
}

impl BackupTest {
    pub fn timeout(&self) -> Nanos {
        self.timeout.unwrap_or(SnapshotCommand::DEFAULT_TIMEOUT)
    }
}

impl ServiceSpec {
    /// Returns whether this is a drill's copy or a one-off job, whose state is not the cluster's health.
    pub fn is_temporary(&self) -> bool {
        is_drill_object(&self.name) || self.is_one_off()
    }

    pub fn backup_test(&self) -> Option<&BackupTest> {
        self.swarmr.as_ref()?.backup_test.as_deref()
    }
}

/// Returns the name of an object that one attempt at a drill creates.
pub fn temporary_name(namespace: &str, attempt: u32, name: &str) -> String {
    qualify(
        namespace,
        &format!("{MARKER}{attempt:0ATTEMPT_DIGITS$x}-{name}"),
    )
}

/// Returns the attempt that created the service, network or volume of this name.
pub fn attempt_of(name: &str) -> Option<u32> {
    let rest = name
        .strip_prefix(MARKER)
        .or_else(|| name.split_once('_')?.1.strip_prefix(MARKER))?;
    let (digits, _) = rest
        .split_once('-')
        .filter(|it| it.0.len() == ATTEMPT_DIGITS)?;
    u32::from_str_radix(digits, 16).ok()
}

pub fn is_drill_object(name: &str) -> bool {
    attempt_of(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_names_belong_to_a_drill() {
        for namespace in ["default", "team"] {
            assert_eq!(
                attempt_of(&temporary_name(namespace, 42, "shop_data")),
                Some(42)
            );
        }
        for name in [
            "shop_data",
            "swarmr-drill-1-data",
            "swarmr-drill-database-1",
            "my-swarmr-drill-0000002a-data",
        ] {
            assert!(!is_drill_object(name), "{name}");
        }
    }
}
