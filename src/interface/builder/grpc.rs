//! gRPC with the engine: the connection to its BuildKit, and the streams of messages in both directions.

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, TE, UPGRADE};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use swarmr_api_types::uri::{decode, encode};
use swarmr_engine_client::{Engine, EngineError};
use swarmr_http_server::Body;
use swarmr_http_server::hop::empty;
use swarmr_http_server::query::ApiVersion;
use swarmr_io::pipe::Pipe;
use swarmr_io::protobuf::grpc_body;
use tokio::time::timeout;

use super::MAX_MESSAGE_BYTES;

pub(super) const OPEN_DEADLINE: Duration = Duration::from_secs(30);
/// An error's trailers contain the Dockerfile, and a request for files has a header for each pattern.
pub(super) const MAX_HEADER_BYTES: u32 = 16 << 20;
/// From this version on, the engine's socket speaks gRPC, and `POST /grpc` is deprecated.
const NATIVE_GRPC: ApiVersion = ApiVersion::new(1, 53);
const CONTROL: &str = "http://docker/moby.buildkit.v1.Control";
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
/// A flag for compression, and the message's length.
const PREFIX_BYTES: usize = 5;

#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error("malformed message")]
    Malformed,
    /// BuildKit also asks for optional secrets and agents, and continues after this error.
    #[error("{0} was not given to the build")]
    NotGiven(String),
    /// After this error for the calls about tokens, the engine fetches tokens itself.
    #[error("not implemented")]
    Unimplemented,
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl CallError {
    const fn grpc_status(&self) -> u16 {
        match self {
            Self::Malformed => 3,
            Self::NotGiven(_) => 5,
            Self::Unimplemented => 12,
            Self::Failed(_) | Self::Http(_) | Self::Io(_) => 13,
        }
    }
}

/// The messages that one side of a call sends.
pub(super) type Outgoing = BoxStream<'static, Result<Vec<u8>, CallError>>;

pub(super) fn single(message: Vec<u8>) -> Outgoing {
    stream::iter([Ok(message)]).boxed()
}

/// A connection to BuildKit's `Control` service.
pub(super) struct Control(SendRequest<Body>);

impl Control {
    /// Returns `None` if the engine has no BuildKit.
    pub(super) async fn connect(engine: &Engine) -> Result<Option<Self>, EngineError> {
        let slow = |_| Err(engine.timeout_error(OPEN_DEADLINE));
        if engine.newest_version().await? >= NATIVE_GRPC {
            let native = timeout(OPEN_DEADLINE, Self::connect_natively(engine)).await;
            match native.unwrap_or_else(slow) {
                Ok(control) => return Ok(Some(control)),
                // A proxy in front of the socket may know only HTTP/1.
                Err(error) => tracing::debug!(%error, "the engine's socket does not speak gRPC"),
            }
        }
        let upgraded = timeout(OPEN_DEADLINE, Self::upgrade(engine)).await;
        upgraded.map_err(|_| engine.timeout_error(OPEN_DEADLINE))?
    }

    async fn connect_natively(engine: &Engine) -> Result<Self, EngineError> {
        let control = Self::handshake(engine, engine.connect().await?).await?;
        let probe = control.unary("ListWorkers", Vec::new()).await;
        probe.map_err(|error| engine.broken(error))?;
        Ok(control)
    }

    async fn upgrade(engine: &Engine) -> Result<Option<Self>, EngineError> {
        let mut headers = HeaderMap::new();
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("h2c"));
        let uri = engine.versioned(ApiVersion::OURS, "/grpc", None).await?;
        let request = engine.request(Method::POST, &uri, headers, empty())?;
        let response = engine.send(request).await?;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => {}
            StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => return Ok(None),
            status => {
                let reason = format!("it refused a connection to BuildKit with status {status}");
                return Err(engine.broken(reason));
            }
        }
        let connection = hyper::upgrade::on(response).await;
        let connection = TokioIo::new(connection.map_err(|error| engine.broken(error))?);
        Self::handshake(engine, Box::new(connection))
            .await
            .map(Some)
    }

    async fn handshake(engine: &Engine, pipe: Pipe) -> Result<Self, EngineError> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder.max_header_list_size(MAX_HEADER_BYTES);
        let opened = builder.handshake(TokioIo::new(pipe)).await;
        let (sender, connection) = opened.map_err(|error| engine.broken(error))?;
        // Its failure also fails the calls.
        engine.spawn(futures::FutureExt::map(connection, drop));
        Ok(Self(sender))
    }

    /// Starts a call. Dropping the future or its result cancels it.
    pub(super) async fn call(
        &self,
        method: &str,
        metadata: &[(&str, &str)],
        messages: Outgoing,
    ) -> Result<Messages, CallError> {
        let mut request = Request::post(format!("{CONTROL}/{method}"))
            .header(CONTENT_TYPE, GRPC)
            .header(TE, "trailers");
        for (name, value) in metadata {
            request = request.header(*name, *value);
        }
        let request = request.body(body(messages.map(frame)));
        let request = request.map_err(|_| CallError::Malformed)?;
        let response = self.0.clone().send_request(request).await?;
        check_status(response.headers())?;
        Ok(Messages::new(response.into_body()))
    }

    pub(super) async fn unary(&self, method: &str, message: Vec<u8>) -> Result<Bytes, CallError> {
        self.call(method, &[], single(message)).await?.only().await
    }
}

/// The messages that the other side of a call sends.
pub(super) struct Messages {
    body: Incoming,
    buffer: BytesMut,
}

impl Messages {
    pub(super) fn new(body: Incoming) -> Self {
        let buffer = BytesMut::new();
        Self { body, buffer }
    }

    /// Loses nothing if it is cancelled.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        loop {
            if let Some([is_compressed, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() {
                let length = u32::from_be_bytes(*length) as usize;
                if *is_compressed != 0 || length > MAX_MESSAGE_BYTES {
                    return Err(CallError::Malformed);
                }
                if self.buffer.len() >= PREFIX_BYTES + length {
                    self.buffer.advance(PREFIX_BYTES);
                    return Ok(Some(self.buffer.split_to(length).freeze()));
                }
            }
            match self.body.frame().await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => self.buffer.extend_from_slice(&data),
                Some(Err(frame)) => frame.trailers_ref().map_or(Ok(()), check_status)?,
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(CallError::Malformed),
            }
        }
    }

    pub(super) async fn only(mut self) -> Result<Bytes, CallError> {
        match (self.next().await?, self.next().await?) {
            (Some(message), None) => Ok(message),
            _ => Err(CallError::Malformed),
        }
    }
}

/// Returns the value of a call's header, which is empty if it is absent.
pub(super) fn metadata<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let value = headers.get(name).and_then(|it| it.to_str().ok());
    value.unwrap_or_default()
}

fn check_status(headers: &HeaderMap) -> Result<(), CallError> {
    if matches!(metadata(headers, "grpc-status"), "" | "0") {
        return Ok(());
    }
    let message = decode(metadata(headers, "grpc-message"), false);
    Err(CallError::Failed(message))
}

/// Returns the response to a call. The first error ends it, and becomes its status.
pub(super) fn response(messages: Result<Outgoing, CallError>) -> Response<Body> {
    let messages = stream::iter([messages]).try_flatten();
    let frames = stream::unfold(Some(messages), |messages| async move {
        let mut messages = messages?;
        let mut trailers = HeaderMap::new();
        match messages.next().await.map(frame) {
            Some(Ok(frame)) => return Some((Ok(frame), Some(messages))),
            Some(Err(error)) => {
                trailers.insert("grpc-status", error.grpc_status().into());
                if let Ok(message) = HeaderValue::try_from(encode(&error.to_string())) {
                    trailers.insert("grpc-message", message);
                }
            }
            None => {
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
            }
        }
        Some((Ok(Frame::trailers(trailers)), None))
    });
    let mut response = Response::new(body(frames));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

fn frame(message: Result<Vec<u8>, CallError>) -> Result<Frame<Bytes>, CallError> {
    let bytes = grpc_body(&message?).map_err(|_| CallError::Malformed)?;
    Ok(Frame::data(bytes.into()))
}

fn body(frames: impl Stream<Item = Result<Frame<Bytes>, CallError>> + Send + 'static) -> Body {
    StreamBody::new(frames.err_into()).boxed_unsync()
}
