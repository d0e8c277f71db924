//! Timestamps in Kubernetes' two formats.

use swarmr_spec::Timestamp;

/// Formats an instant as RFC 3339 in UTC, in whole seconds.
pub fn format(instant: Timestamp) -> String {
    instant.whole_seconds().to_string()
}

/// Formats an instant with exactly six decimals, as the times of Leases and Events require.
pub fn format_micros(instant: Timestamp) -> String {
    let micros = instant.0.rem_euclid(1_000_000_000) / 1000;
    format!("{}.{micros:06}Z", format(instant).trim_end_matches('Z'))
}

/// Parses RFC 3339 with any offset and precision. Years beyond the range of a timestamp become 1970.
pub fn parse(text: &str) -> Option<Timestamp> {
    text.parse().ok()
}
