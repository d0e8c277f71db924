//! Sends a request to an engine of another API version, with the translations of [`super::versions`].

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Response, StatusCode};
use serde_json::Value;
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::reply;
use swarmr_http_server::unique;
use swarmr_http_server::{Body, HandlerResult};
use tokio::time::timeout;

use super::versions::{
    Endpoint, Gap, complete_network, disk_usage, images, translate_body, translate_query,
};
use super::{Engine, Outgoing, empty};
use crate::json_path::{at, is_set};

/// Deadline for the additional requests of a translation. An engine waits up to 10 s to resize an exec that has not
/// started.
const DEADLINE: Duration = Duration::from_secs(15);
/// Deadline for `GET /system/df`. It is long because the engine walks every file to measure disk
/// usage.
const DISK_USAGE_DEADLINE: Duration = Duration::from_secs(600);

impl Engine {
    /// Sends a request, translating it and its response across `gap`. `json` is the request's body
    /// if the endpoint has a JSON body.
    pub(super) async fn exchange_translated(
        &self,
        gap: Gap,
        endpoint: &Endpoint,
        mut request: Outgoing,
        json: Option<Bytes>,
    ) -> HandlerResult {
        let query = Query::parse(request.query.as_deref());
        if let Some(translated) = translate_query(gap, endpoint, &query)? {
            request.query = Some(translated);
        }
        // Forward an unparsable body unchanged, so that the engine reports the error.
        let sent = json.and_then(|bytes| unique::as_sent(&bytes).ok());
        if let Some(sent) = &sent {
            let mut body = sent.clone();
            translate_body(gap, endpoint, &mut body)?;
            if body != *sent {
                request.body = reply::whole(body.to_string());
                request.headers.remove(CONTENT_LENGTH);
            }
        }
        let sent = sent.unwrap_or_default();
        // Inspect the container before sending the request, because an auto-removed container may
        // be gone by the time the response arrives.
        let container = match endpoint {
            Endpoint::ContainerStart(id) | Endpoint::ContainerStream(id) if gap.lacks(42) => {
                self.inspect_container(id).await
            }
            _ => None,
        };
        let mut response = self.exchange(request).await?;
        let status = response.status();
        if !status.is_success() && status != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let has_terminal = container.as_ref().map(|it| is_set(it, &["Config", "Tty"]));
        match endpoint {
            Endpoint::ContainerStart(id) if has_terminal == Some(true) => {
                let host_config = container.as_ref().and_then(|it| it.get("HostConfig"));
                self.resize("containers", id, host_config.unwrap_or(&Value::Null));
            }
            Endpoint::ContainerStream(_) if has_terminal == Some(false) => {
                mark_multiplexed(&mut response)
            }
            Endpoint::ExecCreate if gap.lacks(42) && console_size(&sent).is_some() => {
                let (status, created) = self.read(response).await?;
                self.resize("exec", created["Id"].as_str().unwrap_or_default(), &sent);
                return reply::json(status, &created);
            }
            Endpoint::ExecStart(id) if gap.lacks(42) && !is_set(&sent, &["Detach"]) => {
                if is_set(&sent, &["Tty"]) {
                    self.resize("exec", id, &sent)
                } else {
                    mark_multiplexed(&mut response)
                }
            }
            Endpoint::ImageList
                if gap.lacks(43) || gap.lacks(51) || gap.imposes(43) || gap.imposes(44) =>
            {
                let (status, mut list) = self.read(response).await?;
                let usage = if gap.lacks(42) && query.loose_flag("shared-size") {
                    Some(self.disk_usage().await?)
                } else {
                    None
                };
                images::translate_list(gap, &mut list, usage.as_ref());
                if gap.lacks(51) {
                    let request = self.ask(
                        Method::GET,
                        "/containers/json?all=1",
                        HeaderMap::new(),
                        DEADLINE,
                    );
                    if let Ok((_, Value::Array(containers))) = request.await {
                        images::count_containers(&mut list, &containers);
                    }
                }
                return reply::json(status, &list);
            }
            Endpoint::NetworkInspect if gap.lacks(48) => {
                let (status, mut network) = self.read(response).await?;
                complete_network(&mut network);
                return reply::json(status, &network);
            }
            Endpoint::DiskUsage if gap.lacks(42) || gap.lacks(52) => {
                let (status, mut usage) = self.read(response).await?;
                disk_usage::translate(gap, &query, &mut usage)?;
                return reply::json(status, &usage);
            }
            _ => {}
        }
        Ok(response)
    }

    /// Returns the engine's untranslated response to `GET /system/df`.
    pub async fn disk_usage(&self) -> Result<Value, ApiError> {
        let request = self.ask(
            Method::GET,
            "/system/df",
            HeaderMap::new(),
            DISK_USAGE_DEADLINE,
        );
        match request.await? {
            (status, usage) if status.is_success() => Ok(usage),
            (status, message) => Err(swarmr_http_server::error::engine_message(status, &message)),
        }
    }

    async fn inspect_container(&self, id: &str) -> Option<Value> {
        let path = format!("/containers/{}/json", encode(id));
        let (status, found) = self
            .ask(Method::GET, &path, HeaderMap::new(), DEADLINE)
            .await
            .ok()?;
        status.is_success().then_some(found)
    }

    /// Resizes a terminal to the `ConsoleSize` in `settings`. Runs in the background, because the
    /// engine responds only once the process has started.
    fn resize(&self, kind: &str, id: &str, settings: &Value) {
        let Some((rows, columns)) = console_size(settings) else {
            return;
        };
        let floor = ApiVersion::ENGINE_FLOOR;
        let id = encode(id);
        let uri = format!("/v{floor}/{kind}/{id}/resize?h={rows}&w={columns}");
        let Ok(request) = self.request(Method::POST, &uri, HeaderMap::new(), empty()) else {
            return;
        };
        let engine = Self::with_transport(
            self.transport.clone(),
            self.tasks.clone(),
            self.shutdown.clone(),
        );
        self.spawn(async move {
            // The resize fails if the process has already exited, and then the size does not
            // matter.
            if !matches!(timeout(DEADLINE, engine.send(request)).await, Ok(Ok(_))) {
                tracing::debug!(%uri, "failed to resize a terminal");
            }
        });
    }
}

/// Returns the `ConsoleSize` in `settings` as rows and columns.
fn console_size(settings: &Value) -> Option<(u64, u64)> {
    let size = at(settings, &["ConsoleSize"])?;
    let dimension = |index: usize| size.get(index)?.as_u64().filter(|it| *it > 0);
    dimension(0).zip(dimension(1))
}

/// Marks the response as a multiplexed stream. From API 1.42 on, the content type shows whether the
/// stream has frame headers.
fn mark_multiplexed(response: &mut Response<Body>) {
    let kind = HeaderValue::from_static("application/vnd.docker.multiplexed-stream");
    response.headers_mut().insert(CONTENT_TYPE, kind);
}
