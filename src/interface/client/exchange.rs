//! Sends one request and reads its response.

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response};
use swarmr_api_types::{ErrorCode, IDEMPOTENCY_KEY, STALE_HEADER};
use swarmr_io::http1;

use crate::connection::Transport;
use crate::error::error_from_response;
use crate::{Client, ClientError, REQUEST_ID_HEADER, Streamed, write};

type RequestBody = UnsyncBoxBody<Bytes, std::io::Error>;

/// A request body and its content type.
pub(crate) struct Content {
    pub(crate) kind: &'static str,
    pub(crate) body: RequestBody,
}

impl Content {
    pub(crate) fn json(bytes: Vec<u8>) -> Self {
        let body = Full::new(Bytes::from(bytes));
        Self {
            kind: "application/json",
            body: body.map_err(|never| match never {}).boxed_unsync(),
        }
    }
}

impl Client {
    pub(crate) async fn streamed(
        &self,
        response: Response<Incoming>,
    ) -> Result<Streamed, ClientError> {
        if !response.status().is_success() {
            return Err(self
                .run_with_timeout(false, self.collect(false, response))
                .await
                .err()
                .unwrap_or(ClientError::TimedOut {
                    after: self.deadline,
                    may_have_happened: false,
                }));
        }
        let (head, body) = response.into_parts();
        Ok(Streamed {
            socket: self.socket.clone(),
            headers: head.headers,
            body,
        })
    }

    pub async fn exchange(
        &self,
        method: Method,
        target: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Bytes, ClientError> {
        if write::supports_idempotency_key(&method, target) {
            return self.write(method, target, body).await;
        }
        self.exchange_once(method, target, body, None).await
    }

    /// A manager that has no leader has done nothing, and may only be cut off from the others.
    pub(crate) async fn exchange_once(
        &self,
        method: Method,
        target: &str,
        body: Option<Vec<u8>>,
        key: Option<&str>,
    ) -> Result<Bytes, ClientError> {
        if let Transport::Manager(managers) = &self.transport {
            for _ in 1..managers.addresses.len() {
                let sent = self.send_and_collect(method.clone(), target, body.clone(), key);
                match sent.await {
                    Err(ClientError::Refused {
                        code: Some(ErrorCode::NoQuorum),
                        ..
                    }) => managers.prefer_next(),
                    result => return result,
                }
            }
        }
        self.send_and_collect(method, target, body, key).await
    }

    async fn send_and_collect(
        &self,
        method: Method,
        target: &str,
        body: Option<Vec<u8>>,
        key: Option<&str>,
    ) -> Result<Bytes, ClientError> {
        let writes = method != Method::GET;
        let mut request = self.request(method, target, body.map(Content::json))?;
        if let Some(key) = key.and_then(|key| HeaderValue::from_str(key).ok()) {
            request.headers_mut().insert(IDEMPOTENCY_KEY, key);
        }
        let response = self.run_with_timeout(writes, self.pass(request)).await?;
        self.collect(writes, response).await
    }

    pub(crate) async fn run_with_timeout<T>(
        &self,
        writes: bool,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        self.log_in().await?;
        tokio::time::timeout(self.deadline, work)
            .await
            .unwrap_or(Err(ClientError::TimedOut {
                after: self.deadline,
                may_have_happened: writes,
            }))
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        target: &str,
        content: Option<Content>,
    ) -> Result<Response<Incoming>, ClientError> {
        let request = self.request(method, target, content)?;
        self.pass(request).await
    }

    pub(crate) fn request(
        &self,
        method: Method,
        target: &str,
        content: Option<Content>,
    ) -> Result<Request<RequestBody>, ClientError> {
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .header(header::HOST, "swarmr")
            .header(
                header::USER_AGENT,
                concat!("swarmr/", env!("CARGO_PKG_VERSION")),
            )
            .header(REQUEST_ID_HEADER, &self.request_id);
        if let Some((header, secret)) = &self.secret {
            request = request.header(*header, secret);
        }
        if self.stale.is_some() {
            request = request.header(STALE_HEADER, "true");
        }
        let content = match content {
            Some(content) => {
                request = request.header(header::CONTENT_TYPE, content.kind);
                content.body
            }
            None => Content::json(Vec::new()).body,
        };
        request
            .body(content)
            .map_err(|error| self.broken(false, std::io::Error::other(error)))
    }

    /// Sends a request on a new connection.
    pub async fn pass(
        &self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, ClientError> {
        let writes = request.method() != Method::GET && request.method() != Method::HEAD;
        let broken = |error: hyper::Error| self.broken(writes, std::io::Error::other(error));
        let stream = self.connect().await?;
        // The task exits when the response is dropped.
        let (response, _) = http1::send(stream, request, tokio::spawn)
            .await
            .map_err(broken)?;
        if let Some(stale) = &self.stale {
            stale.note(response.headers());
        }
        Ok(response)
    }

    pub fn broken(&self, may_have_happened: bool, source: std::io::Error) -> ClientError {
        ClientError::Broken {
            socket: self.socket.clone(),
            may_have_happened,
            source,
        }
    }

    /// Reads a whole response. A list is as large as the cluster, so neither its size nor its total
    /// time is limited. The deadline applies to each chunk.
    pub async fn collect(
        &self,
        writes: bool,
        response: Response<Incoming>,
    ) -> Result<Bytes, ClientError> {
        let status = response.status();
        let mut incoming = response.into_body();
        let mut body = Vec::new();
        loop {
            let next = async {
                let frame = incoming.frame().await.transpose();
                frame.map_err(|error| self.broken(writes, std::io::Error::other(error)))
            };
            match self.run_with_timeout(writes, next).await? {
                Some(frame) => {
                    body.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data))
                }
                None => break,
            }
        }
        if status.is_success() {
            return Ok(body.into());
        }
        Err(error_from_response(status, &body))
    }
}
