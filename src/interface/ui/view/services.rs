//! The service list, with search, sorting, grouping by stack and pagination.

use std::cmp::Reverse;
use std::sync::Arc;

use maud::{Html, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::service::{mode, replicas};
use swarmr_api_types::format::{familiar_image, natural, ports};
use swarmr_spec::service::PublishMode;
use swarmr_state::Service;
use swarmr_state::objects::job::Outcome;
use swarmr_state::objects::task::TaskState;

use super::overview::progress;
use crate::change::form;
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, empty_state, message, paginate, path, service_link,
    stack_of, state, unbroken,
};

/// Rows per page.
const ROWS: usize = 50;

/// The order of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// By stack, then by name.
    Name,
    /// Most missing tasks first.
    MissingTasks,
    /// Most recently updated first.
    Updated,
}

impl Order {
    const ALL: [(&'static str, &'static str, Self); 3] = [
        ("name", "Name", Self::Name),
        ("trouble", "Missing tasks", Self::MissingTasks),
        ("updated", "Last updated", Self::Updated),
    ];

    fn requested(ctx: &ViewContext) -> Self {
        let word = ctx.query.get("sort").unwrap_or_default();
        let mut all = Self::ALL.into_iter();
        all.find(|(known, ..)| *known == word)
            .map_or(Self::Name, |(.., order)| order)
    }
}

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let order = Order::requested(ctx);
    let services = matching(ctx, order);
    let (rows, pages) = paginate(&services, ROWS, ctx);
    let list = html! {
        @if !rows.is_empty() { (table(ctx, rows, order)) }
        @else if ctx.state.services().next().is_none() { (empty_state(&["swarmr service create"])) }
        @else { p { "No matching services." } }
        (pages)
    };
    let found = count(services.len(), "service");
    RenderedView {
        tools: html! {
            div.tools {
                (search(ctx, order))
                @if ctx.role >= form::required_role() { a.button.main href=(path(&["new", "service"])) { "Create service" } }
            }
        },
        ..RenderedView::new("Services", vec![Part::section("list", &found, Some(list))])
    }
}

/// Returns the services that match the search, sorted.
fn matching(ctx: &ViewContext, order: Order) -> Vec<&Arc<Service>> {
    let text = ctx.query.get("q").unwrap_or_default().to_lowercase();
    let stack = ctx.query.get("stack").filter(|stack| !stack.is_empty());
    let mut services: Vec<&Arc<Service>> = ctx
        .state
        .services()
        .filter(|service| stack.is_none_or(|stack| stack_of(service) == stack))
        .filter(|service| {
            let image = &service.spec.task_template.container_spec.image;
            service.name().to_lowercase().contains(&text) || image.to_lowercase().contains(&text)
        })
        .collect();
    match order {
        Order::Name => services.sort_by(|one, other| {
            let names = || natural::compare(one.name(), other.name());
            natural::compare(stack_of(one), stack_of(other)).then_with(names)
        }),
        Order::MissingTasks => services.sort_by_cached_key(|service| {
            let counts = wire::service::status(service, &ctx.state);
            let missing = counts.expected_tasks().saturating_sub(counts.running_tasks);
            (Reverse(missing), service.name().to_owned())
        }),
        Order::Updated => services.sort_by_key(|service| Reverse(service.meta.updated_at)),
    }
    services
}

fn search(ctx: &ViewContext, order: Order) -> Html {
    let param = |name: &str| ctx.query.get(name).unwrap_or_default();
    let mut stacks: Vec<&str> = ctx.state.services().map(|it| stack_of(it)).collect();
    stacks.sort_unstable();
    stacks.dedup();
    stacks.retain(|stack| !stack.is_empty());
    html! {
        form.search role="search" aria-label="Services" action=(path(&["services"])) {
            label { "Name or image " input type="search" name="q" value=(param("q")); }
            @if !stacks.is_empty() {
                label {
                    "Stack "
                    select name="stack" {
                        option value="" { "all" }
                        @for stack in stacks {
                            option value=(stack) selected[stack == param("stack")] { (stack) }
                        }
                    }
                }
            }
            label {
                "Sort by "
                select name="sort" {
                    @for (word, words, other) in Order::ALL {
                        option value=(word) selected[other == order] { (words) }
                    }
                }
            }
            button { "Show" }
        }
    }
}

fn table(ctx: &ViewContext, rows: &[&Arc<Service>], order: Order) -> Html {
    // Only this order keeps a stack's services together.
    let by_stack = order == Order::Name;
    let begins_stack = |index: usize| {
        let stack = stack_of(rows[index]);
        let is_first = index == 0 || stack_of(rows[index - 1]) != stack;
        (by_stack && is_first && !stack.is_empty()).then_some(stack)
    };
    html! {
        table {
            thead {
                tr {
                    @for name in ["Name", "Tasks", "Mode", "Image", "Ports", "Updated"] {
                        th scope="col" { (name) }
                    }
                }
            }
            tbody {
                @for (index, service) in rows.iter().enumerate() {
                    @if let Some(stack) = begins_stack(index) {
                        tr { th.stack colspan="6" scope="rowgroup" { "Stack " (stack) } }
                    }
                    (row(ctx, service))
                }
            }
        }
    }
}

/// Renders the numbers of running and desired tasks.
pub(super) fn tasks_state(ctx: &ViewContext, service: &Service) -> Html {
    if let Some(failure) = super::jobs::failed_release(ctx, service) {
        return failure;
    }
    let counts = wire::service::status(service, &ctx.state);
    let shown = wire::Service {
        service_status: Some(counts),
        ..wire::service::render(service, &ctx.state)
    };
    if counts.completed_replicas > 0 && counts.expected_tasks() == 0 {
        return if service.is_skipped() {
            state(Tone::Idle, "skipped")
        } else {
            state(Tone::Good, "completed")
        };
    }
    state(tone(ctx, service), &replicas(&shown))
}

pub(super) fn tone(ctx: &ViewContext, service: &Service) -> Tone {
    let counts = wire::service::status(service, &ctx.state);
    match counts.running_tasks.cmp(&counts.expected_tasks()) {
        _ if has_failed(ctx, service) => Tone::Bad,
        _ if service.stopped || service.spec.mode.is_job() => Tone::Idle,
        _ if counts.paused > 0 => Tone::Idle,
        std::cmp::Ordering::Less if counts.crash_looping > 0 => Tone::Bad,
        std::cmp::Ordering::Less => Tone::Busy,
        _ => Tone::Good,
    }
}

/// Returns whether a job's newest run has failed, or a task that is not restarted.
pub(super) fn has_failed(ctx: &ViewContext, service: &Service) -> bool {
    let Some(job) = &service.job else {
        return wire::service::final_tasks(service, &ctx.state)
            .any(|task| task.status.state != TaskState::Complete);
    };
    let end = job.run(job.iteration).and_then(|run| run.end.as_ref());
    !service.is_skipped() && end.is_some_and(|end| end.outcome == Outcome::Failed)
}

/// Renders why one of the service's tasks waits, or has failed for good.
pub(super) fn trouble(ctx: &ViewContext, service: &Service) -> Html {
    let waiting = ctx
        .state
        .tasks_of(service.id)
        .filter(|task| task.is_wanted())
        .find_map(|task| task.waiting.as_ref());
    let failed =
        wire::service::final_tasks(service, &ctx.state).find(|task| !task.status.err.is_empty());
    html! {
        @if let Some(waiting) = waiting { p.next { (message(waiting)) } }
        @if let Some(task) = failed { p.next { (task.status.err) } }
    }
}

pub(super) fn published_ports(service: &Service) -> Html {
    let published = ports::published(&service.endpoint.ports, PublishMode::Ingress, |port| {
        service.spec.host_ips(port)
    });
    unbroken(&published)
}

fn row(ctx: &ViewContext, service: &Service) -> Html {
    let spec = &service.spec;
    html! {
        tr {
            th scope="row" { (service_link(service.name())) }
            td { (tasks_state(ctx, service)) " " (progress(ctx, service)) }
            td { (mode(&spec.mode)) }
            td { (familiar_image(&spec.task_template.container_spec.image)) }
            td { (published_ports(service)) }
            td { (ago(service.meta.updated_at, ctx.now)) }
        }
    }
}
