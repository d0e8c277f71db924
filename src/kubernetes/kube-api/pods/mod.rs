//! The subresources of a pod that lead into its containers: `log`, `exec`, `attach`, `portforward`
//! and `proxy`.
//!
//! They reach any node through the Docker API in this process, with the caller's permissions, so
//! they work for Swarm tasks too. `handshake` upgrades a connection, and `link` turns it into two
//! queues, on which `streams`, `port_forward` and `one_way` speak their protocols.

mod containers;
mod engine;
pub(crate) mod fuzzing;
mod handshake;
mod link;
mod log;
mod one_way;
mod port_forward;
mod process;
mod proxy;
mod spdy;
mod spdy_channels;
mod streams;

use std::any::Any;
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Request;
use hyper::body::Frame;
use swarmr_control::request::RequestContext;
use swarmr_http_server::{Body, InProcessClient, Query};
use swarmr_state::{State, Task};
use tokio_util::sync::CancellationToken;

pub(crate) use self::engine::connect_to_pod;
pub(crate) use self::log::log;
pub(crate) use self::one_way::{is_websocket, lines_over_websocket};
pub(crate) use self::port_forward::port_forward;
pub(crate) use self::process::{attach, exec};
pub(crate) use self::proxy::proxy;

/// An authorized request for a subresource of a pod.
pub(crate) struct PodRequest {
    pub(crate) context: RequestContext,
    pub(crate) docker: InProcessClient,
    pub(crate) state: Arc<State>,
    pub(crate) task: Arc<Task>,
    pub(crate) name: String,
}

/// An extension of a request: a value that its stream holds, and a token that ends the stream.
#[derive(Clone)]
pub(crate) struct StreamGuard(
    pub(crate) Arc<dyn Any + Send + Sync>,
    pub(crate) CancellationToken,
);

type BodyError = Box<dyn std::error::Error + Send + Sync>;

impl StreamGuard {
    fn of<B>(request: &Request<B>) -> Self {
        let guard = request.extensions().get::<Self>().cloned();
        guard.unwrap_or_else(|| Self(Arc::new(()), CancellationToken::new()))
    }

    fn spawn(self, docker: &InProcessClient, work: impl Future<Output = ()> + Send + 'static) {
        let Self(held, token) = self;
        let work = Box::pin(work);
        docker.spawn(async move {
            token.run_until_cancelled(work).await;
            drop(held);
        });
    }

    fn body(
        self,
        frames: impl Stream<Item = Result<Frame<bytes::Bytes>, BodyError>> + Send + 'static,
    ) -> Body {
        let Self(held, token) = self;
        let frames = frames.take_until(token.cancelled_owned());
        StreamBody::new(frames.inspect(move |_| {
            let _held = &held;
        }))
        .boxed_unsync()
    }
}

/// Reads a boolean as Kubernetes does: any value but `false` and `0` is true.
pub(crate) fn flag(query: &Query, name: &str) -> bool {
    let value = query.get(name);
    value.is_some_and(|it| it != "0" && !it.eq_ignore_ascii_case("false"))
}
