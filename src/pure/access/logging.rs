//! Authorization of log drivers. They run in the engine, so they connect from the node's own network
//! and read the node's files.

use serde_json::Value;

use crate::allow_list::{Verdict, require_trivial};

pub(crate) fn log_driver(name: &str) -> Verdict {
    match name {
        "" | "none" | "json-file" | "local" | "journald" | "syslog" | "fluentd" | "gelf" => Ok(()),
        _ => Err(format!("log driver {name} has full access to the node")),
    }
}

/// Checks a log driver's options. Unknown ones are denied, because without a driver name they go to
/// the engine's default driver, which can be any.
pub(crate) fn log_options(options: &Value, destinations: &[String]) -> Verdict {
    let Some(options) = options.as_object() else {
        return require_trivial(options, "expected an object");
    };
    options
        .iter()
        .try_for_each(|(key, value)| match key.as_str() {
            "syslog-address" | "fluentd-address" | "gelf-address" => {
                destination(value, destinations)
            }
            "syslog-tls-ca-cert" | "syslog-tls-cert" | "syslog-tls-key" => {
                Err(format!("log option {key} names a file on the host"))
            }
            key if is_harmless(key) => Ok(()),
            key => Err(format!("log option {key} is not on the allow list")),
        })
}

fn destination(value: &Value, allowed: &[String]) -> Verdict {
    let Some(address) = value.as_str().filter(|address| !address.is_empty()) else {
        return require_trivial(value, "expected a log address");
    };
    if allowed.iter().any(|it| it == address) {
        return Ok(());
    }
    let target = if address.to_ascii_lowercase().starts_with("unix") {
        "a Unix socket on the host"
    } else {
        "an address that is not allowed"
    };
    Err(format!(
        "logs would be sent to {address}, {target} (an admin can allow it with swarmr update \
         --operator-log-destination)"
    ))
}

/// Returns whether an option only affects the format, rotation or buffering of logs.
fn is_harmless(key: &str) -> bool {
    matches!(
        key,
        "cache-compress"
            | "cache-disabled"
            | "cache-max-file"
            | "cache-max-size"
            | "compress"
            | "env"
            | "env-regex"
            | "fluentd-async"
            | "fluentd-async-connect"
            | "fluentd-async-reconnect-interval"
            | "fluentd-buffer-limit"
            | "fluentd-max-retries"
            | "fluentd-read-timeout"
            | "fluentd-request-ack"
            | "fluentd-retry-wait"
            | "fluentd-sub-second-precision"
            | "fluentd-write-timeout"
            | "gelf-compression-level"
            | "gelf-compression-type"
            | "gelf-tcp-max-reconnect"
            | "gelf-tcp-reconnect-delay"
            | "labels"
            | "labels-regex"
            | "max-buffer-size"
            | "max-file"
            | "max-size"
            | "mode"
            | "syslog-facility"
            | "syslog-format"
            | "syslog-tls-skip-verify"
            | "tag"
    )
}
