//! The last drill, on the pages of a stack and of its volumes.

use maud::{Html, html};
use swarmr_api_types::drill::{Drill, DrillResult};
use swarmr_api_types::format::age::go_duration;

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, facts, short_list, stack_path, state, volume_link};

pub(super) fn of_stack(ctx: &ViewContext, stack: &str) -> Part {
    let has_volumes = ctx
        .state
        .stack_services(stack)
        .any(|it| it.spec.has_named_volumes());
    let is_shown = has_volumes || ctx.state.drill(stack).is_some();
    section(ctx, is_shown.then_some(stack).as_slice(), None)
}

pub(super) fn of_volume(ctx: &ViewContext, volume: &str) -> Part {
    let users = ctx.state.volume_users(volume).into_iter();
    let mut stacks: Vec<&str> = users
        .filter_map(|(service, _)| service.spec.stack())
        .collect();
    stacks.sort_unstable();
    stacks.dedup();
    section(ctx, &stacks, Some(volume))
}

fn section(ctx: &ViewContext, stacks: &[&str], volume: Option<&str>) -> Part {
    let body = html! {
        @for stack in stacks {
            @match ctx.state.drill(stack) {
                Some(drill) => (render(ctx, drill, volume)),
                None => p { "None yet. " code { "swarmr backup test " (stack) } " restores the backups in isolation and checks them." },
            }
        }
    };
    Part::section("drill", "Last drill", (!stacks.is_empty()).then_some(body))
}

fn render(ctx: &ViewContext, drill: &Drill, volume: Option<&str>) -> Html {
    let mut rows = vec![
        (
            "Stack",
            html! { @if volume.is_some() { a href=(stack_path(&drill.stack)) { (drill.stack) } } },
        ),
        (
            "In progress",
            html! { @if drill.is_due() { (state(Tone::Busy, drill.progress())) } },
        ),
    ];
    if let Some(last) = &drill.last {
        let backups = short_list(
            &last.backups,
            |it| html! { (volume_link(&it.volume)) " of " (ago(it.time, ctx.now)) },
        );
        rows.extend([
            (
                "Result",
                html! { (verdict(last, volume)) " " (ago(last.ended_at, ctx.now)) },
            ),
            (
                "Recovery time",
                html! { @if let Some(time) = last.recovery_time { (go_duration(time)) } },
            ),
            ("Backups", backups.unwrap_or_default()),
            (
                "Warnings",
                html! { @for warning in &last.warnings { p { (warning) } } },
            ),
        ]);
    }
    facts(&rows)
}

fn verdict(result: &DrillResult, volume: Option<&str>) -> Html {
    let is_left_out = volume.is_some_and(|name| result.backups.iter().all(|it| it.volume != name));
    match &result.error {
        Some(error) => state(Tone::Bad, &format!("failed: {error}")),
        None if is_left_out => state(Tone::Idle, "passed without this volume"),
        None => state(Tone::Good, "passed"),
    }
}
