//! Endpoints for the cluster itself: init, join, leave, settings and tokens.

mod recovery;
mod root;

use hyper::StatusCode;
use swarmr_api_types as wire;
use swarmr_api_types::cluster;
use swarmr_control::daemon::LifecycleError;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::status::{LocalNodeState, Unavailable};
use swarmr_spec::UnlockKey;
use swarmr_spec::remote::ClientRole;
use swarmr_state::Op;
use swarmr_state::objects::cluster::JoinTokens;
use swarmr_state::objects::rotation::RootChange;

use self::root::RotationRequest;
use crate::context::Api;
use crate::http::lenient;
use crate::{HandlerResult, admit};

pub(crate) async fn inspect(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let cluster = state.cluster().ok_or(Unavailable::NotInCluster)?;
    reply::ok(&match api.caller.role() {
        ClientRole::Admin => cluster::render_with_tokens(cluster),
        _ => cluster::render(cluster),
    })
}

/// Responds with the new node's ID as a bare JSON string.
pub(crate) async fn init(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let request = admit::init(&req.body)?;
    if request.force_new_cluster {
        return recovery::force_new_cluster(api, request).await;
    }
    reply::ok(&api.control.init(request).await?)
}

pub(crate) async fn join(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let request = admit::join(&req.body)?;
    api.control.join(request).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn leave(api: &Api, req: &BufferedRequest) -> HandlerResult {
    api.control.leave(req.query.loose_flag("force")).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn update(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let version = req.query.version("swarm")?;
    let rotate_worker = req.query.strict_flag("rotateWorkerToken")?;
    let rotate_manager = req.query.strict_flag("rotateManagerToken")?;
    let rotate_lock = req.query.strict_flag("rotateManagerUnlockKey")?;
    let mut spec = admit::cluster(lenient::parse(&req.body)?)?;
    let mut rotation_request = RotationRequest::take_from(&mut spec);
    rotation_request.keep = req.query.strict_flag("abortRootRotation")?;
    rotation_request.is_emergency = req.query.strict_flag("emergencyRootRotation")?;
    let is_emergency = rotation_request.is_emergency;
    let mut root = None;
    let mut is_locked = false;
    if let Some(cluster) = api.read().await?.cluster() {
        root = rotation_request.change(cluster, spec.ca_config.force_rotate)?;
        is_locked = cluster.unlock_key.is_some();
        // A client that knows only Docker's fields has dropped swarmr's, so keep the stored ones.
        if spec.swarmr.is_none() {
            spec.swarmr.clone_from(&cluster.spec.swarmr);
        }
    }
    if let Some(change) = root {
        if rotate_worker || rotate_manager || rotate_lock || spec.locks_managers() != is_locked {
            return Err(ApiError::bad_request(
                "cannot rotate the root CA and change join tokens or autolock in one request: send separate requests",
            ));
        }
        let change = match change {
            RootChange::Replace(next) if is_emergency => RootChange::Supplant {
                next,
                join_tokens: JoinTokens {
                    worker: api.control.fresh_token()?,
                    manager: api.control.fresh_token()?,
                },
            },
            change => change,
        };
        api.propose(Op::ChangeRoot {
            version,
            spec: Box::new(spec),
            change: Box::new(change),
        })
        .await?;
        return reply::empty(StatusCode::OK);
    }
    let token = |rotate: bool| rotate.then(|| api.control.fresh_token()).transpose();
    let needs_key = spec.locks_managers() && (rotate_lock || !is_locked);
    let fresh_id = || api.control.fresh_id();
    let op = Op::UpdateCluster {
        version,
        spec: Box::new(spec),
        worker_token: token(rotate_worker)?,
        manager_token: token(rotate_manager)?,
        unlock_key: needs_key.then(|| UnlockKey::from_bits([fresh_id(), fresh_id()])),
    };
    api.propose(op).await?;
    reply::empty(StatusCode::OK)
}

/// Returns the unlock key, which is empty if autolock is off.
pub(crate) async fn unlock_key(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let key = state.cluster().and_then(|it| it.unlock_key.as_ref());
    reply::ok(&wire::UnlockKey {
        unlock_key: key.map(ToString::to_string).unwrap_or_default(),
    })
}

pub(crate) async fn unlock(api: &Api, req: &BufferedRequest) -> HandlerResult {
    match api.control.standing() {
        LocalNodeState::Inactive | LocalNodeState::Pending => {
            return Err(Unavailable::NotInCluster.into());
        }
        LocalNodeState::Member { .. } | LocalNodeState::Twin { .. } => {
            return Err(LifecycleError::NotLocked.into());
        }
        LocalNodeState::Locked => {}
    }
    let request: wire::UnlockKey = lenient::read(&req.body)?;
    let key = UnlockKey::parse(&request.unlock_key)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    api.control.unlock(key).await?;
    reply::empty(StatusCode::OK)
}
