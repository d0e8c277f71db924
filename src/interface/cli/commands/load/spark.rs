//! Sparklines.

use swarmr_api_types::format::load::mean;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const WIDTH: usize = 40;

/// Renders values as at most 40 bars, where `full` is the value of a full bar. Values that share a
/// bar are averaged, and missing values leave a blank.
pub(super) fn bars(values: &[Option<f64>], full: f64) -> String {
    let bucket_size = values.len().div_ceil(WIDTH).max(1);
    let bar = |values: &[Option<f64>]| match mean(values) {
        None => ' ',
        Some(value) => {
            let share = (value / full).clamp(0.0, 1.0);
            let highest = BARS.len() - 1;
            // `share` is NaN if both values are 0, which casts to the lowest bar.
            BARS[((share * highest as f64).round() as usize).min(highest)]
        }
    };
    values.chunks(bucket_size).map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_show_shares_and_gaps_show_missing_values() {
        let values = [Some(0.0), Some(1.0), None, Some(2.0), Some(9.0)];
        assert_eq!(bars(&values, 2.0), "▁▅ ██");
        assert_eq!(bars(&[Some(0.0)], 0.0), "▁");
        assert_eq!(bars(&[], 1.0), "");
    }

    #[test]
    fn long_series_are_downsampled() {
        let values: Vec<_> = (0..100)
            .map(|number| Some(f64::from(number / 50)))
            .collect();
        let bars = bars(&values, 1.0);
        assert_eq!(bars.chars().count(), 34);
        assert!(bars.starts_with('▁') && bars.ends_with('█'), "{bars}");
    }
}
