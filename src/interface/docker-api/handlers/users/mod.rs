//! Creates, lists, updates and removes the users of the web UI.

use hyper::StatusCode;
use swarmr_api_types::user::render;
use swarmr_http_server::password;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::Op;

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn list(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let users: Vec<_> = state.users().map(|user| render(user)).collect();
    reply::ok(&users)
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let user = admit::user(&req.body)?;
    let op = Op::CreateUser {
        name: user.name,
        role: user.role,
        namespaces: user.namespaces,
        password_hash: password::hash(user.password).await?,
    };
    api.propose(op).await?;
    reply::empty(StatusCode::CREATED)
}

pub(crate) async fn update(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let update = admit::user_update(&req.body)?;
    let password_hash = match update.password {
        Some(password) => Some(password::hash(password).await?),
        None => None,
    };
    let op = Op::UpdateUser {
        name: name.to_owned(),
        role: update.role,
        namespaces: update.namespaces,
        password_hash,
    };
    api.propose(op).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let name = name.to_owned();
    api.propose(Op::RemoveUser { name }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
