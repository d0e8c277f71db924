//! The logs of containers: their default rotation, and reading them.

use std::fs;
use std::path::Path;

use bollard::container::LogOutput;
use bollard::models::HostConfigLogConfig;
use bollard::query_parameters::LogsOptionsBuilder;
use futures::{StreamExt as _, TryStreamExt as _};
use swarmr_runtime::{LogEntry, LogStream};

use crate::Client;
use crate::error::{Call, runtime_error};
use crate::settings::MAX_SIZE;

/// The engine's default driver, and the only one that has no limit by default.
pub(crate) const JSON_FILE: &str = "json-file";
/// The same limits as the kubelet's.
const ROTATION: [(&str, &str); 2] = [(MAX_SIZE, "10m"), ("max-file", "5")];

/// Limits a container's log, unless `config` names a driver or has a limit.
pub(crate) fn add_rotation(config: &mut HostConfigLogConfig) {
    let options = config.config.get_or_insert_default();
    if config.typ.is_some() || options.contains_key(MAX_SIZE) {
        return;
    }
    config.typ = Some(JSON_FILE.to_owned());
    for (name, value) in ROTATION {
        options.entry(name.to_owned()).or_insert(value.to_owned());
    }
}

/// Returns the size of the logs in a container's directory, including rotated files and the cache of
/// remote drivers. Performs blocking I/O.
pub(crate) fn bytes_in(directory: &Path) -> u64 {
    let listings = [
        fs::read_dir(directory),
        fs::read_dir(directory.join("local-logs")),
    ];
    let files = listings.into_iter().flatten().flatten().flatten();
    files
        .filter(|file| file.file_name().to_string_lossy().contains(".log"))
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .sum()
}

/// `tail` is a number of entries, or `all`.
pub(crate) fn read(client: &Client, container: &str, tail: &str) -> LogStream {
    let options = LogsOptionsBuilder::default()
        .stdout(true)
        .stderr(true)
        .tail(tail)
        .timestamps(true);
    let outputs = client.bollard.logs(container, Some(options.build()));
    let entries = outputs.map_ok(|output| LogEntry {
        is_stderr: matches!(output, LogOutput::StdErr { .. }),
        bytes: output.into_bytes(),
    });
    entries
        .map_err(|error| runtime_error(Call::Container, error))
        .boxed()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rotation_is_added_only_without_a_driver_and_a_limit() {
        let rotated = |config| {
            let mut config = serde_json::from_value(config).unwrap();
            add_rotation(&mut config);
            serde_json::to_value(config).unwrap()
        };
        assert_eq!(
            rotated(json!({"Config": {"tag": "a"}})),
            json!({"Type": "json-file", "Config": {"tag": "a", "max-size": "10m", "max-file": "5"}})
        );
        for own in [
            json!({"Type": "syslog", "Config": {}}),
            json!({"Config": {"max-size": "1g"}}),
        ] {
            assert_eq!(rotated(own.clone()), own);
        }
    }
}
