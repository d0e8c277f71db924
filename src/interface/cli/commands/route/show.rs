//! Routes as a table and as readable text.

use swarmr_api_types::format::age;
use swarmr_api_types::format::load::{number, unknown};
use swarmr_api_types::http_route::{CertificateInfo, RouteInfo, RouteTarget};
use swarmr_api_types::load::Traffic;
use swarmr_spec::Timestamp;

use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};
use crate::output::{SafeText, safe_writeln};

const COLUMNS: Columns = Columns {
    default: "{{.URL}}\t{{.Services}}\t{{.Backends}}\t{{.Certificate}}\t{{.Status}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "ROUTE"),
        ("Host", "HOST"),
        ("Path", "PATH"),
        ("URL", "URL"),
        ("Services", "SERVICES"),
        ("Backends", "BACKENDS"),
        ("Certificate", "CERTIFICATE"),
        ("Expires", "EXPIRES"),
        ("Status", "STATUS"),
    ],
};

pub(super) fn table(
    routes: &[RouteInfo],
    options: ListOptions<'_>,
    now: Timestamp,
) -> Result<SafeText, Failure> {
    let rows: Vec<Data> = routes.iter().map(|route| row(route, now)).collect();
    Ok(format::list(COLUMNS, &rows, options)?)
}

fn row(route: &RouteInfo, now: Timestamp) -> Data {
    let services: Vec<String> = route.targets.iter().map(service).collect();
    let backends = route.targets.iter().map(|it| it.backends.len() as u64);
    let tls = route.certificate.as_ref();
    let expires = tls.and_then(|it| it.not_after).map(|at| relative(at, now));
    let status = if route.problems.is_empty() {
        "ok".to_owned()
    } else {
        route.problems.join(" ")
    };
    format::row([
        ("Name", name(route).into()),
        ("Host", route.host.clone().into()),
        ("Path", route.path.clone().into()),
        ("URL", route.url.clone().into()),
        ("Services", services.join(", ").into()),
        ("Backends", backends.sum::<u64>().into()),
        (
            "Certificate",
            tls.map_or("none".to_owned(), certificate).into(),
        ),
        ("Expires", expires.unwrap_or_default().into()),
        ("Status", status.into()),
    ])
}

fn name(route: &RouteInfo) -> String {
    format!("{}{}", route.host, route.path.trim_end_matches('/'))
}

fn service(target: &RouteTarget) -> String {
    let name = &target.service_name;
    if let Some(redirect) = &target.route.redirect_to {
        return format!("{name} (redirects to {})", redirect.target);
    }
    let port = target.route.port;
    match target.route.weight {
        Some(weight) => format!("{name}:{port} (weight {weight})"),
        None => format!("{name}:{port}"),
    }
}

/// Formats a certificate's state and source: `valid (acme)`.
pub(crate) fn certificate(certificate: &CertificateInfo) -> String {
    format!("{} ({})", certificate.state, certificate.source)
}

fn relative(at: Timestamp, now: Timestamp) -> String {
    if at > now {
        format!("in {}", age::in_words(at - now).to_lowercase())
    } else {
        age::ago(at, now)
    }
}

/// Formats the request rate, the error rate, and the median and 99th percentile of the latency.
pub(crate) fn traffic_cells(traffic: Option<&Traffic>) -> [String; 4] {
    let with_unit = |value: Option<f64>, unit| {
        value.map_or_else(unknown, |it| format!("{}{unit}", number(Some(it))))
    };
    let errors = traffic.and_then(Traffic::error_rate);
    [
        number(traffic.map(|it| it.requests_per_s)),
        with_unit(errors.map(|rate| rate * 100.0), "%"),
        with_unit(traffic.and_then(|it| it.latency_ms(0.5)), "ms"),
        with_unit(traffic.and_then(|it| it.latency_ms(0.99)), "ms"),
    ]
}

pub(super) fn pretty(route: &RouteInfo, now: Timestamp) -> SafeText {
    SafeText::build(|text| {
        safe_writeln!(text, "Route:\t\t{}", name(route));
        safe_writeln!(text, "URL:\t\t{}", route.url);
        match &route.certificate {
            Some(certificate) => write_certificate(text, certificate, now),
            None => safe_writeln!(text, "Certificate:\tnone"),
        }
        for target in &route.targets {
            write_target(text, target);
        }
        if !route.problems.is_empty() {
            safe_writeln!(text, "Problems:");
        }
        for problem in &route.problems {
            safe_writeln!(text, " {}", problem);
        }
    })
}

fn write_certificate(text: &mut SafeText, info: &CertificateInfo, now: Timestamp) {
    safe_writeln!(text, "Certificate:\t{}", certificate(info));
    for (label, at) in [
        ("Expires", info.not_after),
        ("Renewal", info.renew_at),
        ("Next attempt", info.retry_at),
    ] {
        if let Some(at) = at {
            let time = at.whole_seconds();
            let distance = relative(at, now);
            safe_writeln!(text, " {}:\t{} ({})", label, time, distance);
        }
    }
    if let Some(error) = &info.error {
        safe_writeln!(text, " Error:\t\t{}", error);
    }
}

fn write_target(text: &mut SafeText, target: &RouteTarget) {
    safe_writeln!(text, "Service:\t{}", service(target));
    safe_writeln!(text, " Definition:\t{}", target.route);
    if let Some(traffic) = &target.traffic {
        let [rate, errors, median, p99] = traffic_cells(Some(traffic));
        safe_writeln!(
            text,
            " Requests:\t{}/s, errors {}, p50 {}, p99 {}",
            rate,
            errors,
            median,
            p99
        );
    }
    for backend in &target.backends {
        safe_writeln!(
            text,
            " Backend:\t{} on {} at {}, weight {}",
            backend.name,
            backend.node,
            backend.address,
            backend.weight
        );
    }
}
