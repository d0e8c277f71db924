//! Renders a time series as an SVG chart with labelled axes and a text summary. Performs no I/O.

use std::fmt::Write as _;

use maud::{Html, html};
use swarmr_api_types::format::load::{mean, most};
use swarmr_spec::Nanos;

/// Size in SVG user units. The chart is stretched to the available space.
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 60.0;

pub(crate) struct Chart<'a> {
    /// Must be unique on the page.
    pub(crate) id: &'a str,
    pub(crate) title: &'a str,
    pub(crate) now: Option<f64>,
    /// One value per time step, oldest first. A missing value leaves a gap.
    pub(crate) samples: &'a [Option<f64>],
    /// The time that the steps cover. It ends now.
    pub(crate) length: Nanos,
    /// The length of a step, if the last one is cut off. Otherwise the steps share the length evenly.
    pub(crate) step: Option<Nanos>,
    /// Minimum for the upper end of the y axis. The axis extends further if a value is higher.
    pub(crate) min_y_max: f64,
    pub(crate) write: fn(Option<f64>) -> String,
}

impl Chart<'_> {
    pub(crate) fn render(&self) -> Html {
        self.render_with_marks(&[])
    }

    /// Also draws a vertical line at each of `marks`, which range from 0 to 1.
    pub(crate) fn render_with_marks(&self, marks: &[f64]) -> Html {
        let samples = self.samples_with_current();
        let stats = [
            (self.now, "now"),
            (mean(&samples), "average"),
            (most(&samples), "peak"),
        ];
        let known = stats.into_iter().filter(|(value, _)| value.is_some());
        let known: Vec<String> = known
            .map(|(value, label)| format!("{} {label}", (self.write)(value)))
            .collect();
        let [line, area] = self.paths(&samples);
        let y_max = self.y_max(&samples);
        html! {
            figure.chart {
                figcaption id=(self.id) {
                    strong { (self.title) } " "
                    @if known.is_empty() { "no data" } @else { (known.join(", ")) }
                }
                @if !known.is_empty() {
                    // The labels are HTML, because text in the stretched SVG would be distorted.
                    div.plot {
                        div.values { @for value in [y_max, y_max / 2.0, 0.0] { span { ((self.write)(Some(value))) } } }
                        svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                            aria-labelledby=(self.id) { path.area d=(area) {} path d=(line) {}
                            @for mark in marks { path.mark d=(format!("M{:.1} 0V{HEIGHT}", mark * WIDTH)) {} }
                        }
                        div.times {
                            span { (time_label(self.length)) }
                            span { (time_label(Nanos(self.length.0 / 2))) }
                            span { "now" }
                        }
                    }
                }
            }
        }
    }

    /// Returns the upper end of the y axis, rounded up so that it and its half are round numbers.
    fn y_max(&self, samples: &[Option<f64>]) -> f64 {
        let peak = most(samples).unwrap_or(0.0).max(self.min_y_max);
        // Sizes are written in powers of two.
        if (self.write)(Some(1024.0)) == "1KiB" {
            return peak.max(2.0).log2().ceil().exp2();
        }
        let unit = 10_f64.powf(peak.log10().floor());
        let mut tops = [1.0, 2.0, 4.0, 6.0, 8.0].map(|it| it * unit).into_iter();
        tops.find(|y_max| *y_max >= peak).unwrap_or(10.0 * unit)
    }

    /// Merges the current value into the last step, whose average may be missing or lag behind.
    fn samples_with_current(&self) -> Vec<Option<f64>> {
        let mut samples = self.samples.to_vec();
        let last = samples.pop().flatten();
        samples.push(last.into_iter().chain(self.now).reduce(f64::max));
        samples
    }

    /// Returns SVG path data, such as `M0 60H2.5V30H5`, for the step line and the area below it.
    fn paths(&self, samples: &[Option<f64>]) -> [String; 2] {
        let y_max = self.y_max(samples);
        let step = self
            .step
            .map_or(WIDTH / samples.len().max(1) as f64, |step| {
                WIDTH * step.0 as f64 / self.length.0.max(1) as f64
            });
        let mut line = String::new();
        let mut area = String::new();
        let mut steps_drawn = 0_usize;
        for run in samples.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let begin = step * steps_drawn as f64;
            let mut segments = String::new();
            for value in run {
                steps_drawn += 1;
                if let Some(value) = value {
                    // A line at the very edge would be clipped.
                    let y = HEIGHT - 1.0 - value / y_max * (HEIGHT - 2.0);
                    let end = (step * steps_drawn as f64).min(WIDTH);
                    // Writing to a string cannot fail.
                    let _ = write!(segments, "V{y:.1}H{end:.1}");
                }
            }
            // Missing values leave a gap.
            if let Some(from_first) = segments.strip_prefix('V') {
                let _ = write!(line, "M{begin:.1} {from_first}");
                let _ = write!(area, "M{begin:.1} {HEIGHT}{segments}V{HEIGHT}");
            }
        }
        [line, area]
    }
}

/// Formats a time relative to now, which needs no time zone: `90 s ago`, `30 min ago`, `12 h ago`.
fn time_label(before: Nanos) -> String {
    match before.to_std().as_secs() {
        seconds @ ..180 => format!("{seconds} s ago"),
        seconds @ ..10_800 => format!("{} min ago", (seconds + 30) / 60),
        seconds => format!("{} h ago", (seconds + 1800) / 3600),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::format::load::{HISTORY_METRICS, number};

    use super::*;

    fn chart(now: Option<f64>, samples: &[Option<f64>]) -> Chart<'_> {
        Chart {
            id: "a",
            title: "Cores",
            now,
            samples,
            length: Nanos::from_secs(3600),
            step: None,
            min_y_max: 1.0,
            write: number,
        }
    }

    fn stats(now: Option<f64>, samples: &[Option<f64>]) -> String {
        let html = chart(now, samples).render().into_string();
        let (_, label) = html.split_once("</strong> ").unwrap();
        label.split("</figcaption>").next().unwrap().to_owned()
    }

    #[test]
    fn a_line_has_a_level_for_each_step_and_gaps() {
        let samples = [Some(0.0), Some(2.0), None, Some(1.0)];
        let [line, area] = chart(None, &samples).paths(&samples);
        assert_eq!(line, "M0.0 59.0H75.0V1.0H150.0M225.0 30.0H300.0");
        assert_eq!(
            area,
            "M0.0 60V59.0H75.0V1.0H150.0V60M225.0 60V30.0H300.0V60"
        );
        let [line, _] = chart(None, &[]).paths(&[Some(0.5)]);
        assert_eq!(line, "M0.0 30.0H300.0");
    }

    #[test]
    fn an_unfinished_step_ends_now() {
        let samples = [Some(0.0), Some(2.0)];
        let cut_off = Chart {
            step: Some(Nanos::from_secs(2700)),
            ..chart(None, &samples)
        };
        let [line, _] = cut_off.paths(&samples);
        assert_eq!(line, "M0.0 59.0H225.0V1.0H300.0");
    }

    #[test]
    fn axes_are_labelled_with_round_values_and_times() {
        let labels = |chart: Chart<'_>| {
            let html = chart.render().into_string();
            let labels = html.split("<span>").skip(1);
            let labels = labels.map(|it| it.split('<').next().unwrap());
            labels.collect::<Vec<_>>().join(", ")
        };
        assert_eq!(
            labels(chart(None, &[Some(31.0)])),
            "40, 20, 0, 60 min ago, 30 min ago, now"
        );
        let samples = [Some(f64::from(450 << 20))];
        let memory = Chart {
            length: Nanos::from_secs(24 * 3600),
            write: HISTORY_METRICS[1].write,
            ..chart(None, &samples)
        };
        assert_eq!(
            labels(memory),
            "512MiB, 256MiB, 0B, 24 h ago, 12 h ago, now"
        );
    }

    #[test]
    fn stats_text_shows_only_known_values() {
        let samples = [Some(0.0), Some(2.0), None, Some(1.0)];
        assert_eq!(stats(Some(0.5), &samples), "0.5 now, 1 average, 2 peak");
        assert_eq!(stats(None, &samples), "1 average, 2 peak");
        assert_eq!(stats(None, &[None]), "no data");
        assert!(!chart(None, &[]).render().into_string().contains("<svg"));
    }

    #[test]
    fn current_value_never_exceeds_the_peak() {
        let all: [&[Option<f64>]; 4] = [&[], &[None], &[Some(2.0), None], &[Some(2.0), Some(1.0)]];
        for samples in all {
            let stats = stats(Some(3.0), samples);
            assert!(
                stats.starts_with("3 now") && stats.ends_with(", 3 peak"),
                "{stats}"
            );
        }
    }
}
