//! A service's autoscaling: the tasks' load against its target, and the history of the replica
//! count.

use maud::html;
use swarmr_api_types::format::load::number;
use swarmr_spec::Timestamp;
use swarmr_state::Service;
use swarmr_state::objects::scaling::Scaling;

use super::load::history_note;
use crate::chart::Chart;
use crate::context::{Span, ViewContext};
use crate::parts::Part;

/// Number of steps in the chart.
const STEPS: i64 = 120;

pub(super) fn part(ctx: &ViewContext, service: &Service) -> Part {
    let body = service.spec.autoscale().map(|autoscale| {
        let lines = ctx.data.explanations.iter().flat_map(|it| &it.scaling);
        let current = service.spec.replicas().unwrap_or_default();
        let first = service.scaling.steps.first();
        let first = first.map_or(ctx.now, |step| step.at);
        let length = Span::requested(&ctx.query).range_since(first, ctx.now);
        let sample_times = (1..=STEPS).map(|step| {
            let ago = length.0 / STEPS * (STEPS - step);
            Timestamp(ctx.now.0 - ago)
        });
        let samples = sample_times.map(|at| tasks_at(&service.scaling, current, at));
        let samples: Vec<Option<f64>> = samples.collect();
        let chart = Chart {
            id: "replicas",
            title: "Desired replicas",
            now: Some(current as f64),
            samples: &samples,
            length,
            // Scale the axis to the highest possible replica count.
            step: None,
            min_y_max: autoscale.widest().max.max(1) as f64,
            write: number,
        };
        html! {
            ul { @for line in lines { li { (line) } } }
            @if !service.scaling.steps.is_empty() {
                p { (history_note(ctx, length)) }
                div.charts { (chart.render()) }
            }
        }
    });
    Part::section("scaling", "Autoscaling", body)
}

/// Returns the desired replica count at `at`, if the history reaches that far. `current` is the current
/// count.
fn tasks_at(scaling: &Scaling, current: u64, at: Timestamp) -> Option<f64> {
    let first = scaling.steps.first()?;
    let next = scaling.steps.iter().find(|step| step.at > at);
    let tasks = next.map_or(current, |next| next.from);
    (at >= first.at).then_some(tasks as f64)
}

#[cfg(test)]
mod tests {
    use swarmr_state::objects::scaling::ScaleStep;

    use super::*;

    #[test]
    fn scaling_chart_shows_only_recorded_history() {
        let step = |at, from, to| ScaleStep {
            version: 1,
            at: Timestamp(at),
            from,
            to,
            why: String::new(),
        };
        let scaling = Scaling {
            steps: vec![step(10, 2, 5), step(20, 5, 3)],
            ..Scaling::default()
        };
        let tasks = |at| tasks_at(&scaling, 3, Timestamp(at));
        assert_eq!(
            [9, 10, 19, 20].map(tasks),
            [None, Some(5.0), Some(5.0), Some(3.0)]
        );
        assert_eq!(tasks_at(&Scaling::default(), 3, Timestamp(0)), None);
    }
}
