//! Collects and formats the samples of all rounds.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::json;

use crate::cluster::System;
use crate::rows::{Floor, Row};

/// All samples, by row and system.
#[derive(Debug)]
pub(crate) struct Report {
    /// The selected rows. Samples of others are discarded.
    rows: Vec<Row>,
    samples: BTreeMap<(Row, System), Vec<f64>>,
    /// The machine's lower bounds, as a reference for the rows.
    floors: BTreeMap<Floor, Vec<f64>>,
}

impl Report {
    pub(crate) fn new(rows: &[Row]) -> Self {
        Self {
            rows: rows.to_vec(),
            samples: BTreeMap::new(),
            floors: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, row: Row, system: System, value: f64) {
        if !self.rows.contains(&row) {
            return;
        }
        eprintln!("  {:<16} {:>10} {}", row.name(), number(value), row.unit());
        self.samples.entry((row, system)).or_default().push(value);
    }

    /// Adds a sample of a lower bound, in milliseconds.
    pub(crate) fn add_floor(&mut self, floor: Floor, value_ms: f64) {
        self.floors.entry(floor).or_default().push(value_ms);
    }

    /// Formats one JSON object per line, with `name`, `value`, `range`, `unit`, `peer`, `peer_value`
    /// and `peer_range`. The values of a system that was not measured are null. The comparisons with
    /// Nomad follow, and their names end in `_nomad`. Those with the engines alone end in `_engine`.
    /// The lower bounds come last, without a peer.
    pub(crate) fn json(&self) -> String {
        let mut text = String::new();
        for peer in self.peers() {
            let suffix = if peer == System::Nomad { "_nomad" } else { "" };
            for &row in self.rows.iter().filter(|row| row.applies_to(peer)) {
                let line = json!({
                    "name": format!("{}{suffix}", row.name()),
                    "value": self.median(row, System::Swarmr),
                    "range": self.range(row, System::Swarmr),
                    "unit": row.unit(),
                    "peer": peer.name(),
                    "peer_value": self.median(row, peer),
                    "peer_range": self.range(row, peer),
                });
                let _ = writeln!(text, "{line}");
            }
        }
        for &row in &self.rows {
            if let Some(floor) = self.floor_samples(row) {
                let line = json!({
                    "name": format!("{}_engine", row.name()),
                    "value": self.median(row, System::Swarmr),
                    "range": self.range(row, System::Swarmr),
                    "unit": row.unit(),
                    "peer": "engine alone",
                    "peer_value": median(floor),
                    "peer_range": range(floor),
                });
                let _ = writeln!(text, "{line}");
            }
        }
        for (floor, values) in &self.floors {
            let line = json!({
                "name": floor.name(),
                "value": median(values),
                "range": range(values),
                "unit": "ms",
                "peer": null,
                "peer_value": null,
                "peer_range": null,
            });
            let _ = writeln!(text, "{line}");
        }
        text
    }

    /// Formats a table with the median and range of each system, and the factor by which swarmr is
    /// better than each peer.
    pub(crate) fn table(&self) -> String {
        let mut text = format!("{:<16} {:>4} {:>26}", "row", "unit", "swarmr (least-most)");
        for peer in self.peers() {
            let heading = format!("{} (least-most)", peer.name());
            let _ = write!(text, " {heading:>26} {:>9}", "better");
        }
        text.push_str("  what\n");
        for &row in &self.rows {
            let own = self.cell(row, System::Swarmr);
            let _ = write!(text, "{:<16} {:>4} {own:>26}", row.name(), row.unit());
            for peer in self.peers() {
                let ratio = self.ratio(row, peer);
                let ratio = ratio.map_or("-".to_owned(), |ratio| format!("{} x", number(ratio)));
                let _ = write!(text, " {:>26} {ratio:>9}", self.cell(row, peer));
            }
            let _ = writeln!(text, "  {}", row.description());
        }
        for &row in &self.rows {
            let floor = self.floor_samples(row).and_then(median);
            if let Some((own, floor)) = self.median(row, System::Swarmr).zip(floor) {
                let ratio = number(own / floor);
                let _ = writeln!(text, "{} takes {ratio} of its floor", row.name());
            }
        }
        for (floor, values) in &self.floors {
            let _ = writeln!(text, "floor: {} {} ms", floor.description(), cell(values));
        }
        text
    }

    fn floor_samples(&self, row: Row) -> Option<&[f64]> {
        self.floors.get(&row.floor()?).map(Vec::as_slice)
    }

    /// Returns Docker Swarm, and Nomad if it was measured.
    fn peers(&self) -> Vec<System> {
        let mut peers = vec![System::Swarm];
        if self
            .samples
            .keys()
            .any(|(_, system)| *system == System::Nomad)
        {
            peers.push(System::Nomad);
        }
        peers
    }

    /// Returns the factor by which swarmr is better. It is below 1 if swarmr is worse.
    fn ratio(&self, row: Row, peer: System) -> Option<f64> {
        let own = self.median(row, System::Swarmr)?;
        let peer = self.median(row, peer)?;
        let (better, worse) = if row.more_is_better() {
            (peer, own)
        } else {
            (own, peer)
        };
        (better > 0.0).then(|| worse / better)
    }

    fn median(&self, row: Row, system: System) -> Option<f64> {
        median(self.samples.get(&(row, system))?)
    }

    fn range(&self, row: Row, system: System) -> Option<[f64; 2]> {
        range(self.samples.get(&(row, system))?)
    }

    fn cell(&self, row: Row, system: System) -> String {
        cell(self.samples.get(&(row, system)).map_or(&[], Vec::as_slice))
    }
}

/// Formats the median and the range.
fn cell(values: &[f64]) -> String {
    let Some((middle, [least, most])) = median(values).zip(range(values)) else {
        return "-".to_owned();
    };
    format!("{} ({}-{})", number(middle), number(least), number(most))
}

/// Returns the smallest and the largest sample.
fn range(values: &[f64]) -> Option<[f64; 2]> {
    let values = values.iter().copied();
    Some([values.clone().reduce(f64::min)?, values.reduce(f64::max)?])
}

fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match sorted.len() {
        0 => None,
        count if count % 2 == 0 => Some(f64::midpoint(sorted[middle - 1], sorted[middle])),
        _ => Some(sorted[middle]),
    }
}

/// Formats a number with about three significant digits.
fn number(value: f64) -> String {
    if value >= 100.0 {
        format!("{value:.0}")
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.2}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_shows_the_improvement_in_either_direction() {
        let mut report = Report::new(&Row::ALL);
        report.add(Row::Init, System::Swarmr, 100.0);
        report.add(Row::Init, System::Swarm, 650.0);
        report.add(Row::Writes64, System::Swarmr, 20_000.0);
        report.add(Row::Writes64, System::Swarm, 200.0);
        assert_eq!(report.ratio(Row::Init, System::Swarm), Some(6.5));
        assert_eq!(report.ratio(Row::Writes64, System::Swarm), Some(100.0));
        assert_eq!(report.ratio(Row::Join, System::Swarm), None);
    }

    #[test]
    fn json_has_one_object_per_row_and_null_for_unmeasured_values() {
        let mut report = Report::new(&Row::ALL);
        report.add(Row::Init, System::Swarm, 650.0);
        let text = report.json();
        assert_eq!(text.lines().count(), Row::ALL.len());
        let first: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
        assert_eq!(first["name"], "init");
        assert_eq!(first["peer_value"], 650.0);
        assert!(first["value"].is_null());
    }

    #[test]
    fn nomad_adds_lines_for_the_selected_rows_that_apply_to_it() {
        let mut report = Report::new(&[Row::Init, Row::TaskStart]);
        report.add(Row::TaskStart, System::Swarmr, 300.0);
        report.add(Row::TaskStart, System::Nomad, 700.0);
        report.add(Row::TaskStart, System::Nomad, 500.0);
        report.add(Row::EngineStart, System::Nomad, 250.0);
        let parse = |line: &str| serde_json::from_str(line).unwrap();
        let lines: Vec<serde_json::Value> = report.json().lines().map(parse).collect();
        let names: Vec<_> = lines.iter().map(|line| &line["name"]).collect();
        assert_eq!(names, ["init", "task_start", "task_start_nomad"]);
        assert_eq!(lines[1]["peer"], "docker swarm");
        assert_eq!(
            lines[2],
            json!({
                "name": "task_start_nomad", "value": 300.0, "range": [300.0, 300.0], "unit": "ms",
                "peer": "nomad", "peer_value": 600.0, "peer_range": [500.0, 700.0],
            })
        );
        assert!(report.table().contains("600 (500-700)    2.00 x"));
    }

    #[test]
    fn lower_bounds_are_in_both_formats() {
        let mut report = Report::new(&[Row::TaskStart]);
        for sample in [300.0, 500.0, 320.0] {
            report.add_floor(Floor::OneContainer, sample);
        }
        let text = report.json();
        let last: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
        assert_eq!(
            last,
            json!({
                "name": "floor_start", "value": 320.0, "range": [300.0, 500.0], "unit": "ms",
                "peer": null, "peer_value": null, "peer_range": null,
            })
        );
        assert!(report.table().ends_with("bridge 320 (300-500) ms\n"));
        report.add(Row::TaskStart, System::Swarmr, 352.0);
        let table = report.table();
        assert!(table.contains("task_start takes 1.10 of its floor"));
        assert!(report.json().contains("task_start_engine"));
    }

    #[test]
    fn median_of_an_even_count_is_the_midpoint() {
        assert_eq!(median(&[4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(&[]), None);
    }
}
