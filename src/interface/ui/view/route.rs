//! The view of one host: its certificate, and each of its routes with problems, traffic and
//! backends.

use maud::{Html, html};
use swarmr_api_types::format::age;
use swarmr_api_types::http_route::{BackendInfo, CertificateInfo, RouteInfo, RouteTarget};
use swarmr_spec::Timestamp;
use swarmr_spec::routing::{CertificateSource, HttpRoute};

use super::routes::{certificate_state, is_selector, target_link, traffic_error, url};
use super::{NotFound, route_options, route_stats, traffic};
use crate::change::edit_button;
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, facts, head, paginate, path, short_list, state, until,
};

/// Routes per page.
const ROUTES: usize = 10;

pub(super) fn render(ctx: &ViewContext, host: &str) -> Result<RenderedView, NotFound> {
    let host = host.to_lowercase();
    let routes = &ctx.data.routes.routes;
    if routes.is_empty() {
        return Err(format!("no route has the host {host}").into());
    }
    let (shown, pages) = paginate(routes, ROUTES, ctx);
    let mut parts: Vec<Part> = (shown.iter().enumerate())
        .map(|(index, route)| {
            let heading = format!("Path {}", route.path);
            Part::section(&format!("path{index}"), &heading, Some(details(ctx, route)))
        })
        .collect();
    let mut certificates = routes.iter().filter_map(|it| it.certificate.as_ref());
    let certificate = certificates.next().map(|it| certificate(ctx, it));
    parts.push(Part::section("certificate", "Certificate", certificate));
    parts.push(Part::plain("pages", html! { (pages) (traffic_error(ctx)) }));
    Ok(RenderedView::new(format!("Host {host}"), parts))
}

fn details(ctx: &ViewContext, route: &RouteInfo) -> Html {
    let columns = [["Service", "Settings", "Backends"], traffic::COLUMNS].concat();
    let mut summary = vec![("URL", url(route))];
    summary.extend(traffic::facts(route.traffic.as_ref()));
    summary.push(("Last day", route_stats::link(&route.host, &route.path)));
    html! {
        @if let Some(problems) = short_list(&route.problems, |it| state(Tone::Bad, it)) { (problems) }
        (facts(&summary))
        table { (head(&columns)) tbody { @for target in &route.targets { (row(ctx, target)) } } }
        @for target in &route.targets {
            @if let Some(options) = route_options::describe(&ctx.state, &target.route) {
                h3 { "Options" @if route.targets.len() > 1 { " of " (target.service_name) } }
                (options)
            }
        }
    }
}

/// Returns a route's port and the options that [`route_options`] does not describe.
fn settings(route: &HttpRoute) -> String {
    let text = route.to_string();
    let described = route.further_options().into_iter();
    let described: String = described.map(|it| format!(",{it}")).collect();
    let text = text.strip_suffix(&described).unwrap_or(&text);
    let first = match route.redirect_to {
        Some(_) => "redirect".to_owned(),
        None => format!("port {}", route.port),
    };
    let options = text.split(',').skip(1);
    options.fold(first, |all, option| format!("{all}, {option}"))
}

fn row(ctx: &ViewContext, target: &RouteTarget) -> Html {
    // Show weights only if they differ, as they do during a staged update.
    let mut pairs = target.backends.windows(2);
    let is_weighted = pairs.any(|pair| pair[0].weight != pair[1].weight);
    html! {
        tr {
            th scope="row" {
                (target_link(target))
                @if !is_selector(target) {
                    p.detail { (edit_button(ctx.role_for(&target.service_name), &target.service_name)) }
                }
            }
            td { (settings(&target.route)) }
            td {
                @match short_list(&target.backends, |it| backend(it, is_weighted)) {
                    Some(backends) => (backends),
                    None if target.route.redirect_to.is_some() => "not needed",
                    None => "none",
                }
            }
            (traffic::cells(target.traffic.as_ref()))
        }
    }
}

fn backend(backend: &BackendInfo, is_weighted: bool) -> Html {
    html! {
        a href=(path(&["tasks", &backend.task_id.to_string()])) { (backend.name) }
        " on " (backend.node) ", " span.unbroken { (backend.address) }
        @if is_weighted { ", weight " (backend.weight) }
    }
}

fn certificate(ctx: &ViewContext, certificate: &CertificateInfo) -> Html {
    let upcoming = |at: Option<Timestamp>| match at {
        None => Html::default(),
        Some(at) if at <= ctx.now => html! { "due" },
        Some(at) => html! { "in " (age::in_words(at - ctx.now).to_lowercase()) },
    };
    html! {
        @if let Some(error) = &certificate.error { p.refusal { (error) } }
        (facts(&[
            ("State", certificate_state(Some(certificate))),
            ("Source", html! { (certificate.source) }),
            ("Valid", html! { @if let Some(end) = certificate.not_after { (until(end, ctx.now)) } }),
            ("Renewal", upcoming(certificate.renew_at)),
            ("Next attempt", upcoming(certificate.retry_at)),
        ]))
        @if certificate.source == CertificateSource::Cluster.to_string() {
            p.next { "Browsers trust it once you install the root that " code { "swarmr route ca" } " prints." }
        }
    }
}
