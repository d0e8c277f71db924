//! `POST /swarm/init` with `ForceNewCluster`: recovers the cluster, then applies the request's settings to it.

use serde_json::Value;
use swarmr_control::daemon::InitRequest;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_protocol::status::Unavailable;
use swarmr_spec::{Availability, ClusterSpec, NodeId, UnlockKey};
use swarmr_state::Op;

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn force_new_cluster(api: &Api, request: InitRequest) -> HandlerResult {
    let spec = request.spec.clone();
    let availability = request.availability;
    let node = api.control.init(request).await?;
    // The recovery itself is not a write to the Raft log, so the request has no operation ID yet.
    // Create one for the writes that follow.
    let mut api = api.clone();
    api.request.write = Some(api.new_write(None));
    apply(&api, node, &spec, availability).await.map_err(|mut error| {
        error.body.message = format!(
            "the cluster was recovered, but the other options were not applied: {}; set them with \"swarmr update\"",
            error.body.message
        );
        error
    })?;
    reply::ok(&node)
}

async fn apply(
    api: &Api,
    node: NodeId,
    given: &ClusterSpec,
    availability: Availability,
) -> Result<(), ApiError> {
    let is_given = |spec: &ClusterSpec| *spec != ClusterSpec::default();
    // Clients send "active" when the user chose nothing.
    if !is_given(given) && availability == Availability::Active {
        return Ok(());
    }
    let state = api.read().await?;
    let cluster = state.cluster().ok_or(Unavailable::NotInCluster)?;
    let spec = admit::cluster(merged(&cluster.spec, given))?;
    if spec != cluster.spec {
        let needs_key = spec.locks_managers() && cluster.unlock_key.is_none();
        let fresh_id = || api.control.fresh_id();
        let op = Op::UpdateCluster {
            version: cluster.meta.version,
            spec: Box::new(spec),
            worker_token: None,
            manager_token: None,
            unlock_key: needs_key.then(|| UnlockKey::from_bits([fresh_id(), fresh_id()])),
        };
        api.propose(op).await?;
    }
    if availability != Availability::Active {
        let state = api.read().await?;
        let node = state.find_node(&node.to_string())?;
        let mut spec = node.spec.clone();
        spec.availability = availability;
        let id = node.id;
        let version = node.meta.version;
        api.propose(Op::UpdateNode {
            id,
            version,
            spec,
            drain_limit: None,
        })
        .await?;
    }
    Ok(())
}

/// Returns `stored` as JSON, with every setting that is set in `given` overriding the stored value.
fn merged(stored: &ClusterSpec, given: &ClusterSpec) -> Value {
    fn merge(into: &mut Value, given: Value, key: &str) {
        match given {
            // Go clients send zero values for unset fields, so skip those. The exception is
            // `TaskHistoryRetentionLimit`, where 0 is a valid setting.
            Value::Null | Value::Bool(false) => {}
            _ if given == "" || (given == 0 && key != "TaskHistoryRetentionLimit") => {}
            Value::Object(fields) => {
                for (key, given) in fields {
                    let mut value = into.get(&key).cloned().unwrap_or_default();
                    merge(&mut value, given, &key);
                    if !value.is_null() && (into.is_object() || into.is_null()) {
                        into[key] = value;
                    }
                }
            }
            given => *into = given,
        }
    }
    let mut spec = serde_json::to_value(stored).unwrap_or_default();
    merge(
        &mut spec,
        serde_json::to_value(given).unwrap_or_default(),
        "",
    );
    spec
}
