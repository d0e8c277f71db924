//! Translation of probes and lifecycle hooks.

use serde_json::Value;
use swarmr_spec::Nanos;
use swarmr_spec::extension::{GrpcAction, Hook, HttpAction, PortRef, Probe};
use swarmr_spec::service::Labels;

use crate::json::{items, port_ref, seconds, strings, text};

const LONGEST: Nanos = Nanos::from_secs(24 * 60 * 60);

pub(super) fn probe(probe: &Value, container: &Value) -> Option<Probe> {
    let threshold = |name: &str| probe[name].as_u64().and_then(|it| it.try_into().ok());
    let tcp = probe.get("tcpSocket");
    let grpc = probe.get("grpc");
    probe.is_object().then(|| Probe {
        http: http(probe, container),
        tcp: tcp.map(|it| resolve(&it["port"], container)),
        grpc: grpc.map(|it| GrpcAction {
            port: port_ref(&it["port"]),
            service: text(&it["service"]).to_owned(),
            ..GrpcAction::default()
        }),
        command: strings(&probe["exec"]["command"]),
        initial_delay: duration(&probe["initialDelaySeconds"]),
        period: duration(&probe["periodSeconds"]),
        timeout: duration(&probe["timeoutSeconds"]),
        failure_threshold: threshold("failureThreshold"),
        success_threshold: threshold("successThreshold"),
        ..Probe::default()
    })
}

pub(super) fn hook(handler: &Value, container: &Value) -> Option<Hook> {
    handler.is_object().then(|| Hook {
        command: strings(&handler["exec"]["command"]),
        http: http(handler, container),
        sleep: duration(&handler["sleep"]["seconds"]),
        ..Hook::default()
    })
}

fn duration(value: &Value) -> Option<Nanos> {
    seconds(value).map(|it| it.min(LONGEST))
}

fn http(handler: &Value, container: &Value) -> Option<HttpAction> {
    let get = handler.get("httpGet")?;
    let mut headers = Labels::new();
    for header in items(&get["httpHeaders"]) {
        let value = text(&header["value"]);
        headers
            .entry(text(&header["name"]).to_owned())
            .and_modify(|list| *list = format!("{list}, {value}"))
            .or_insert_with(|| value.to_owned());
    }
    let path = text(&get["path"]);
    let path = path.strip_prefix('/').unwrap_or(path).bytes();
    let encoded = path.map(|byte| {
        if byte.is_ascii_graphic() {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    });
    Some(HttpAction {
        port: resolve(&get["port"], container),
        path: format!("/{}", String::from_iter(encoded)),
        tls: get["scheme"] == "HTTPS",
        headers,
        ..HttpAction::default()
    })
}

/// A name refers to the container's own port, although another container may have one of that name.
fn resolve(port: &Value, container: &Value) -> PortRef {
    let own = items(&container["ports"])
        .iter()
        .find(|it| it["name"] == *port);
    port_ref(own.map_or(port, |it| &it["containerPort"]))
}
