//! One request's use of a connection to a backend, in either version of HTTP.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::{TrySendError, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::{BackendSocket, Endpoint, Http1};
use crate::limits::{CONNECT_TIMEOUT, MAX_BACKEND_STREAMS, MAX_BUFFER_BYTES, STREAM_WINDOW_BYTES};
use crate::refusal::Refusal;
use crate::request::Upload;
use crate::timer::Timer;

/// The same as hyper's limit for HTTP/1 responses here.
const MAX_RESPONSE_HEADER_BYTES: u32 = MAX_BUFFER_BYTES as u32;

pub(crate) type Http2 = http2::SendRequest<Upload>;

pub(crate) enum BackendConnection {
    Http1(Box<Http1>),
    Http2(Arc<Http2>, Timer),
}

pub(crate) enum Failure {
    /// The connection failed. The request is returned if none of it was sent.
    Connection(Option<Box<Request<Upload>>>),
    /// Another attempt would not help.
    Final(Refusal),
}

impl From<TrySendError<Request<Upload>>> for Failure {
    fn from(mut error: TrySendError<Request<Upload>>) -> Self {
        match error.take_message() {
            None if error.error().is_parse() => Self::Final(Refusal::BAD_RESPONSE),
            unsent => Self::Connection(unsent.map(Box::new)),
        }
    }
}

impl BackendConnection {
    pub(super) fn http2(connection: Arc<Http2>) -> Self {
        Self::Http2(connection, Timer::default())
    }

    /// Sends the request and waits for the response's headers, or until `poll_timeout` returns a reason not to.
    pub(crate) async fn send(
        &mut self,
        request: Request<Upload>,
        poll_timeout: impl Fn(&mut Timer, &mut Context<'_>) -> Option<Refusal>,
    ) -> Result<Response<Incoming>, Failure> {
        let map_result = |result, timer: &mut Timer, cx: &mut Context<'_>| match result {
            Poll::Ready(Ok(response)) => Poll::Ready(Ok(response)),
            Poll::Ready(Err(error)) => Poll::Ready(Err(Failure::from(error))),
            Poll::Pending => match poll_timeout(timer, cx) {
                Some(refusal) => Poll::Ready(Err(Failure::Final(refusal))),
                None => Poll::Pending,
            },
        };
        match self {
            Self::Http1(connection) => {
                // Within tokio's budget, a result could be withheld with only the silent waker notified.
                let mut response = pin!(unconstrained(connection.sender.try_send_request(request)));
                poll_fn(|cx| {
                    connection.drive(cx);
                    let mut noop_cx = Context::from_waker(Waker::noop());
                    let result = response.as_mut().poll(&mut noop_cx);
                    map_result(result, &mut connection.timer, cx)
                })
                .await
            }
            Self::Http2(connection, timer) => {
                let mut response = pin!(Http2::clone(connection).try_send_request(request));
                poll_fn(|cx| map_result(response.as_mut().poll(cx), timer, cx)).await
            }
        }
    }

    /// Polls the body of the response that `send` returned.
    pub(crate) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        match self {
            Self::Http1(connection) => connection.poll_frame(body, cx),
            Self::Http2(..) => Pin::new(body).poll_frame(cx),
        }
    }

    pub(crate) fn timer(&mut self) -> &mut Timer {
        match self {
            Self::Http1(connection) => &mut connection.timer,
            Self::Http2(_, timer) => timer,
        }
    }

    /// After a 101 response: the socket, and what the backend has already sent on it.
    pub(crate) async fn into_socket(self) -> Option<(BackendSocket, Bytes)> {
        let Self::Http1(mut connection) = self else {
            return None;
        };
        poll_fn(|cx| {
            connection.drive(cx);
            connection.socket.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
        .into()
    }
}

async fn connect(endpoint: &Endpoint, http2: bool) -> Result<BackendSocket, Refusal> {
    let address = endpoint.address;
    let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let socket = socket.map_err(|_| Refusal::CONNECT_TIMEOUT)?;
    let socket = socket.and_then(|socket| socket.set_nodelay(true).map(|()| socket));
    let socket = socket.map_err(|error| {
        tracing::debug!(%address, %error, "cannot connect to a backend");
        Refusal::CONNECT_FAILED
    })?;
    let Some(tls) = &endpoint.tls else {
        return Ok(BackendSocket::new(Box::new(socket)));
    };
    let socket = Box::pin(tls.handshake(socket, address, http2)).await?;
    Ok(BackendSocket::new(Box::new(socket)))
}

pub(super) async fn connect_http1(
    endpoint: &Endpoint,
    first_target: Option<Bytes>,
) -> Result<Box<Http1>, Refusal> {
    let mut socket = connect(endpoint, false).await?;
    socket.first_target = first_target;
    let connection = Http1::new(socket).await;
    connection
        .map(Box::new)
        .map_err(|_| Refusal::CONNECTION_LOST)
}

pub(super) async fn connect_http2(endpoint: &Endpoint) -> Result<Http2, Refusal> {
    let socket = TokioIo::new(connect(endpoint, true).await?);
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        // The streams belong to different clients, and slow ones must not use up the others' window.
        .initial_connection_window_size(STREAM_WINDOW_BYTES * MAX_BACKEND_STREAMS)
        .max_send_buf_size(MAX_BUFFER_BYTES)
        .max_header_list_size(MAX_RESPONSE_HEADER_BYTES)
        .handshake(socket)
        .await
        .map_err(|_| Refusal::CONNECTION_LOST)?;
    // It ends when the sender is dropped and its requests are complete.
    tokio::spawn(connection);
    Ok(sender)
}
