//! Parses the custom metrics that tasks expose in Prometheus' text format.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_protocol::load::finite_sum;
use swarmr_runtime::counters::rounded;
use swarmr_spec::extension::MetricTarget;
use tokio::time::Instant;

/// The result of a task's last scrape.
#[derive(Debug, Clone)]
pub(super) struct ScrapedMetrics {
    at: Instant,
    samples: BTreeMap<String, Sample>,
    /// Metric values by name. Counters are converted to rates per second.
    pub(super) metrics: BTreeMap<String, f64>,
}

/// The sum of a metric over all its label sets.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Sample {
    value: f64,
    is_counter: bool,
}

impl ScrapedMetrics {
    /// Extracts the `targets` metrics. `before` is the same task's previous scrape.
    pub(super) fn read(
        text: &str,
        targets: &[MetricTarget],
        at: Instant,
        before: Option<&Self>,
    ) -> Self {
        let samples = samples(text, targets);
        let value = |(name, now): (&String, &Sample)| {
            if !now.is_counter {
                return Some((name.clone(), now.value));
            }
            let before = before?;
            let increase = now.value - before.samples.get(name)?.value;
            let rate = rounded(increase / at.saturating_duration_since(before.at).as_secs_f64());
            // A counter that decreased was reset, and has no rate.
            (increase >= 0.0 && rate.is_finite()).then(|| (name.clone(), rate))
        };
        Self {
            at,
            metrics: samples.iter().filter_map(value).collect(),
            samples,
        }
    }
}

fn samples(text: &str, targets: &[MetricTarget]) -> BTreeMap<String, Sample> {
    let mut counters = BTreeSet::new();
    let mut samples: BTreeMap<String, Sample> = BTreeMap::new();
    for line in text.lines() {
        if let Some(kind) = line.strip_prefix("# TYPE ") {
            counters.extend(kind.strip_suffix(" counter"));
            continue;
        }
        let Some((name, value)) = sample(line) else {
            continue;
        };
        if targets.iter().any(|metric| metric.name == name) {
            let sum = samples.entry(name.to_owned()).or_default();
            sum.value = finite_sum(sum.value, value);
            sum.is_counter = counters.contains(name);
        }
    }
    samples
}

/// Parses `NAME VALUE` or `NAME{LABEL="…",…} VALUE TIME`. Returns `None` for comments and
/// non-finite values.
fn sample(line: &str) -> Option<(&str, f64)> {
    let (name, rest) = line.split_at(line.find(['{', ' ', '\t'])?);
    let rest = match rest.strip_prefix('{') {
        Some(labels) => after_labels(labels)?,
        None => rest,
    };
    let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
    value.is_finite().then_some((name, value))
}

/// Skips the label set, whose quoted values may contain any character.
fn after_labels(text: &str) -> Option<&str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (index, char) in text.char_indices() {
        match char {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            '}' if !is_quoted => return text.get(index + 1..),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    const TEXT: &str = r#"# HELP queue Jobs that wait.
# TYPE queue gauge
queue{of="a} 9",at="x\"}"} 3 1795400838000
queue{of="b"} 4.5
# TYPE calls_total counter
calls_total 100
other 7
broken{ 1
endless +Inf
"#;

    fn targets() -> Vec<MetricTarget> {
        let names = ["queue", "calls_total", "broken", "endless", "missing"];
        let metric = |name: &str| MetricTarget {
            name: name.to_owned(),
            target: 1.0,
        };
        names.map(metric).to_vec()
    }

    fn metrics(scraped: &ScrapedMetrics) -> Vec<(&str, f64)> {
        let metrics = scraped.metrics.iter();
        metrics
            .map(|(name, value)| (name.as_str(), *value))
            .collect()
    }

    #[test]
    fn gauges_are_summed_and_counters_become_rates() {
        let start = Instant::now();
        let first = ScrapedMetrics::read(TEXT, &targets(), start, None);
        assert_eq!(metrics(&first), [("queue", 7.5)]);
        let later = start + Duration::from_secs(10);
        let increase = TEXT.replace("total 100", "total 125");
        let second = ScrapedMetrics::read(&increase, &targets(), later, Some(&first));
        assert_eq!(metrics(&second), [("calls_total", 2.5), ("queue", 7.5)]);
        // The counter was reset.
        let later = later + Duration::from_secs(10);
        let third = ScrapedMetrics::read(TEXT, &targets(), later, Some(&second));
        assert_eq!(metrics(&third), [("queue", 7.5)]);
    }

    #[test]
    fn scraped_values_stay_finite() {
        let start = Instant::now();
        let huge = "# TYPE calls_total counter\nqueue 1.7e308\nqueue 1.7e308\ncalls_total ";
        let first = ScrapedMetrics::read(&format!("{huge}0\n"), &targets(), start, None);
        assert_eq!(metrics(&first), [("queue", f64::MAX)]);
        let later = start + Duration::from_secs(1);
        let second =
            ScrapedMetrics::read(&format!("{huge}1.7e308\n"), &targets(), later, Some(&first));
        assert_eq!(metrics(&second), metrics(&first));
    }

    proptest! {
        #[test]
        fn no_text_breaks_the_reader(text in "[a-z#{}=\"\\\\ .0-9\n-]{0,80}") {
            let scraped = ScrapedMetrics::read(&text, &targets(), Instant::now(), None);
            prop_assert!(scraped.metrics.values().all(|it| it.is_finite()));
        }
    }
}
