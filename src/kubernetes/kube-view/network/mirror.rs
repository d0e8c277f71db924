//! The EndpointSlices that mirror the Endpoints of a Service without a selector.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_kube_model::endpoints::{MANAGED_BY, MIRRORING_CONTROLLER, SERVICE_NAME, mirror};
use swarmr_kube_model::{Kind, k8s};
use swarmr_state::State;

use crate::json::{self, computed, controlled_by, derived_uid, hash};

/// The annotations that describe the Endpoints object itself.
const NOT_COPIED: [&str; 2] = [
    "endpoints.kubernetes.io/last-change-trigger-time",
    "kubectl.kubernetes.io/last-applied-configuration",
];

/// Returns the slices of a Service, by name.
pub(super) fn slices(state: &State, namespace: &str, service: &str) -> BTreeMap<String, Value> {
    let document = |kind| json::document(state, kind, namespace, service);
    let (Some(source), Some(owner)) = (document(Kind::Endpoints), document(Kind::Service)) else {
        return BTreeMap::new();
    };
    let endpoints = source.json();
    let original = k8s::metadata(&endpoints);
    let contents = mirror(
        k8s::Service::new(&owner.json()),
        k8s::Endpoints::new(&endpoints),
    );
    let slices = contents.into_iter().map(|(key, mut content)| {
        let name = format!("{service}-{:08x}", hash(&[&source.content.uid, &key]) >> 96);
        let uid = derived_uid(&[&source.content.uid, &owner.content.uid, &name]);
        let mut object = computed(
            Kind::EndpointSlice,
            namespace,
            &name,
            &uid,
            source.meta.created_at,
        );
        let mut content = k8s::EndpointSlice::edit(&mut content);
        let mut slice = k8s::EndpointSlice::edit(&mut object);
        slice.address_type().set(content.address_type().take());
        slice.ports().set(content.ports().take());
        slice.endpoints().set(content.endpoints().take());
        let mut metadata = slice.metadata();
        metadata.generate_name().set(format!("{service}-"));
        metadata.generation().set(1);
        metadata.owner_references().set(controlled_by(
            Kind::Endpoints,
            service,
            &source.content.uid,
        ));
        metadata.labels().set(original.labels().json().clone());
        metadata.labels().insert(SERVICE_NAME, service);
        metadata.labels().insert(MANAGED_BY, MIRRORING_CONTROLLER);
        for (key, value) in original
            .annotations()
            .iter()
            .filter(|(key, _)| !NOT_COPIED.contains(key))
        {
            metadata.annotations().insert(key, value);
        }
        json::set_version(&mut object, source.meta.version.max(owner.meta.version));
        (name, object)
    });
    slices.collect()
}
