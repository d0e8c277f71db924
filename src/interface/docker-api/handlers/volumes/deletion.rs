//! Handlers that remove volumes, and list, undelete or purge the data that their nodes keep afterwards.

use hyper::StatusCode;
use swarmr_api_types::volume::render_deleted;
use swarmr_control::operations::{ChosenRestore, begin_restore, restore_directly, restored};
use swarmr_control::request::RequestError;
use swarmr_control::volumes::deletion::{self, Selection};
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::Feature;

use crate::HandlerResult;
use crate::context::Api;

pub(crate) async fn list(api: &Api) -> HandlerResult {
    reply::ok(&render_deleted(&*api.read().await?))
}

pub(crate) async fn remove(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let purges = req.query.strict_flag("purge")?;
    deletion::remove(api, name, selection(req), purges).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

pub(crate) async fn undelete(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let replace = req.query.strict_flag("force")?;
    let chosen = choose(api, name, req.query.get("id"), replace).await?;
    if api.local_state().supports(Feature::VolumeOperations) {
        restored(api, begin_restore(api, chosen).await?).await?;
    } else {
        Box::pin(restore_directly(api, &chosen.volumes[0], replace, None)).await?;
    }
    reply::empty(StatusCode::OK)
}

pub(crate) async fn choose(
    api: &Api,
    name: &str,
    id: Option<&str>,
    force: bool,
) -> Result<ChosenRestore, RequestError> {
    Ok(ChosenRestore {
        volumes: vec![deletion::choose_deleted(api, name, id, force).await?],
        force,
        ..ChosenRestore::default()
    })
}

pub(crate) async fn purge(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    deletion::purge(api, name, selection(req)).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

fn selection(req: &BufferedRequest) -> Selection<'_> {
    Selection {
        node: req.query.get("node"),
        id: req.query.get("id"),
    }
}
