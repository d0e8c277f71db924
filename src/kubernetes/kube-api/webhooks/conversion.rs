//! The conversion of custom resources between versions by the webhook of their definition.

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use swarmr_kube_model::webhook::Endpoint;
use swarmr_kube_model::{Resource, Status, convert, k8s};
use swarmr_spec::kubernetes::uid;
use swarmr_state::State;

use super::client;
use crate::api::Api;
use crate::error;

const TIMEOUT_SECONDS: u64 = 30;
/// Number of objects in one review.
const BATCH: usize = 100;

#[derive(Deserialize)]
struct Review {
    response: Option<Response>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Response {
    uid: String,
    converted_objects: Option<Vec<Value>>,
    result: Outcome,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Outcome {
    status: String,
    message: String,
}

fn endpoint(resource: &Resource) -> Option<&Endpoint> {
    resource.custom.as_ref()?.conversion.as_ref()
}

pub(crate) fn has_webhook(resource: &Resource) -> bool {
    endpoint(resource).is_some()
}

/// Converts stored objects to the version of `resource`, if that takes a webhook.
pub(crate) async fn from_storage(
    api: &Api,
    resource: &Resource,
    mut objects: Vec<&mut Value>,
) -> Result<(), Status> {
    let Some(endpoint) = endpoint(resource) else {
        return Ok(());
    };
    let version = resource.api_version();
    objects.retain(|it| k8s::Object::new(it).api_version() != version);
    for batch in objects.chunks_mut(BATCH) {
        if let Err(error) = call(api, endpoint, &version, batch).await {
            let source = k8s::Object::new(batch[0]).api_version();
            return Err(error::internal(format!(
                "conversion webhook for {source}, Kind={} failed: {error:#}",
                resource.kind_name
            )));
        }
    }
    Ok(())
}

/// Returns an object in its stored version, if converting it takes a webhook.
pub(crate) async fn to_storage(
    api: &Api,
    state: &State,
    resource: &Resource,
    object: &Value,
) -> Result<Option<Value>, Status> {
    if !has_webhook(resource) {
        return Ok(None);
    }
    let registry = api.registry(state);
    let stored = registry.by_key(resource.key()).unwrap_or(resource);
    let converted = between_versions(api, state, object.clone(), stored).await?;
    Ok(Some(converted))
}

/// Converts an object of any kind to the version of `target`.
pub(super) async fn between_versions(
    api: &Api,
    state: &State,
    mut object: Value,
    target: &Resource,
) -> Result<Value, Status> {
    if target.custom.is_some() {
        from_storage(api, target, vec![&mut object]).await?;
    } else {
        let registry = api.registry(state);
        let version = k8s::Object::new(&object).api_version();
        let source = registry.find_kind(version, &target.kind_name);
        convert::to_storage(source.unwrap_or(target), &mut object);
    }
    convert::from_storage(target, &mut object);
    Ok(object)
}

async fn call(
    api: &Api,
    endpoint: &Endpoint,
    version: &str,
    objects: &mut [&mut Value],
) -> Result<()> {
    let uid = uid(rand::random());
    let review = json!({
        "apiVersion": format!("apiextensions.k8s.io/{}", endpoint.review_version),
        "kind": "ConversionReview",
        "request": {"uid": uid, "desiredAPIVersion": version, "objects": objects},
    });
    let answer = client::post(api, endpoint, &review, TIMEOUT_SECONDS).await?;
    let answer: Review = serde_json::from_slice(&answer)?;
    let response = answer.response.context("no response provided")?;
    ensure!(
        response.uid == uid || endpoint.review_version != "v1",
        "expected response.uid={uid:?}, got {:?}",
        response.uid
    );
    let Outcome { status, message } = response.result;
    ensure!(status == "Success" || message.is_empty(), "{message}");
    ensure!(
        status == "Success",
        "response.result.status was '{status}', not 'Success'"
    );
    let mut converted = response.converted_objects.unwrap_or_default();
    ensure!(
        converted.len() == objects.len(),
        "returned {} objects, expected {}",
        converted.len(),
        objects.len()
    );
    for (original, converted) in objects.iter().zip(&mut converted) {
        restore_metadata(original, converted, version)?;
    }
    for (original, converted) in objects.iter_mut().zip(converted) {
        **original = converted;
    }
    Ok(())
}

/// Checks a converted object's identity. Of its metadata, only labels and annotations may change.
fn restore_metadata(original: &Value, converted: &mut Value, version: &str) -> Result<()> {
    let old = k8s::Object::new(original);
    let new = k8s::Object::new(converted);
    for (field, expected, found) in [
        ("apiVersion", version, new.api_version()),
        ("kind", old.kind(), new.kind()),
        ("name", old.metadata().name(), new.metadata().name()),
        (
            "namespace",
            old.metadata().namespace(),
            new.metadata().namespace(),
        ),
        ("UID", old.metadata().uid(), new.metadata().uid()),
    ] {
        ensure!(
            found == expected,
            "returned an object with the {field} {found:?}, expected {expected:?}"
        );
    }
    let labels = json!(new.metadata().labels().to_labels());
    let annotations = json!(new.metadata().annotations().to_labels());
    let mut object = k8s::Object::edit(converted);
    object.metadata().set(old.metadata().json().clone());
    object.metadata().labels().set_unless_empty(labels);
    object
        .metadata()
        .annotations()
        .set_unless_empty(annotations);
    Ok(())
}
