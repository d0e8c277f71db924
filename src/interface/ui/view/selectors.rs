//! The list of selector services, and the view of one with its members.

use maud::{Html, html};
use swarmr_api_types::format::selector::{address, members, ports};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::selector::{self, SelectorMember, SelectorService};

use crate::change::{Removal, button, object};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, empty_state, facts, head, labels, links, namespace_link,
    node_link, paginate, path, state, unbroken,
};

const KIND: ObjectKind = ObjectKind::SelectorService;
/// Rows per page.
const ROWS: usize = 50;

pub(super) fn list(ctx: &ViewContext) -> RenderedView {
    let all: Vec<_> = ctx.state.selector_services().collect();
    let (shown, pages) = paginate(&all, ROWS, ctx);
    let body = html! {
        @if shown.is_empty() { (empty_state(&["swarmr selector create"])) } @else {
            table {
                (head(&["Name", "Ready members", "Selector", "Address", "Ports"]))
                tbody { @for it in shown { (row(&selector::render(it, &ctx.state))) } }
            }
        }
        (pages)
    };
    let list = Part::section("list", &count(all.len(), KIND.noun()), Some(body));
    RenderedView {
        tools: object::create_button(ctx, KIND),
        ..RenderedView::new("Selector services", vec![list])
    }
}

fn row(service: &SelectorService) -> Html {
    html! {
        tr {
            th scope="row" { (links([service.spec.name.as_str()], KIND.path())) }
            td { (readiness(service)) }
            td { code { (service.spec.selector) } }
            td { (address(service)) }
            td { (unbroken(&ports(service))) }
        }
    }
}

fn readiness(service: &SelectorService) -> Html {
    let tone = match service.ready_members() {
        0 => Tone::Bad,
        ready if ready < service.members.len() => Tone::Busy,
        _ if service
            .members
            .iter()
            .any(|it| !it.missing_ports.is_empty()) =>
        {
            Tone::Busy
        }
        _ => Tone::Good,
    };
    state(tone, &members(service))
}

pub(super) fn render(ctx: &ViewContext, stored: &swarmr_state::SelectorService) -> RenderedView {
    let service = selector::render(stored, &ctx.state);
    let title = format!("Selector service {}", service.spec.name);
    RenderedView::new(
        title,
        vec![summary(ctx, &service), member_list(ctx, &service)],
    )
}

fn summary(ctx: &ViewContext, service: &SelectorService) -> Part {
    let spec = &service.spec;
    let role = ctx.role_for(&service.spec.name);
    let options = [
        (spec.sticky, "sticky"),
        (spec.publish_not_ready, "includes tasks that are not ready"),
    ];
    let options: Vec<&str> = options.iter().filter(|it| it.0).map(|it| it.1).collect();
    let body = html! {
        (facts(&[
            ("Selector", html! { code { (spec.selector) } }),
            ("Ready members", readiness(service)),
            ("Address", html! { (address(service)) }),
            ("Ports", unbroken(&ports(service))),
            ("Network", links([service.network_name.as_str()], "networks")),
            ("Aliases", html! { (spec.aliases.join(", ")) }),
            ("Options", html! { (options.join(", ")) }),
            ("Namespace", namespace_link(&ctx.state, &spec.name)),
            ("Labels", labels(&spec.labels)),
            ("Updated", ago(service.meta.updated_at, ctx.now)),
        ]))
        p.buttons {
            (object::edit_button(role, KIND, &spec.name))
            (button(role, &Removal::Object(KIND), &spec.name))
        }
    };
    Part::section("summary", "Summary", Some(body))
}

fn member_list(ctx: &ViewContext, service: &SelectorService) -> Part {
    let (shown, pages) = paginate(&service.members, ROWS, ctx);
    let body = html! {
        @if shown.is_empty() {
            p.next { "No task on its network matches the selector, so connections to it fail." }
        } @else {
            table {
                (head(&["Task", "State", "Address", "Node"]))
                tbody { @for it in shown { (member(ctx, it)) } }
            }
        }
        (pages)
    };
    Part::section(
        "members",
        &count(service.members.len(), "member"),
        Some(body),
    )
}

fn member(ctx: &ViewContext, member: &SelectorMember) -> Html {
    html! {
        tr {
            th scope="row" { a href=(path(&["tasks", &member.task_id.to_string()])) { (member.name) } }
            td {
                @if member.ready { (state(Tone::Good, "ready")) } @else { (state(Tone::Busy, "not ready")) }
                @if !member.missing_ports.is_empty() { p.next { "It has no port " (member.missing_ports.join(" or ")) "." } }
            }
            td { (member.address) }
            td { @if let Some(node) = ctx.state.node(member.node_id) { (node_link(node)) } }
        }
    }
}
