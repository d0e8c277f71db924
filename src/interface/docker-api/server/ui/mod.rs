//! The API server's side of the web UI: listeners for browsers, sign-in links, and in-process calls.

mod in_process;
mod invite;
mod listen;

use hyper::Request;
use swarmr_http_server::browser;
pub(crate) use swarmr_http_server::browser::{
    PATH, RequestOrigin, check_sender, has_users, is_for_page,
};
use swarmr_http_server::upload::Upload;

pub(crate) use self::in_process::serve_in_process;
pub(crate) use self::invite::invite;
pub(crate) use self::listen::{ListenerRequests, listen};
use super::Server;
use crate::HandlerResult;

pub(crate) async fn answer(
    api: &Server,
    origin: RequestOrigin,
    request: Request<Upload>,
) -> HandlerResult {
    browser::answer(api.in_process_client(), &*api.front, origin, request).await
}
