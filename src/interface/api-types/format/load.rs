//! The usage metrics for which nodes keep a history, and their formatting. Performs no I/O.

use super::{rough_size, size};
use crate::load::Usage;

/// Minimum upper bound of a CPU chart's vertical axis, in cores, so that near-idle usage does not
/// look high.
pub const IDLE_CORES: f64 = 0.1;

/// A metric with a history.
#[derive(Debug)]
pub struct HistoryMetric {
    /// The column heading.
    pub name: &'static str,
    /// The chart title.
    pub title: &'static str,
    pub read: fn(&Usage) -> Option<f64>,
    pub write: fn(Option<f64>) -> String,
    /// Minimum upper bound of the chart's vertical axis.
    pub least: f64,
}

/// All metrics with a history.
pub const HISTORY_METRICS: [HistoryMetric; 5] = [
    HistoryMetric {
        name: "Cores",
        title: "Cores",
        read: |usage| usage.cores,
        write: number,
        least: IDLE_CORES,
    },
    HistoryMetric {
        name: "Memory",
        title: "Memory",
        read: |usage| usage.memory_bytes.map(|it| it as f64),
        write: rough_bytes,
        least: 1.0,
    },
    HistoryMetric {
        name: "Net in/s",
        title: "Received per second",
        read: |usage| usage.received_bytes_per_s.map(|it| it as f64),
        write: rough_bytes,
        least: 1024.0,
    },
    HistoryMetric {
        name: "Net out/s",
        title: "Sent per second",
        read: |usage| usage.sent_bytes_per_s.map(|it| it as f64),
        write: rough_bytes,
        least: 1024.0,
    },
    HistoryMetric {
        name: "Conn/s",
        title: "New connections per second",
        read: |usage| usage.connections_per_s,
        write: number,
        least: 1.0,
    },
];

/// Returns the placeholder for an unknown value.
pub fn unknown() -> String {
    "-".to_owned()
}

/// Formats a number with at most two decimals: `0.25`, `12`.
pub fn number(value: Option<f64>) -> String {
    value.map_or_else(unknown, |value| {
        let text = format!("{value:.2}");
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    })
}

/// Formats milliseconds: `0.5 ms`, `24 ms`, `1.5 s`.
pub fn latency(millis: Option<f64>) -> String {
    match millis {
        None => unknown(),
        Some(millis) if millis >= 1000.0 => format!("{} s", number(Some(millis / 1000.0))),
        Some(millis) if millis >= 10.0 => format!("{millis:.0} ms"),
        Some(millis) => format!("{} ms", number(Some(millis))),
    }
}

pub fn bytes(value: Option<u64>) -> String {
    value.map_or_else(unknown, |it| size(i64::try_from(it).unwrap_or(i64::MAX)))
}

/// Formats a byte count with few digits. Nodes store averages with a precision of 0.4%, so more
/// digits would be meaningless.
fn rough_bytes(value: Option<f64>) -> String {
    value.map_or_else(unknown, |value| rough_size(value.round() as i64))
}

/// Returns the mean of the known values.
pub fn mean(metrics: &[Option<f64>]) -> Option<f64> {
    let known = metrics.iter().flatten();
    let (sum, count) = known.fold((0.0, 0_u32), |(sum, count), it| (sum + it, count + 1));
    (count > 0).then(|| sum / f64::from(count))
}

/// Returns the maximum of the known values.
pub fn most(metrics: &[Option<f64>]) -> Option<f64> {
    metrics.iter().flatten().copied().reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_formatted_compactly() {
        let numbers = [Some(0.0), Some(0.254), Some(12.0), None].map(number);
        assert_eq!(numbers, ["0", "0.25", "12", "-"]);
        assert_eq!(bytes(Some(u64::MAX)), "8192PiB");
        assert_eq!(rough_bytes(Some(4_350.4)), "4.2KiB");
    }

    #[test]
    fn aggregates_ignore_missing_values() {
        let metrics = [Some(1.0), None, Some(2.0)];
        assert_eq!((mean(&metrics), most(&metrics)), (Some(1.5), Some(2.0)));
        assert_eq!((mean(&[None]), most(&[])), (None, None));
    }
}
