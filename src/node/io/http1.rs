//! Sends one HTTP/1 request over a stream that the caller has connected.

use std::error::Error;
use std::pin::Pin;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;

use crate::pipe::Pipe;

type BoxError = Box<dyn Error + Send + Sync>;
type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type PendingResponse = BoxFuture<hyper::Result<Response<Incoming>>>;

/// Drives a connection until its response has been read or dropped, or it has been upgraded. Its
/// errors also reach the response.
pub type Connection = BoxFuture<()>;

/// Sends a request. `spawn` must run the connection in the background. What it returns, such as a
/// handle that aborts the task, is returned with the response.
pub async fn send<B, Task>(
    stream: Pipe,
    request: Request<B>,
    spawn: impl FnOnce(Connection) -> Task,
) -> hyper::Result<(Response<Incoming>, Task)>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
    let (response, connection) = begin(stream, request).await?;
    let task = spawn(connection);
    Ok((response.await?, task))
}

/// This is not generic, so that hyper's client is compiled only once.
fn begin(
    stream: Pipe,
    request: Request<UnsyncBoxBody<Bytes, BoxError>>,
) -> BoxFuture<hyper::Result<(PendingResponse, Connection)>> {
    Box::pin(async move {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let response: PendingResponse = Box::pin(async move { sender.send_request(request).await });
        let connection: Connection =
            Box::pin(async move { drop(connection.with_upgrades().await) });
        Ok((response, connection))
    })
}
