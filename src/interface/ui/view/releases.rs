//! The releases of a stack, and the view of one release with its services and files.

use maud::{Html, html};
use swarmr_api_types::release::{self, ReleaseStatus, ReleasedService, StackRelease};
use swarmr_api_types::uri::encode;
use swarmr_spec::redact::REDACTED;
use swarmr_spec::release::ReleaseSource;

use super::NotFound;
use crate::context::ViewContext;
use crate::credentials;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, facts, file_name, head, logs_path, paginate, path,
    release_link, releases_path, service_link, short_digests, stack_path, state,
};
use crate::stack::{prefix, required_role};

/// Services per page.
const ROWS: usize = 50;

pub(super) fn list(ctx: &ViewContext, stack: &str) -> Result<RenderedView, NotFound> {
    let releases = release::list(&ctx.state, stack, ctx.now);
    if releases.is_empty()
        && ctx
            .state
            .services()
            .all(|it| it.spec.stack() != Some(stack))
    {
        return Err(format!("stack {stack} not found").into());
    }
    let actions = html! {
        p.buttons {
            @if may_change(ctx, stack) { a.button href=(redeploy_path(stack)) { "Redeploy" } }
            a.button href=(stack_path(stack)) { "Overview" }
            a.button href=(logs_path(stack)) { "Logs" }
        }
    };
    let serving = current(&releases).filter(|it| it.status == ReleaseStatus::Succeeded);
    let serving = serving.map(|it| it.release);
    let body = html! {
        @if !releases.is_empty() {
            table {
                (head(&["Release", "Status", "Author", "Commit", "Time", "Actions"]))
                tbody { @for release in &releases { (row(ctx, stack, release, serving == Some(release.release))) } }
            }
        } @else {
            p { "None yet. " code { "swarmr stack deploy" } " and the web UI record one whenever they change the stack." }
        }
    };
    let parts = vec![
        Part::plain("actions", actions),
        Part::section("list", &count(releases.len(), "release"), Some(body)),
    ];
    Ok(RenderedView::new(format!("Releases of {stack}"), parts))
}

pub(super) fn may_change(ctx: &ViewContext, stack: &str) -> bool {
    ctx.role_for(&prefix(stack)) >= required_role()
}

pub(super) fn redeploy_path(stack: &str) -> String {
    format!("{}?stack={}", path(&["stacks", "deploy"]), encode(stack))
}

pub(super) fn status(status: ReleaseStatus) -> Html {
    let tone = match status {
        ReleaseStatus::Deploying => Tone::Busy,
        ReleaseStatus::Succeeded => Tone::Good,
        ReleaseStatus::Failed => Tone::Bad,
        ReleaseStatus::Superseded => Tone::Idle,
    };
    state(tone, status.word())
}

pub(super) fn status_with_reason(release: &StackRelease) -> Html {
    html! {
        (status(release.status))
        @if !release.message.is_empty() { p.next { (short_digests(&release.explanation())) } }
    }
}

fn is_newest(ctx: &ViewContext, stack: &str, release: &StackRelease) -> bool {
    let newest = ctx
        .state
        .stack_history(stack)
        .and_then(|it| it.releases.last());
    newest.is_some_and(|it| it.number == release.release)
}

/// Returns the release whose specs the stack has, or is returning to.
pub(super) fn current(history: &[StackRelease]) -> Option<&StackRelease> {
    let kept = history.iter().filter(|it| it.rollback.is_none());
    kept.max_by_key(|it| it.release)
}

/// Renders nothing for the release that runs, or for one that has failed.
pub(super) fn rollback_button(ctx: &ViewContext, stack: &str, release: &StackRelease) -> Html {
    let history = ctx.state.stack_history(stack).into_iter();
    let mut later = history
        .flat_map(|it| &it.releases)
        .filter(|it| it.number > release.release);
    let is_target = release.status != ReleaseStatus::Failed
        && later.any(|it| !it.was_rolled_back && !it.is_rotation);
    let number = release.release.to_string();
    html! {
        @if may_change(ctx, stack) && is_target {
            a.button href=(path(&["stacks", stack, "releases", &number, "rollback"])) { "Roll back to " (number) }
        }
    }
}

fn row(ctx: &ViewContext, stack: &str, release: &StackRelease, is_serving: bool) -> Html {
    let number = release.release;
    html! {
        tr {
            th scope="row" {
                (release_link(stack, number, &format!("Release {number}")))
                @if release.rollback_to.is_some() { p.detail { (release.cause()) } }
            }
            td { (status_with_reason(release)) @if is_serving { p.next { "Serves now." } } }
            td { (release.author) }
            td { @if let Some(git) = &release.git { code.unbroken { (git.short()) } } }
            td { (ago(release.created_at, ctx.now)) }
            td { (rollback_button(ctx, stack, release)) }
        }
    }
}

pub(super) fn render(
    ctx: &ViewContext,
    stack: &str,
    number: u64,
) -> Result<RenderedView, NotFound> {
    let stored = ctx
        .state
        .stack_history(stack)
        .and_then(|it| it.release(number));
    let releases = release::list(&ctx.state, stack, ctx.now);
    let release = releases.iter().find(|it| it.release == number);
    let (stored, release) = stored
        .zip(release)
        .ok_or_else(|| format!("stack {stack} has no release {number}"))?;
    let source = &stored.source;
    let actions = html! {
        p.buttons {
            a.button href=(releases_path(stack)) { "All releases" }
            (rollback_button(ctx, stack, release))
            @if may_change(ctx, stack) && is_newest(ctx, stack, release) {
                a.button href=(redeploy_path(stack)) { "Redeploy" }
            }
        }
    };
    let commit = html! {
        @if let Some(git) = &release.git {
            code { (git.commit) }
            @if git.dirty { " with uncommitted changes" }
        }
    };
    let summary = facts(&[
        ("Status", status_with_reason(release)),
        ("Cause", html! { (release.cause()) }),
        ("Author", html! { (release.author) }),
        ("Time", ago(release.created_at, ctx.now)),
        ("Commit", commit),
        ("Variables", html! { (source.variables.join(", ")) }),
        ("Profiles", html! { (source.profiles.join(", ")) }),
    ]);
    let (shown, pages) = paginate(&release.services, ROWS, ctx);
    let services = html! {
        table {
            (head(&["Service", "Revision", "Replicas", "Image"]))
            tbody { @for service in shown { (service_row(ctx, service)) } }
        }
        (pages)
    };
    let parts = vec![
        Part::plain("actions", actions),
        Part::section("summary", "Summary", Some(summary)),
        Part::section("services", "Services", Some(services)),
        Part::section("files", "Compose files", Some(files(source))),
    ];
    Ok(RenderedView::new(
        format!("Release {number} of {stack}"),
        parts,
    ))
}

fn service_row(ctx: &ViewContext, service: &ReleasedService) -> Html {
    let name = &service.name;
    html! {
        tr {
            th scope="row" { @if ctx.state.find_service(name).is_ok() { (service_link(name)) } @else { (name) } }
            td { (service.revision) }
            td { @if let Some(replicas) = service.replicas { (replicas) } }
            td { (short_digests(&service.image)) }
        }
    }
}

fn files(source: &ReleaseSource) -> Html {
    html! {
        @if source.files.is_empty() { p.next { "The files of this release were not kept." } }
        @for file in &source.files {
            h3 { (file_name(source, file)) }
            @if file.content == REDACTED {
                p.next { "Viewers do not see its content." }
            } @else {
                div.listing tabindex="0" { (credentials::yaml(&file.content)) }
            }
        }
    }
}
