//! The containers of a task that has several, has probes or restarts in place.

use maud::{Html, html};
use swarmr_api_types::format::load::{bytes, number};
use swarmr_api_types::format::task::{container_state, last_exit};
use swarmr_api_types::format::{familiar_image, word};
use swarmr_api_types::load::ContainerUsage;
use swarmr_api_types::task::{TaskContainerState, TaskContainerStatus};
use swarmr_api_types::uri::encode;
use swarmr_state::Task;

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, head, path, state};
use crate::shell;

pub(super) fn part(ctx: &ViewContext, task: &Task) -> Option<Part> {
    let shown = swarmr_api_types::task::render(task, &ctx.state);
    let containers = Some(shown.containers()).filter(|it| !it.is_empty())?;
    let body = html! {
        table {
            (head(&["Container", "State", "Restarts", "Usage", "Actions"]))
            tbody { @for container in containers { (row(ctx, task, container)) } }
        }
    };
    Some(Part::section("containers", "Containers", Some(body)))
}

fn row(ctx: &ViewContext, task: &Task, container: &TaskContainerStatus) -> Html {
    let service = ctx.state.service(task.service);
    let spec = service.and_then(|service| service.spec_at(task.spec_version));
    let spec = spec.and_then(|spec| {
        spec.all_containers()
            .find(|listed| listed.name == container.name)
    });
    let tone = match (container.state, container.exit_code) {
        (TaskContainerState::Running, _) if container.ready => Tone::Good,
        (TaskContainerState::Exited, None | Some(0)) => Tone::Idle,
        (TaskContainerState::Exited, _) => Tone::Bad,
        _ => Tone::Busy,
    };
    html! {
        tr {
            th scope="row" {
                (container.name)
                p.detail {
                    (word(&container.role))
                    @if let Some(spec) = spec { ", " (familiar_image(spec.image)) }
                }
            }
            td {
                (state(tone, &container_state(container)))
                @if !container.reason.is_empty() { p.next { (container.reason) } }
            }
            td {
                (container.restarts)
                @if let Some(previous) = &container.previous {
                    p.next { (last_exit(previous)) ", " (ago(previous.finished_at, ctx.now)) }
                }
            }
            td {
                @if let Some(usage) = usage(ctx, task, &container.name) {
                    (number(usage.cores)) " cores, " (bytes(usage.memory_bytes))
                }
            }
            td { (actions(ctx, task, container)) }
        }
    }
}

fn usage<'a>(ctx: &'a ViewContext, task: &Task, name: &str) -> Option<&'a ContainerUsage> {
    let report = ctx.data.load.as_deref()?.as_ref().ok()?;
    let task = report.tasks.iter().find(|it| it.id == task.id)?;
    task.usage.containers.iter().find(|it| it.name == name)
}

fn actions(ctx: &ViewContext, task: &Task, container: &TaskContainerStatus) -> Html {
    let id = task.id.to_string();
    let name = encode(&container.name);
    let logs = format!("{}?of={id}&container={name}", path(&["logs"]));
    let can_exec = container.state == TaskContainerState::Running
        && ctx.role_for_task(task) >= shell::required_role();
    html! {
        div.buttons {
            @if !container.container_id.is_empty() { a.button href=(logs) { "Logs" } }
            @if container.previous.is_some() { a.button href={ (logs) "&previous=1" } { "Previous logs" } }
            @if can_exec {
                a.button href={ (path(&["tasks", &id, "shell"])) "?container=" (name) } { "Shell" }
            }
        }
    }
}
