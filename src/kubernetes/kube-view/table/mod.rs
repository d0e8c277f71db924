//! Tables: the columns that `kubectl get` prints for each kind.

mod cluster;
mod column;
mod extension;
pub(crate) mod json_path;
mod network;
mod pod;
mod workload;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, convert, time};
use swarmr_spec::Timestamp;

use self::column::Column;
use self::json_path::JsonPath;

const API_VERSION: &str = "meta.k8s.io/v1";

/// Returns a `Table` of objects in their stored version, without its metadata. `include` is the
/// part of each object that its row carries: `None`, `Metadata` or `Object`.
pub fn table(resource: &Resource, objects: Vec<Value>, include: &str, now: Timestamp) -> Value {
    let columns = columns(resource, now);
    let rows = objects.into_iter().map(|mut object| {
        let cells = Value::from_iter(columns.iter().map(|it| it.cell(&object)));
        let condition =
            pod::row_condition(k8s::Pod::new(&object)).filter(|_| resource.kind == Kind::Pod);
        let included = match include {
            "None" => Value::Null,
            "Object" => {
                convert::from_storage(resource, &mut object);
                object
            }
            _ => {
                let metadata = k8s::Object::edit(&mut object).metadata().take();
                let kind = "PartialObjectMetadata";
                object_of([
                    ("apiVersion", API_VERSION.into()),
                    ("kind", kind.into()),
                    ("metadata", metadata),
                ])
            }
        };
        let conditions = condition.map(|it| ("conditions", json!([it])));
        object_of(
            [("cells", cells), ("object", included)]
                .into_iter()
                .chain(conditions),
        )
    });
    object_of([
        ("apiVersion", API_VERSION.into()),
        ("kind", "Table".into()),
        ("metadata", json!({})),
        ("rows", rows.collect()),
        (
            "columnDefinitions",
            columns.iter().map(Column::definition).collect(),
        ),
    ])
}

/// Moves values into an object. `json!` would copy them.
fn object_of(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::from_iter(fields)
}

fn columns(resource: &Resource, now: Timestamp) -> Vec<Column> {
    match resource.kind {
        Kind::Pod => pod::columns(now),
        Kind::Deployment => workload::deployment(now),
        Kind::ReplicaSet => workload::replica_set(now),
        Kind::ReplicationController => workload::replication_controller(now),
        Kind::StatefulSet => workload::stateful_set(now),
        Kind::DaemonSet => workload::daemon_set(now),
        Kind::ControllerRevision => workload::controller_revision(now),
        Kind::Job => workload::job(now),
        Kind::CronJob => workload::cron_job(now),
        Kind::HorizontalPodAutoscaler => workload::autoscaler(now),
        Kind::PodDisruptionBudget => workload::budget(now),
        Kind::Scale => workload::scale(now),
        Kind::Service => network::service(now),
        Kind::Endpoints => network::endpoints(now),
        Kind::EndpointSlice => network::endpoint_slice(now),
        Kind::Ingress => network::ingress(now),
        Kind::IngressClass => network::ingress_class(now),
        Kind::NetworkPolicy => network::policy(now),
        Kind::Namespace => cluster::namespace(now),
        Kind::Node => cluster::node(now),
        Kind::ConfigMap => cluster::config_map(now),
        Kind::Secret => cluster::secret(now),
        Kind::ServiceAccount => cluster::service_account(now),
        Kind::PersistentVolumeClaim => cluster::claim(now),
        Kind::PersistentVolume => cluster::volume(now),
        Kind::StorageClass => cluster::storage_class(now),
        Kind::PriorityClass => cluster::priority_class(now),
        Kind::ResourceQuota => cluster::quota(now),
        Kind::Event => cluster::event(now),
        Kind::Lease => cluster::lease(now),
        Kind::RoleBinding | Kind::ClusterRoleBinding => cluster::binding(now),
        Kind::NodeMetrics | Kind::PodMetrics => cluster::metrics(),
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => {
            extension::webhook_configuration(now)
        }
        Kind::CertificateSigningRequest => extension::signing_request(now),
        Kind::ComponentStatus => vec![
            Column::name(),
            Column::text("Status", |_| "Healthy"),
            Column::text("Message", |_| "ok"),
            Column::text("Error", |_| ""),
        ],
        Kind::APIService => extension::api_service(now),
        Kind::Custom => custom(resource, now),
        _ => vec![
            Column::name(),
            Column::new("Created At", |it| {
                k8s::metadata(it)
                    .creation_timestamp()
                    .map(time::format)
                    .unwrap_or_default()
            })
            .of_type("date"),
        ],
    }
}

/// Returns the printer columns of a custom resource.
fn custom(resource: &Resource, now: Timestamp) -> Vec<Column> {
    let mut columns = vec![Column::name()];
    for defined in resource.custom.iter().flat_map(|it| &it.columns) {
        let path = JsonPath::parse(&defined.json_path);
        let kind = defined.kind.clone();
        let mut column = Column::new(&defined.name, move |object| {
            let found = path.as_ref().and_then(|path| path.first(object));
            found.map_or(Value::Null, |value| custom_cell(&kind, value, now))
        });
        column.kind.clone_from(&defined.kind);
        column.format.clone_from(&defined.format);
        column.description.clone_from(&defined.description);
        column.priority = defined.priority;
        columns.push(column);
    }
    if columns.len() == 1 {
        columns.push(Column::age(now).of_type("date"));
    }
    columns
}

/// Converts a value to its column's type. A value of another type leaves the cell empty.
fn custom_cell(kind: &str, value: &Value, now: Timestamp) -> Value {
    match (kind, value) {
        ("string", Value::String(_) | Value::Null)
        | ("number", Value::Number(_))
        | ("boolean", Value::Bool(_)) => value.clone(),
        ("string", other) => other.to_string().into(),
        ("integer", Value::Number(number)) => {
            let truncated = || number.as_f64().map(|it| it as i64);
            number.as_i64().or_else(truncated).into()
        }
        ("date", Value::String(text)) if text.is_empty() => column::since(None, now).into(),
        ("date", Value::String(text)) => {
            time::parse(text).map_or("<invalid>".into(), |at| column::duration(now - at).into())
        }
        _ => Value::Null,
    }
}
