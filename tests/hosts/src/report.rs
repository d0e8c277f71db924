//! Benchmark results: one row per measurement, with a peer's value for comparison if there is one.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::json;

/// The rows of a comparison, formatted as a table or for scripts.
#[derive(Debug, Default)]
pub struct Report {
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    name: String,
    samples: Vec<f64>,
    unit: &'static str,
    peer: Option<(&'static str, Vec<f64>)>,
}

impl Report {
    /// Adds a row without a peer, such as a baseline of the machine.
    pub fn add(&mut self, name: &str, unit: &'static str, samples: Vec<f64>) {
        self.rows.push(Row {
            name: name.to_owned(),
            samples,
            unit,
            peer: None,
        });
    }

    /// Adds a row compared with `peer`, or without a peer if that has no samples.
    pub fn compare_with(
        &mut self,
        name: &str,
        unit: &'static str,
        samples: Vec<f64>,
        peer: (&'static str, Vec<f64>),
    ) {
        self.rows.push(Row {
            name: name.to_owned(),
            samples,
            unit,
            peer: (!peer.1.is_empty()).then_some(peer),
        });
    }

    /// Formats the medians of all rows as human-readable text, or as one JSON object per line
    /// (`name`, `value`, `unit`, and `peer` with `peer_value` if there is one).
    #[must_use]
    pub fn text(&self, as_json: bool) -> String {
        let mut text = String::new();
        for row in &self.rows {
            let value = median(&row.samples);
            let peer = row.peer.as_ref().map(|(name, all)| (*name, median(all)));
            let line = match (as_json, peer) {
                (true, Some((peer, peer_value))) => json!({
                    "name": row.name, "value": value, "unit": row.unit,
                    "peer": peer, "peer_value": peer_value,
                })
                .to_string(),
                (true, None) => {
                    json!({"name": row.name, "value": value, "unit": row.unit}).to_string()
                }
                (false, peer) => row.line(value, peer),
            };
            let _ = writeln!(text, "{line}");
        }
        text
    }
}

impl Row {
    fn line(&self, value: f64, peer: Option<(&str, f64)>) -> String {
        let mut sorted = self.samples.clone();
        sorted.sort_by(f64::total_cmp);
        let least = sorted.first();
        let most = sorted.last();
        let range = least.zip(most).map_or(String::new(), |(least, most)| {
            format!(" ({least:.2} to {most:.2})")
        });
        let comparison = peer.map_or(String::new(), |(peer, of_peer)| match value / of_peer {
            ratio if ratio.is_finite() => format!("; {peer} {of_peer:.2}, {ratio:.2} of it"),
            _ => format!("; {peer} {of_peer:.2}"),
        });
        format!(
            "{:20} {value:10.2} {}{range}{comparison}",
            self.name, self.unit
        )
    }
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the quantile `share` of `times`, or `None` if there are none.
#[must_use]
pub fn quantile(times: &[Duration], share: f64) -> Option<Duration> {
    let mut times = times.to_vec();
    times.sort_unstable();
    let last = times.len().checked_sub(1)?;
    let index = (times.len() as f64 * share) as usize;
    times.get(index.min(last)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_omits_peer_without_samples() {
        let mut report = Report::default();
        report.compare_with("dns_cpu", "µs", vec![6.0, 5.0, 7.0], ("docker", vec![15.0]));
        report.compare_with("dns_cpu_alone", "µs", vec![5.0], ("unbound", Vec::new()));
        let text = report.text(true);
        let lines: Vec<serde_json::Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(
            (&lines[0]["value"], &lines[0]["peer_value"]),
            (&json!(6.0), &json!(15.0))
        );
        assert!(lines[1].get("peer").is_none());
    }
}
