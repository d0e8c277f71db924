//! Translation of probes and lifecycle hooks.

use crate::json::{port, port_ref, seconds};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use swarmr_kube_model::k8s::{self, IntOrString, checked};
use swarmr_spec::Nanos;
use swarmr_spec::extension::{GrpcAction, Hook, HttpAction, PortRef, Probe};
use swarmr_spec::service::Labels;

const LONGEST: Nanos = Nanos::from_secs(24 * 60 * 60);

pub(super) fn probe(probe: k8s::Probe<'_>, container: k8s::Container<'_>) -> Option<Probe> {
    probe.is_set().then(|| Probe {
        http: http(probe.http_get(), container),
        tcp: probe
            .tcp_socket()
            .if_set()
            .map(|it| resolve(it.port(), container)),
        grpc: probe.grpc().if_set().map(|it| GrpcAction {
            port: PortRef::Number(port(it.port())),
            service: it.service().unwrap_or_default().to_owned(),
            ..GrpcAction::default()
        }),
        command: probe.exec().command().to_strings(),
        initial_delay: duration(probe.initial_delay_seconds()),
        period: duration(probe.period_seconds()),
        timeout: duration(probe.timeout_seconds()),
        failure_threshold: checked(probe.failure_threshold()),
        success_threshold: checked(probe.success_threshold()),
        ..Probe::default()
    })
}

pub(super) fn hook(
    handler: k8s::LifecycleHandler<'_>,
    container: k8s::Container<'_>,
) -> Option<Hook> {
    handler.is_set().then(|| Hook {
        command: handler.exec().command().to_strings(),
        http: http(handler.http_get(), container),
        sleep: duration(handler.sleep().seconds()),
        ..Hook::default()
    })
}

fn duration(value: Option<i64>) -> Option<Nanos> {
    seconds(value).map(|it| it.min(LONGEST))
}

fn http(get: k8s::HTTPGetAction<'_>, container: k8s::Container<'_>) -> Option<HttpAction> {
    const NOT_GRAPHIC: &AsciiSet = &CONTROLS.add(b' ');
    let get = get.if_set()?;
    let mut headers = Labels::new();
    for header in get.http_headers() {
        let value = header.value();
        headers
            .entry(header.name().to_owned())
            .and_modify(|list| *list = format!("{list}, {value}"))
            .or_insert_with(|| value.to_owned());
    }
    let path = get.path();
    let path = path.strip_prefix('/').unwrap_or(path);
    Some(HttpAction {
        port: resolve(get.port(), container),
        path: format!("/{}", utf8_percent_encode(path, NOT_GRAPHIC)),
        tls: get.scheme() == "HTTPS",
        headers,
        ..HttpAction::default()
    })
}

/// A name refers to the container's own port, although another container may have one of that name.
fn resolve(wanted: Option<IntOrString<'_>>, container: k8s::Container<'_>) -> PortRef {
    let wanted = wanted.unwrap_or(IntOrString::Int(0));
    let own = container
        .ports()
        .find(|it| IntOrString::String(it.name()) == wanted);
    own.map_or_else(
        || port_ref(wanted),
        |it| PortRef::Number(port(it.container_port())),
    )
}
