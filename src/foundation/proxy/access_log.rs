//! The access log's entries. The process writes its log through a bounded queue, so they delay no request.

use std::net::IpAddr;
use std::time::Duration;

use http::header::{HOST, USER_AGENT};
use http::request::Parts;
use http::{StatusCode, Version};

/// Longer values are cut.
const MAX_VALUE_BYTES: usize = 1024;
/// What nginx logs for a client that left before the response.
const CLIENT_CLOSED: u16 = 499;

pub(crate) struct Entry {
    client: Option<IpAddr>,
    https: bool,
    method: String,
    version: Version,
    host: String,
    /// Without the query, which often holds credentials.
    path: String,
    user_agent: String,
    pub(crate) task: String,
    pub(crate) status: Option<StatusCode>,
    pub(crate) bytes: u64,
}

impl Entry {
    pub(crate) fn new(head: &Parts, client: Option<IpAddr>, https: bool) -> Self {
        let header = |name| head.headers.get(name).map(|value| value.as_bytes());
        let authority = head.uri.authority().map(|value| value.as_str().as_bytes());
        Self {
            client,
            https,
            method: escape(head.method.as_str().as_bytes()),
            version: head.version,
            host: escape(authority.or(header(HOST)).unwrap_or_default()),
            path: escape(head.uri.path().as_bytes()),
            user_agent: escape(header(USER_AGENT).unwrap_or_default()),
            task: String::new(),
            status: None,
            bytes: 0,
        }
    }

    pub(crate) fn write(&self, duration: Duration) {
        let client = self.client.map(|address| address.to_string());
        tracing::info!(
            target: "swarmr::access",
            client = client.as_deref().unwrap_or("unknown"),
            scheme = if self.https { "https" } else { "http" },
            method = self.method.as_str(),
            host = self.host.as_str(),
            path = self.path.as_str(),
            protocol = ?self.version,
            status = self.status.map_or(CLIENT_CLOSED, |status| status.as_u16()),
            bytes = self.bytes,
            duration_ms = duration.as_micros() as f64 / 1000.0,
            task = self.task.as_str(),
            user_agent = self.user_agent.as_str(),
            "request"
        );
    }
}

fn escape(value: &[u8]) -> String {
    let kept = &value[..value.len().min(MAX_VALUE_BYTES)];
    kept.escape_ascii().to_string()
}
