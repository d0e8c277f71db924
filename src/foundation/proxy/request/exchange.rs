//! The bookkeeping for one request and its response, which is settled however they end.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderValue, StatusCode};
use tokio::time::Instant;

use super::upload::Progress;
use crate::access_log::Entry;
use crate::server::Client;
use crate::stats::TargetCounters;
use crate::table::{Options, Target};

/// A route's options, and what they must know about a request to change its response.
pub(super) struct ResponseOptions {
    pub(super) options: Arc<Options>,
    pub(super) https: bool,
    pub(super) accepts_gzip: bool,
}

pub(crate) struct Exchange {
    pub(super) client: Arc<Client>,
    pub(super) started: Instant,
    pub(super) log: Option<Box<Entry>>,
    pub(super) response_options: Option<ResponseOptions>,
    /// The cookies that the authentication service has set in its approval.
    pub(super) auth_cookies: Vec<HeaderValue>,
    /// The name under which the request is counted by path.
    pub(super) path_key: String,
    /// When the request began to wait for a task that is awake.
    pub(super) waiting_since: Instant,
    pub(super) upload: Option<Arc<Progress>>,
    target: Option<Arc<TargetCounters>>,
    has_response: bool,
    is_sending: bool,
}

impl Exchange {
    pub(crate) fn begin(client: &Arc<Client>) -> Self {
        client.request_began();
        let started = Instant::now();
        Self {
            client: Arc::clone(client),
            started,
            log: None,
            response_options: None,
            auth_cookies: Vec::new(),
            path_key: String::new(),
            waiting_since: started,
            upload: None,
            target: None,
            has_response: false,
            is_sending: false,
        }
    }

    /// Counts the request for this target, instead of any earlier one.
    pub(super) fn count_for(&mut self, target: &Target) {
        target.counters.active.fetch_add(1, Relaxed);
        if let Some(earlier) = self.target.replace(Arc::clone(&target.counters)) {
            earlier.active.fetch_sub(1, Relaxed);
        }
    }

    pub(super) fn record_response(&mut self, status: StatusCode) {
        self.has_response = true;
        self.count(Some(status));
        if let Some(entry) = &mut self.log {
            entry.status = Some(status);
        }
    }

    /// `status` is `None` if the client gave up.
    fn count(&mut self, status: Option<StatusCode>) {
        let Some(target) = &self.target else { return };
        let now = Instant::now();
        target.record(status, now - self.started);
        // A slow upload is not the service's doing.
        let since = match self.upload.take().map(|it| it.get()) {
            Some(upload) if upload.waits_for_client => now,
            Some(upload) => upload.at.max(self.waiting_since),
            None => self.waiting_since,
        };
        let key = std::mem::take(&mut self.path_key);
        target.paths.record(key, status, now - since);
    }

    /// Records whether the response waits for the client rather than for the backend.
    pub(super) fn set_sending(&mut self, is_sending: bool) {
        if self.is_sending != is_sending {
            self.is_sending = is_sending;
            self.client.count_sending(is_sending);
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.set_sending(false);
        self.client.request_ended();
        if !self.has_response {
            self.count(None);
        }
        if let Some(target) = &self.target {
            target.active.fetch_sub(1, Relaxed);
        }
        if let Some(entry) = &self.log {
            entry.write(self.started.elapsed());
        }
    }
}
