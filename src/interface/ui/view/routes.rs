//! The list of HTTP routes, and the table that a service's view shares with it.

use maud::{Html, html};
use swarmr_api_types::http_route::{CertificateInfo, CertificateState, RouteInfo, RouteTarget};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_protocol::load::Traffic;
use swarmr_spec::ServiceId;
use swarmr_state::objects::selector::route_id;

use super::traffic;
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, count, empty_state, head, links, paginate, route_link, state,
};

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let routes = &ctx.data.routes.routes;
    let (shown, pages) = paginate(routes, ROWS, ctx);
    let body = html! {
        @if shown.is_empty() { (empty_state(&["swarmr service update --route-add"])) }
        @else { (table(shown, None)) }
        (pages)
        (traffic_error(ctx))
    };
    let heading = count(routes.len(), "route");
    RenderedView::new("Routes", vec![Part::section("list", &heading, Some(body))])
}

pub(super) fn traffic_error(ctx: &ViewContext) -> Html {
    html! {
        @if let Some(why) = &ctx.data.routes.traffic_error { p.next { "Cannot get the traffic: " (why) } }
    }
}

/// Renders routes. With `service`, the figures are that service's share.
pub(super) fn table(routes: &[RouteInfo], service: Option<ServiceId>) -> Html {
    let second = service.map_or("Services", |_| "Port");
    let columns = [["Route", second, "Certificate"], traffic::COLUMNS].concat();
    html! {
        table { (head(&columns)) tbody { @for route in routes { (row(route, service)) } } }
    }
}

pub(super) fn is_selector(target: &RouteTarget) -> bool {
    target.service_id == route_id(&target.service_name)
}

pub(super) fn target_link(target: &RouteTarget) -> Html {
    let kind = if is_selector(target) {
        ObjectKind::SelectorService.path()
    } else {
        "services"
    };
    links([target.service_name.as_str()], kind)
}

fn row(route: &RouteInfo, service: Option<ServiceId>) -> Html {
    let mut targets = route.targets.iter();
    let own = targets.find(|target| Some(target.service_id) == service);
    let traffic: Option<&Traffic> = own.map_or(route.traffic.as_ref(), |it| it.traffic.as_ref());
    html! {
        tr {
            th scope="row" {
                div { (route_link(&route.host, &route.path)) }
                p.detail { (url(route)) }
                @if let Some(redirect) = route.targets.iter().find_map(|it| it.route.redirect_to.as_ref()) {
                    p.detail { "redirects to " (redirect.target) }
                }
                @for problem in &route.problems { p.detail { (state(Tone::Bad, problem)) } }
            }
            td {
                @match own {
                    Some(own) if own.route.redirect_to.is_some() => "none",
                    Some(own) => (own.route.port),
                    None => @for (index, target) in route.targets.iter().enumerate() {
                        @if index > 0 { ", " }
                        (target_link(target))
                    },
                }
            }
            td { (certificate_state(route.certificate.as_ref())) }
            (traffic::cells(traffic))
        }
    }
}

/// Renders a route's URL, as a link unless the host is a wildcard.
pub(super) fn url(route: &RouteInfo) -> Html {
    html! {
        @if route.host.starts_with('*') { (route.url) }
        @else { a href=(route.url) rel="noreferrer" { (route.url) } }
    }
}

pub(super) fn certificate_state(certificate: Option<&CertificateInfo>) -> Html {
    let Some(certificate) = certificate else {
        return state(Tone::Idle, "no TLS");
    };
    let tone = match certificate.state {
        CertificateState::Valid => Tone::Good,
        CertificateState::Pending => Tone::Busy,
        CertificateState::Failing | CertificateState::Expired => Tone::Bad,
    };
    state(tone, &certificate.state.to_string())
}
