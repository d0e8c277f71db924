//! Jobs and migrations: their table on a stack's page, and the runs on a job's page.

use maud::{Html, html};
use swarmr_api_types::format::{age, word};
use swarmr_api_types::job::{self, JobRun, RunState};
use swarmr_state::Service;

use super::services::{tasks_state, trouble};
use crate::change::{ServiceChange, button};
use crate::context::ViewContext;
use crate::parts::{
    Part, Tone, ago, head, logs_path, message, release_link, service_link, short_list, state,
};

/// Runs of each job on a stack's page.
const RECENT_RUNS: usize = 3;
/// Maximum number of tasks in the link to a run's logs.
const LINKED_TASKS: usize = 50;

pub(super) fn table(ctx: &ViewContext, jobs: &[&Service]) -> Html {
    html! {
        table {
            (head(&["Job", "Schedule", "Last runs", "Actions"]))
            tbody { @for service in jobs { (row(ctx, service)) } }
        }
    }
}

fn row(ctx: &ViewContext, service: &Service) -> Html {
    let name = service.name();
    let runs = newest_runs(service);
    let failure = failed_release(ctx, service);
    html! {
        tr {
            th scope="row" { (service_link(name)) }
            td { (schedule(ctx, service)) }
            td {
                @if let Some(failure) = &failure { (failure) }
                @else if service.job.is_none() { (tasks_state(ctx, service)) (trouble(ctx, service)) }
                @else if runs.is_empty() { "none yet" }
                @else { ul { @for run in runs.iter().take(RECENT_RUNS) { li { (run_line(ctx, service, run)) } } } }
                @if service.is_skipped() && failure.is_none() { p.next { "Skipped by a rollback or a rotation. Neither undoes what its earlier runs did to the data." } }
            }
            td {
                div.buttons {
                    a.button href=(logs_path(name)) { "Logs" }
                    @if service.job.is_some() { (button(ctx.role_for(name), &ServiceChange::Run, name)) }
                }
            }
        }
    }
}

/// Renders the release that a job has failed, if the job has not run since. The rollback leaves it
/// skipped, which counts as completed.
pub(super) fn failed_release(ctx: &ViewContext, service: &Service) -> Option<Html> {
    let stack = service.spec.stack().filter(|_| service.is_skipped())?;
    let release = ctx.state.stack_history(stack)?.releases.last()?;
    let failure = release.failure.as_ref();
    let failure = failure.filter(|it| it.service == service.name())?;
    Some(html! {
        (state(Tone::Bad, "failed")) " in "
        (release_link(stack, release.number, &format!("release {}", release.number)))
        @if let Some(task) = failure.task { " · " a href=(logs_path(&task.to_string())) { "its log" } }
    })
}

pub(super) fn runs(ctx: &ViewContext, service: &Service) -> Option<Part> {
    service.job.as_ref()?;
    let list = short_list(&newest_runs(service), |run| run_line(ctx, service, run));
    let body = html! {
        p { "Schedule: " (schedule(ctx, service)) }
        @if let Some(list) = list { (list) } @else { p.next { "No runs yet." } }
    };
    Some(Part::section("runs", "Runs", Some(body)))
}

fn newest_runs(service: &Service) -> Vec<JobRun> {
    service
        .job
        .iter()
        .flat_map(|job| job::runs(job).into_iter().rev())
        .collect()
}

fn schedule(ctx: &ViewContext, service: &Service) -> Html {
    let Some(schedule) = service.spec.schedule() else {
        return html! { "when it changes" };
    };
    let next = job::render(service).and_then(|status| status.next_execution);
    html! {
        code.unbroken { (schedule.cron) } " "
        @if schedule.time_zone.is_empty() { "UTC" } @else { (schedule.time_zone) }
        @if schedule.suspended { ", suspended" }
        @if let Some(next) = next.filter(|next| *next > ctx.now) {
            ", " time datetime=(next.whole_seconds()) { "next in " (age::in_words(next - ctx.now).to_lowercase()) }
        }
    }
}

fn run_line(ctx: &ViewContext, service: &Service, run: &JobRun) -> Html {
    let tone = match run.state {
        RunState::Running => Tone::Busy,
        RunState::Completed => Tone::Good,
        RunState::Failed | RunState::Missed => Tone::Bad,
        RunState::Replaced | RunState::Skipped => Tone::Idle,
    };
    let tasks = ctx.state.tasks_of(service.id);
    let tasks = tasks.filter(|task| task.slot.run() == run.run);
    let tasks: Vec<_> = tasks.take(LINKED_TASKS).collect();
    let ids: Vec<String> = tasks.iter().map(|task| task.id.to_string()).collect();
    let waiting = tasks
        .iter()
        .filter(|task| task.is_wanted())
        .find_map(|task| task.waiting.as_ref());
    html! {
        (state(tone, &word(&run.state)))
        @if let Some(times) = run.times { " " (times) " times" }
        @if let Some(time) = run.ended_at.or(run.started_at).or(run.due_at) { " " (ago(time, ctx.now)) }
        @if let Some(number) = run.run {
            " · "
            @if ids.is_empty() { "run " (number) }
            @else { a href=(logs_path(&ids.join(","))) { "logs of run " (number) } }
        }
        @if !run.message.is_empty() { p.next { (run.message) } }
        @if let Some(waiting) = waiting { p.next { (message(waiting)) } }
    }
}
