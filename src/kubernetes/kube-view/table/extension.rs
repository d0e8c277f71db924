//! The columns of the kinds that extend the API.

use swarmr_kube_model::k8s;
use swarmr_spec::{Nanos, Timestamp};

use super::column::{Column, condition, duration};

pub(super) fn webhook_configuration(now: Timestamp) -> Vec<Column> {
    let count = |it: &_| k8s::MutatingWebhookConfiguration::new(it).webhooks().len();
    vec![
        Column::name(),
        Column::new("Webhooks", count).of_type("integer"),
        Column::age(now),
    ]
}

pub(super) fn api_service(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Service", |_| "Local"),
        Column::text("Available", |it| {
            condition(it, "Available").map_or("Unknown", |it| it.status())
        }),
        Column::age(now),
    ]
}

pub(super) fn signing_request(now: Timestamp) -> Vec<Column> {
    use k8s::CertificateSigningRequest as Request;
    vec![
        Column::name(),
        Column::age(now),
        Column::text("SignerName", |it| Request::new(it).spec().signer_name()),
        Column::text("Requestor", |it| Request::new(it).spec().username()),
        Column::new("RequestedDuration", |it| {
            let seconds = Request::new(it).spec().expiration_seconds();
            seconds.map_or_else(|| "<none>".to_owned(), |it| duration(Nanos::from_secs(it)))
        }),
        Column::new("Condition", |it| {
            let has = |kind: &&str| condition(it, kind).is_some();
            let decision = ["Denied", "Approved"].into_iter().find(has);
            let is_issued = !Request::new(it).status().certificate().is_empty();
            let mut parts = vec![decision.unwrap_or("Pending")];
            parts.extend(Some("Failed").filter(has));
            parts.extend(is_issued.then_some("Issued"));
            parts.join(",")
        }),
    ]
}
