//! The view of one stack as an application: the release that serves, its URLs, services, jobs, timeline, data and secrets.

use std::collections::BTreeSet;

use maud::{Html, html};
use swarmr_api_types::format::{familiar_image, natural};
use swarmr_api_types::release::{self, ReleaseStatus, StackRelease};
use swarmr_api_types::service::status;
use swarmr_compose::advice_with_keys;
use swarmr_spec::file::{FileKind, SHIPPED_LABEL};
use swarmr_state::{Feature, Service};

use super::files::files_of;
use super::overview::progress;
use super::services::{has_failed, published_ports, tasks_state, tone, trouble};
use super::{NotFound, coverage, drills, jobs, releases, routes, timeline};
use crate::change::secret::rotate_button;
use crate::change::{Maintenance, button};
use crate::context::ViewContext;
use crate::outcome::{self, Subject};
use crate::parts::{
    Part, RenderedView, Tone, ago, facts, head, links, logs_path, paginate, path, release_link,
    releases_path, service_link, short_digests, short_list, state,
};
use crate::stack::prefix;

/// Services and jobs per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext, stack: &str) -> Result<RenderedView, NotFound> {
    let members = ctx.state.services().map(|service| &**service);
    let mut members: Vec<&Service> = members
        .filter(|service| service.spec.stack() == Some(stack))
        .collect();
    if members.is_empty() && ctx.state.stack_history(stack).is_none() {
        return Err(format!("stack {stack} not found").into());
    }
    members.sort_by(|one, other| natural::compare(one.name(), other.name()));
    let (shown, pages) = paginate(&members, ROWS, ctx);
    let (jobs, services): (Vec<&Service>, Vec<&Service>) = shown
        .iter()
        .copied()
        .partition(|service| is_job(ctx, service));
    let history = release::list(&ctx.state, stack, ctx.now);
    let maintenance = if ctx.state.is_stack_in_maintenance(stack) {
        Maintenance::Off
    } else {
        Maintenance::On
    };
    let actions = html! {
        p.buttons {
            @if releases::may_change(ctx, stack) {
                a.button href=(releases::redeploy_path(stack)) { "Redeploy" }
                a.button href={ (releases::redeploy_path(stack)) "&only=variables" } { "Variables" }
            }
            a.button href=(releases_path(stack)) { "Releases" }
            a.button href=(logs_path(stack)) { "Logs" }
            @if ctx.state.supports(Feature::Maintenance) { (button(ctx.role_for(&prefix(stack)), &maintenance, stack)) }
            @if releases::may_change(ctx, stack) { a.button href=(path(&["stacks", stack, "remove"])) { "Remove" } }
        }
    };
    let services = (!services.is_empty()).then(|| service_table(ctx, &services));
    let jobs = (!jobs.is_empty()).then(|| jobs::table(ctx, &jobs));
    let parts = vec![
        Part::plain("actions", actions),
        Part::section(
            "summary",
            "Summary",
            Some(summary(ctx, stack, &members, &history)),
        ),
        failure(ctx, stack, &history),
        Part::section("urls", "URLs", urls(ctx)),
        Part::section("services", "Services", services),
        Part::section("jobs", "Jobs", jobs),
        Part::plain("pages", pages),
        timeline::render(ctx, stack, &members, &history),
        coverage::of_services(ctx, &members),
        drills::of_stack(ctx, stack),
        Part::section("secrets", "Secrets", secrets(ctx, &members)),
    ];
    Ok(RenderedView::new(format!("Stack {stack}"), parts))
}

fn is_job(ctx: &ViewContext, service: &Service) -> bool {
    service.job.is_some() || ctx.state.runs_once(service)
}

/// Renders how many of a stack's tasks run. Jobs count only if they have failed.
pub(super) fn health(ctx: &ViewContext, members: &[&Service]) -> Html {
    let mut running = 0;
    let mut expected = 0;
    let mut tones = Vec::new();
    let mut failed = Vec::new();
    for service in members {
        if !is_job(ctx, service) {
            let counts = status(service, &ctx.state);
            running += counts.running_tasks;
            expected += counts.expected_tasks();
            tones.push(tone(ctx, service));
        } else if has_failed(ctx, service) {
            failed.push(service.name());
        }
    }
    let worst = [Tone::Bad, Tone::Busy, Tone::Good]
        .into_iter()
        .find(|tone| tones.contains(tone));
    html! {
        (state(worst.unwrap_or(Tone::Idle), &format!("{running}/{expected}")))
        @if !failed.is_empty() { div { (state(Tone::Bad, &format!("{} failed", failed.join(", ")))) } }
    }
}

fn summary(ctx: &ViewContext, stack: &str, members: &[&Service], history: &[StackRelease]) -> Html {
    let link =
        |it: &StackRelease| release_link(stack, it.release, &format!("Release {}", it.release));
    let current = releases::current(history);
    let succeeded = history
        .iter()
        .find(|it| it.status == ReleaseStatus::Succeeded);
    // Until a release has succeeded, its predecessor serves wherever it has not been replaced.
    let serving = current.map(|it| match it.status {
        ReleaseStatus::Deploying => succeeded.unwrap_or(it),
        _ => it,
    });
    let mut rows = Vec::new();
    if let Some(serving) = serving {
        let status = html! {
            (link(serving)) " " (releases::status(serving.status))
            @if serving.status == ReleaseStatus::Failed { p.next { "It was not rolled back, so the stack has its specs." } }
        };
        let deployed = html! {
            (ago(serving.created_at, ctx.now)) " by " (serving.author)
            @if serving.rollback_to.is_some() { p.next { (serving.cause()) } }
        };
        let commit = html! { @if let Some(git) = &serving.git { code { (git.short()) } } };
        rows.extend([
            ("Serving", status),
            ("Deployed", deployed),
            ("Commit", commit),
        ]);
    }
    let served = serving.map(|it| it.release);
    if let Some(newest) = history.first().filter(|it| Some(it.release) != served) {
        rows.push((
            "Newest release",
            html! { (link(newest)) " " (releases::status(newest.status)) },
        ));
    }
    rows.push(("Tasks", health(ctx, members)));
    if ctx.state.is_stack_in_maintenance(stack) {
        rows.push(("Maintenance page", state(Tone::Busy, "on")));
    }
    facts(&rows)
}

/// Renders why the newest release has failed, unless the page's outcome does.
fn failure(ctx: &ViewContext, stack: &str, history: &[StackRelease]) -> Part {
    let followed = Subject::parse(&ctx.query);
    let failed = history.first().filter(|it| {
        it.status == ReleaseStatus::Failed
            && followed != Some(Subject::Release(stack.to_owned(), it.release))
    });
    let Some(release) = failed else {
        return Part::section("failure", "", None);
    };
    let body = html! {
        p.refusal { (short_digests(&advice_with_keys(&release.explanation()))) }
        (outcome::log(&ctx.data.history.log))
        @if let Some(failure) = &release.failure {
            p.buttons { a.button href=(logs_path(&failure.service)) { "Logs of " (failure.service) } }
        }
    };
    Part::section(
        "failure",
        &format!("Release {} failed", release.release),
        Some(body),
    )
}

fn urls(ctx: &ViewContext) -> Option<Html> {
    short_list(&ctx.data.routes.routes, |route| {
        html! {
            strong { (routes::url(route)) } " to "
            @for target in &route.targets { (routes::target_link(target)) " · " }
            @if route.certificate.is_some() { "certificate " }
            (routes::certificate_state(route.certificate.as_ref()))
            " · " a href=(path(&["routes", &route.host])) { "Details" }
            @for problem in &route.problems { p.detail { (state(Tone::Bad, problem)) } }
        }
    })
}

fn service_table(ctx: &ViewContext, services: &[&Service]) -> Html {
    html! {
        table {
            (head(&["Service", "Tasks", "Image", "Ports", "Actions"]))
            tbody {
                @for service in services {
                    tr {
                        th scope="row" { (service_link(service.name())) }
                        td { (tasks_state(ctx, service)) " " (progress(ctx, service)) (trouble(ctx, service)) }
                        td { (familiar_image(&service.spec.task_template.container_spec.image)) }
                        td { (published_ports(service)) }
                        td { a.button href=(logs_path(service.name())) { "Logs" } }
                    }
                }
            }
        }
    }
}

fn secrets(ctx: &ViewContext, members: &[&Service]) -> Option<Html> {
    let files = members.iter().flat_map(|service| files_of(&service.spec));
    let names: BTreeSet<String> = files
        .filter(|(kind, _)| *kind == FileKind::Secret)
        .map(|(_, name)| name)
        .collect();
    let secrets: Vec<_> = names
        .iter()
        .filter_map(|name| ctx.state.find_secret(name).ok())
        .filter(|secret| !secret.spec.labels.contains_key(SHIPPED_LABEL))
        .collect();
    short_list(&secrets, |secret| {
        let name = secret.spec.name.as_str();
        html! {
            div.tools {
                span { (links([name], "secrets")) " · version " (secret.number) ", " (ago(secret.meta.updated_at, ctx.now)) }
                (rotate_button(ctx.role_for(name), name))
            }
        }
    })
}
