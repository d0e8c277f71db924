//! The creation of the built-in objects. Each write requires that its documents do not exist, so
//! several managers may try at once.

use std::sync::LazyLock;
use std::time::Duration;

use anyhow::anyhow;
use serde_json::Value;
use swarmr_control::request::WriteError;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Registry};
use swarmr_spec::Timestamp;
use swarmr_spec::kubernetes::uid;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::objects::document::token_key_document;
use swarmr_state::{DocumentChange, DocumentContent, DocumentKey, DocumentWrite, State};
use tokio::time::sleep;

use super::{commit, pass};
use crate::api::Api;
use crate::object::key_of;
use crate::store::write_of;

/// Two writes suffice unless another manager interferes.
const ATTEMPTS: usize = 8;
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The keys of the built-in objects, which every pass checks.
static KEYS: LazyLock<Vec<DocumentKey>> = LazyLock::new(|| {
    let keys = objects().map(|(kind, object)| key_of(kind.resource(), &object));
    keys.collect()
});

fn objects() -> impl Iterator<Item = (Kind, Value)> {
    let roles = swarmr_access::rbac::initial_roles().into_iter();
    let roles = roles.filter_map(|role| {
        let registry = Registry::default();
        let resource = registry.find_kind(
            k8s::Object::new(&role).api_version(),
            k8s::Object::new(&role).kind(),
        )?;
        Some((resource.kind, role))
    });
    swarmr_kube_lower::initial_objects()
        .into_iter()
        .chain(roles)
}

pub(super) fn has_objects(state: &State) -> bool {
    KEYS.iter().all(|key| state.document(key).is_some())
}

/// Creates what is missing.
pub(super) async fn run(api: &Api) -> anyhow::Result<()> {
    let mut failure = String::new();
    for _ in 0..ATTEMPTS {
        let state = api.local_state();
        let Some(write) = next_write(&state, api.context.control.cluster_time(&state))? else {
            return Ok(());
        };
        match commit(api, write).await {
            Ok(()) => {}
            Err(WriteError::Rejected(rejected)) => {
                failure = rejected.to_string();
                sleep(RETRY_AFTER).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(anyhow::Error::msg(failure))
}

/// The network and the namespaces come first, because the objects are in them.
pub(crate) fn next_write(state: &State, now: Timestamp) -> anyhow::Result<Option<DocumentWrite>> {
    let mut write = write_of(state, Vec::from_iter(token_key(state)));
    write.effects = swarmr_kube_lower::bootstrap(state, rand::random());
    if !write.changes.is_empty() || !write.effects.is_empty() {
        return Ok(Some(write));
    }
    if has_objects(state) {
        return Ok(None);
    }
    for (kind, object) in objects() {
        if state.document(&key_of(kind.resource(), &object)).is_some() {
            continue;
        }
        let plan = pass::create(state, kind.resource(), object, now);
        if let Some(object_write) = plan.map_err(|status| anyhow!(status.message))?.write {
            write.changes.extend(object_write.changes);
            write.effects.extend(object_write.effects);
            write.guards.extend(object_write.guards);
        }
    }
    Ok(Some(write))
}

fn token_key(state: &State) -> Option<DocumentChange> {
    state.token_key().is_none().then(|| DocumentChange {
        key: token_key_document(),
        version: None,
        content: Some(DocumentContent {
            uid: uid(rand::random()),
            body: SecretPayload::new(rand::random::<[u8; 32]>().to_vec()),
            ..DocumentContent::default()
        }),
    })
}
