//! Prometheus' text format, version 0.0.4.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use crate::{Distribution, Kind, Metric};

/// Collects samples in any order and writes them grouped by metric name.
#[derive(Debug, Default)]
pub struct Page {
    families: BTreeMap<&'static str, Family>,
}

#[derive(Debug)]
struct Family {
    metric: Metric,
    samples: String,
}

impl Page {
    /// The `Content-Type` of the format.
    pub const CONTENT_TYPE: &'static str = "text/plain; version=0.0.4; charset=utf-8";

    /// Adds a sample, with a value for each of the metric's labels. Empty labels are omitted.
    pub fn add(&mut self, metric: Metric, labels: &[&str], value: impl Display) {
        self.sample(metric, "", labels, None, &value);
    }

    /// Like [`Self::add`], with the time of the measurement in milliseconds since 1970, if it is known.
    pub fn add_at(&mut self, metric: Metric, labels: &[&str], value: f64, at_ms: Option<i64>) {
        match at_ms {
            Some(at_ms) => self.add(metric, labels, format_args!("{value} {at_ms}")),
            None => self.add(metric, labels, value),
        }
    }

    /// Adds the bucket, sum and count samples of a histogram.
    pub fn add_times(&mut self, metric: Metric, labels: &[&str], times: &Distribution) {
        for (bound, count) in &times.within {
            let bound = bound.as_secs_f64().to_string();
            self.sample(metric, "_bucket", labels, Some(&bound), count);
        }
        self.sample(metric, "_bucket", labels, Some("+Inf"), &times.count);
        self.sample(metric, "_sum", labels, None, &times.sum.as_secs_f64());
        self.sample(metric, "_count", labels, None, &times.count);
    }

    fn sample(
        &mut self,
        metric: Metric,
        suffix: &str,
        labels: &[&str],
        bound: Option<&str>,
        value: &dyn Display,
    ) {
        debug_assert_eq!(labels.len(), metric.labels.len(), "{}", metric.name);
        let family = self.families.entry(metric.name).or_insert_with(|| Family {
            metric,
            samples: String::new(),
        });
        let names = metric.labels.iter().copied().zip(labels.iter().copied());
        let all = names.chain(bound.map(|bound| ("le", bound)));
        let pairs = all.filter(|(_, value)| !value.is_empty());
        let pairs: Vec<String> = pairs
            .map(|(name, value)| format!("{name}=\"{}\"", escape_label_value(value)))
            .collect();
        let samples = &mut family.samples;
        samples.push_str(metric.name);
        samples.push_str(suffix);
        if !pairs.is_empty() {
            // Writing into a string cannot fail.
            let _ = write!(samples, "{{{}}}", pairs.join(","));
        }
        let _ = writeln!(samples, " {value}");
    }

    /// Returns the complete text.
    pub fn finish(&self) -> String {
        let rendered = self.families.values().map(|family| {
            let Metric {
                name, kind, help, ..
            } = family.metric;
            let kind = match kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram => "histogram",
            };
            format!(
                "# HELP {name} {help}\n# TYPE {name} {kind}\n{}",
                family.samples
            )
        });
        rendered.collect()
    }
}

fn escape_label_value(value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"");
    value.replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Of;

    const QUEUE: Metric = Metric {
        name: "queue",
        kind: Kind::Gauge,
        labels: &["name", "task"],
        help: "What waits.",
        of: Of::Node,
    };
    const LATENCY: Metric = Metric {
        name: "answer_seconds",
        kind: Kind::Histogram,
        labels: &[],
        help: "Until the answer.",
        of: Of::Node,
    };

    #[test]
    fn samples_are_grouped_below_their_metric_header() {
        let mut page = Page::default();
        page.add(QUEUE, &["a \"b\"\\\n", "1"], 3);
        let times = Distribution {
            within: vec![
                (Duration::from_micros(2_500), 1),
                (Duration::from_secs(1), 2),
            ],
            count: 3,
            sum: Duration::from_millis(4_250),
        };
        page.add_times(LATENCY, &[], &times);
        page.add(QUEUE, &["c", ""], 0.5);
        let expected = r#"# HELP answer_seconds Until the answer.
# TYPE answer_seconds histogram
answer_seconds_bucket{le="0.0025"} 1
answer_seconds_bucket{le="1"} 2
answer_seconds_bucket{le="+Inf"} 3
answer_seconds_sum 4.25
answer_seconds_count 3
# HELP queue What waits.
# TYPE queue gauge
queue{name="a \"b\"\\\n",task="1"} 3
queue{name="c"} 0.5
"#;
        assert_eq!(page.finish(), expected);
    }
}
