//! The list of namespaces, and the view of one: its quota, its share of the cluster and its objects.

use maud::{Html, html};
use swarmr_api_types::format::namespace::{share, usage};
use swarmr_api_types::namespace::{self, Namespace, QuotaUsage};
use swarmr_api_types::route::object::ObjectKind::{self, NetworkPolicy, SelectorService};
use swarmr_spec::namespace::QuotaResource;

use super::service::amounts;
use crate::change::{Removal, button, object};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, facts, head, labels, links, paginate, path, short_list,
    state,
};

const KIND: ObjectKind = ObjectKind::Namespace;
/// Rows per page.
const ROWS: usize = 50;
/// The resources that the list shows.
const LISTED: [QuotaResource; 3] = [
    QuotaResource::Tasks,
    QuotaResource::Cpu,
    QuotaResource::Memory,
];

pub(super) fn list(ctx: &ViewContext) -> RenderedView {
    let all: Vec<_> = ctx.state.namespaces().collect();
    let (shown, pages) = paginate(&all, ROWS, ctx);
    let body = html! {
        table {
            (head(&["Name", "Tasks", "CPUs reserved", "Memory reserved", "Share", "Weight"]))
            tbody { @for it in shown { (row(&namespace::render(it, &ctx.state))) } }
        }
        (pages)
    };
    let list = Part::section("list", &count(all.len(), "namespace"), Some(body));
    RenderedView {
        tools: object::create_button(ctx, KIND),
        ..RenderedView::new("Namespaces", vec![list])
    }
}

fn row(namespace: &Namespace) -> Html {
    html! {
        tr {
            th scope="row" {
                (links([namespace.spec.name.as_str()], KIND.path()))
                @if namespace.waiting_tasks > 0 { p.detail { (waiting(namespace)) } }
            }
            @for resource in LISTED {
                td { @if let Some(it) = namespace.usage_of(resource) { (amount(it)) } }
            }
            td { (share(namespace.dominant_share)) }
            td { (namespace.spec.weight()) }
        }
    }
}

fn waiting(namespace: &Namespace) -> Html {
    state(Tone::Busy, &format!("{} waiting", namespace.waiting_tasks))
}

/// Renders the use of a resource, marked if the quota is reached.
fn amount(it: &QuotaUsage) -> Html {
    match it.limit {
        Some(limit) if it.used >= limit && it.used > 0 => state(Tone::Busy, &usage(it)),
        _ => html! { (usage(it)) },
    }
}

pub(super) fn render(ctx: &ViewContext, stored: &swarmr_state::Namespace) -> RenderedView {
    let namespace = namespace::render(stored, &ctx.state);
    let name = namespace.spec.name.as_str();
    let services = ctx.state.services().map(|it| it.name());
    let selectors = ctx
        .state
        .selector_services()
        .map(|it| it.spec.name.as_str());
    let policies = ctx.state.network_policies().map(|it| it.spec.name.as_str());
    let members = |kind: &str, heading: &str, mut names: Vec<&str>| {
        names.retain(|it| ctx.state.namespace_of(it) == name);
        names.sort_unstable();
        Part::section(kind, heading, short_list(&names, |it| links([*it], kind)))
    };
    let parts = vec![
        summary(ctx, &namespace),
        quota(&namespace),
        members("services", "Services", services.collect()),
        members(
            SelectorService.path(),
            "Selector services",
            selectors.collect(),
        ),
        members(NetworkPolicy.path(), "Network policies", policies.collect()),
    ];
    RenderedView::new(format!("Namespace {name}"), parts)
}

fn summary(ctx: &ViewContext, namespace: &Namespace) -> Part {
    let spec = &namespace.spec;
    let role = ctx.cluster_role();
    let is_default = spec.name == swarmr_spec::namespace::DEFAULT;
    let shared = spec.shared_networks.iter().map(String::as_str);
    let body = html! {
        (facts(&[
            ("Names start with", html! { @if !is_default { code { (spec.name) "_" } } }),
            ("Dominant share", html! { (share(namespace.dominant_share)) " of the cluster" }),
            ("Weight", html! { (spec.weight()) }),
            ("Waiting tasks", html! {
                @if namespace.waiting_tasks > 0 { a href=(path(&["waiting"])) { (namespace.waiting_tasks) } }
            }),
            ("Highest priority", html! { (spec.max_priority()) }),
            ("Default reservations", amounts(spec.default_reservations.clone())),
            ("Default limits", amounts(spec.default_limits.clone())),
            ("Shared networks", links(shared, "networks")),
            ("Labels", labels(&spec.labels)),
            ("Created", html! { @if !is_default { (ago(namespace.meta.created_at, ctx.now)) } }),
        ]))
        p.buttons {
            (object::edit_button(role, KIND, &spec.name))
            @if !is_default { (button(role, &Removal::Object(KIND), &spec.name)) }
        }
    };
    Part::section("summary", "Summary", Some(body))
}

fn quota(namespace: &Namespace) -> Part {
    let body = html! {
        table {
            (head(&["Resource", "Used", "Quota"]))
            tbody {
                @for it in &namespace.usage {
                    tr {
                        th scope="row" { (it.resource) }
                        td { (it.resource.format(it.used)) }
                        td {
                            @match it.limit {
                                Some(limit) => {
                                    meter max=(limit.max(1)) value=(it.used) aria-hidden="true" {}
                                    " " (amount(it))
                                }
                                None => "unlimited",
                            }
                        }
                    }
                }
            }
        }
    };
    Part::section("quota", "Usage and quota", Some(body))
}
