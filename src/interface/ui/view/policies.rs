//! The list of network policies, and the view of one with its rules.

use maud::{Html, html};
use swarmr_api_types::format::selector::{direction, selected};
use swarmr_api_types::network_policy::{self, NetworkPolicy};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_spec::network_policy::PolicyRule;

use crate::change::{Removal, button, object};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, ago, empty_state, facts, head, labels, links, namespace_link, paginate,
    short_list,
};

const KIND: ObjectKind = ObjectKind::NetworkPolicy;
/// Rows per page.
const ROWS: usize = 50;

pub(super) fn list(ctx: &ViewContext) -> RenderedView {
    let all: Vec<_> = ctx.state.network_policies().map(|it| &**it).collect();
    let (shown, pages) = paginate(&all, ROWS, ctx);
    let shown = network_policy::render_all(shown.iter().copied(), &ctx.state);
    let body = html! {
        @if shown.is_empty() { (empty_state(&["swarmr network policy create"])) } @else {
            table {
                (head(&["Name", "Selector", "Services", "Ingress", "Egress"]))
                tbody { @for policy in &shown { (row(policy)) } }
            }
        }
        (pages)
    };
    let heading = match all.len() {
        1 => "1 network policy".to_owned(),
        count => format!("{count} network policies"),
    };
    RenderedView {
        tools: object::create_button(ctx, KIND),
        ..RenderedView::new(
            "Network policies",
            vec![Part::section("list", &heading, Some(body))],
        )
    }
}

fn row(policy: &NetworkPolicy) -> Html {
    let spec = &policy.spec;
    html! {
        tr {
            th scope="row" { (links([spec.name.as_str()], KIND.path())) }
            td { code { (selected(&spec.selector)) } }
            td { (policy.services.len()) }
            td { (direction(spec.ingress.as_deref())) }
            td { (direction(spec.egress.as_deref())) }
        }
    }
}

pub(super) fn render(ctx: &ViewContext, stored: &swarmr_state::NetworkPolicy) -> RenderedView {
    let policy = network_policy::render(stored, &ctx.state);
    let spec = &policy.spec;
    let role = ctx.role_for(&policy.spec.name);
    let summary = html! {
        (facts(&[
            ("Selector", html! { code { (selected(&spec.selector)) } }),
            ("Namespace", namespace_link(&ctx.state, &spec.name)),
            ("Labels", labels(&spec.labels)),
            ("Updated", ago(policy.meta.updated_at, ctx.now)),
        ]))
        p.buttons {
            (object::edit_button(role, KIND, &spec.name))
            (button(role, &Removal::Object(KIND), &spec.name))
        }
    };
    let services = short_list(&policy.services, |name| links([name.as_str()], "services"));
    let services = services.unwrap_or_else(|| html! { p.next { "It selects no service." } });
    let parts = vec![
        Part::section("summary", "Summary", Some(summary)),
        Part::section(
            "ingress",
            "Allowed incoming connections",
            Some(rules(spec.ingress.as_deref())),
        ),
        Part::section(
            "egress",
            "Allowed outgoing connections",
            Some(rules(spec.egress.as_deref())),
        ),
        Part::section("services", "Selected services", Some(services)),
    ];
    RenderedView::new(format!("Network policy {}", spec.name), parts)
}

fn rules(rules: Option<&[PolicyRule]>) -> Html {
    html! {
        @match rules {
            None => p.next { "This policy does not restrict them." },
            Some([]) => p { "None, unless another policy allows them." },
            Some(rules) => pre tabindex="0" { @for rule in rules { (rule) "\n" } },
        }
    }
}
