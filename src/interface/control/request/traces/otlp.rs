//! Encodes spans as OTLP/HTTP JSON, which collectors accept at `/v1/traces`. Performs no I/O.

use serde_json::{Value, json};
use swarmr_spec::{OperationId, Timestamp};

/// A timed step of a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) name: String,
    /// Index of the parent in the list of spans; `None` for the root.
    pub(super) parent: Option<usize>,
    pub(super) begin: Timestamp,
    pub(super) end: Timestamp,
    pub(super) attrs: Vec<(&'static str, String)>,
    /// The error message, if the step failed.
    pub(super) error_message: Option<String>,
}

/// OTLP's codes for span kinds and for the error status.
const SERVER: u8 = 2;
const INTERNAL: u8 = 1;
const FAILED: u8 = 2;

/// Encodes one trace. Its ID is the operation ID, and span IDs count up from `first`.
pub(super) fn document(operation: OperationId, first: u64, host: &str, spans: &[Span]) -> Value {
    let id = |index: usize| format!("{:016x}", first.wrapping_add(index as u64).max(1));
    let spans = spans.iter().enumerate().map(|(index, span)| {
        let mut encoded = json!({
            "traceId": format!("{:032x}", operation.bits()),
            "spanId": id(index),
            "name": span.name,
            "kind": if span.parent.is_none() { SERVER } else { INTERNAL },
            "startTimeUnixNano": span.begin.0.to_string(),
            // Timestamps from different clocks may be out of order.
            "endTimeUnixNano": span.end.max(span.begin).0.to_string(),
            "attributes": attributes(&span.attrs),
        });
        if let Some(parent) = span.parent {
            encoded["parentSpanId"] = json!(id(parent));
        }
        if let Some(error_message) = &span.error_message {
            encoded["status"] = json!({"code": FAILED, "message": error_message});
        }
        encoded
    });
    let resource = [
        ("service.name", "swarmr".to_owned()),
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("host.name", host.to_owned()),
    ];
    json!({"resourceSpans": [{
        "resource": {"attributes": attributes(&resource)},
        "scopeSpans": [{"scope": {"name": "swarmr"}, "spans": spans.collect::<Vec<_>>()}]
    }]})
}

fn attributes(attrs: &[(&str, String)]) -> Vec<Value> {
    let attrs = attrs.iter();
    attrs
        .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn span_is_encoded_as_otlp_json() {
        let span = |name: &str, parent, error_message: Option<&str>| Span {
            name: name.to_owned(),
            parent,
            begin: Timestamp(1_544_712_660_000_000_000),
            end: Timestamp(1_544_712_661_000_000_000),
            attrs: vec![("swarmr.node", "h1".to_owned())],
            error_message: error_message.map(str::to_owned),
        };
        let spans = [
            span("request", None, None),
            span("start", Some(0), Some("exit 1")),
        ];
        let encoded = document(OperationId::from_bits(255), 7, "h2", &spans);
        let encoded = &encoded["resourceSpans"][0]["scopeSpans"][0]["spans"];
        assert_eq!(
            encoded[1],
            json!({
                "traceId": "000000000000000000000000000000ff",
                "spanId": "0000000000000008",
                "parentSpanId": "0000000000000007",
                "name": "start",
                "kind": 1,
                "startTimeUnixNano": "1544712660000000000",
                "endTimeUnixNano": "1544712661000000000",
                "attributes": [{"key": "swarmr.node", "value": {"stringValue": "h1"}}],
                "status": {"code": 2, "message": "exit 1"},
            })
        );
        assert_eq!(encoded[0].get("parentSpanId"), None);
    }
}
