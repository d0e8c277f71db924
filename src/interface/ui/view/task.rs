//! The view of one task: its progress, any error or reason for waiting, its container and its
//! latest log lines.

use maud::{Html, html};
use swarmr_api_types::format::{short_id, size};
use swarmr_spec::Timestamp;
use swarmr_state::objects::task::{ContainerStatus, DesiredState, TaskState};
use swarmr_state::{Service, Task};

use super::service::place;
use super::{load, task_containers};
use crate::context::ViewContext;
use crate::feed::line;
use crate::parts::{
    Part, RenderedView, ago, facts, feed_list, message, path, service_link, task_name,
    task_remarks, task_state,
};
use crate::shell;

pub(super) fn render(ctx: &ViewContext, task: &Task) -> RenderedView {
    let service = ctx.state.service(task.service);
    let service = service.map(|service| &**service);
    let mut parts = vec![course(ctx, task)];
    parts.extend(task_containers::part(ctx, task));
    parts.extend([container(ctx, task, service), load::part(ctx)]);
    let lines = ctx.data.log.iter();
    let lines = lines.map(|it| line::of_log(it, &ctx.state));
    let log = html! {
        h2 { "Logs" }
        (feed_list("Logs", lines))
    };
    RenderedView {
        feed: Some(log),
        ..RenderedView::new(format!("Task {}", task_name(task, &ctx.state)), parts)
    }
}

/// Renders the task's known history, oldest first.
fn course(ctx: &ViewContext, task: &Task) -> Part {
    let step = |at: Timestamp, what: Html| html! { li { (what) " " (ago(at, ctx.now)) } };
    let runs = task.desired == DesiredState::Running && task.status.state == TaskState::Running;
    let body = html! {
        ol.course {
            (step(task.meta.created_at, html! { "created" }))
            @if let Some(since) = task.running_since { (step(since, html! { "started" })) }
            (step(task.status.at, task_state(task)))
        }
        @if !task.status.err.is_empty() { p.refusal { (task.status.err) } }
        @if let Some(waiting) = &task.waiting { p { "Waiting: " (message(waiting)) } }
        @if task.restarts.count > 0 { p { "Previous attempts: " (task.restarts.count) } }
        (task_remarks(task, &ctx.state))
        @if runs && ctx.role_for_task(task) >= shell::required_role() {
            p.buttons {
                a.button href=(path(&["tasks", &task.id.to_string(), "shell"])) { "Open a shell" }
            }
        }
    };
    Part::section("course", "Status history", Some(body))
}

fn container(ctx: &ViewContext, task: &Task, service: Option<&Service>) -> Part {
    let spec = service.and_then(|service| service.spec_at(task.spec_version));
    let spec = spec.map(|spec| &spec.task_template.container_spec);
    let command = spec.map(|spec| [&spec.command[..], &spec.args[..]].concat().join(" "));
    let addresses = task.attachments.iter().filter_map(|attachment| {
        let network = ctx.state.network(attachment.network)?;
        Some(format!("{} in {}", attachment.address, network.name()))
    });
    let addresses: Vec<String> = addresses.collect();
    let status = task.status.container.as_deref();
    let id = status.map_or_else(String::new, |it| it.id.to_string());
    let field = |fact: fn(&ContainerStatus) -> String| {
        let fact = status.map(fact).unwrap_or_default();
        html! { (fact) }
    };
    let reserved = &task.reserved;
    let body = facts(&[
        (
            "Service",
            html! { @if let Some(service) = service { (service_link(service.name())) } },
        ),
        ("Node", place(ctx, task)),
        ("ID", html! { (task.id) }),
        (
            "Image",
            html! { @if let Some(spec) = spec { (spec.image) } },
        ),
        ("Command", html! { (command.unwrap_or_default()) }),
        (
            "Container",
            html! { @if !id.is_empty() { span title=(id) { (short_id(&id)) } } },
        ),
        ("PID", field(|it| it.pid.to_string())),
        (
            "Exit code",
            html! { @if task.has_ended() { (field(|it| it.exit_code.to_string())) } },
        ),
        ("Addresses", html! { (addresses.join(", ")) }),
        (
            "Memory reserved",
            html! { @if reserved.memory_bytes > 0 { (size(reserved.memory_bytes)) } },
        ),
    ]);
    Part::section("container", "Container", Some(body))
}
