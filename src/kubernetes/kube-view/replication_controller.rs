//! ReplicationControllers, whose status is that of the Deployment that each owns.

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, k8s};
use swarmr_state::{Document, State};

use crate::json::{self, compact, number};
use crate::workload;

pub(crate) fn view(state: &State, document: &Document) -> Value {
    let key = &document.key;
    let owned = json::document(state, Kind::Deployment, &key.namespace, &key.name)
        .filter(|it| it.content.owners.contains(&document.content.uid));
    let deployment =
        owned.and_then(|_| workload::get(state, Kind::Deployment, (&key.namespace, &key.name)));
    let deployment = deployment.unwrap_or_default();
    let deployment = k8s::Deployment::new(&deployment);

    let mut object = document.json();
    let status = json!({
        "replicas": number(deployment.status().replicas()),
        "fullyLabeledReplicas": deployment.status().replicas(),
        "readyReplicas": deployment.status().ready_replicas(),
        "availableReplicas": deployment.status().available_replicas(),
        "observedGeneration": k8s::metadata(&object).generation(),
    });
    let status = compact(status, &["replicas"]);
    k8s::Object::edit(&mut object).status().set(status);
    let changed = deployment.metadata().resource_version().parse::<u64>();
    let changed = changed.map_or(0, |version| version / 2);
    json::set_version(&mut object, changed.max(document.meta.version));
    object
}
