//! The bookkeeping for one request and its response, which is settled however they end.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderValue, StatusCode};
use tokio::time::Instant;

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
    target: Option<Arc<TargetCounters>>,
    has_response: bool,
    is_sending: bool,
}

impl Exchange {
    pub(crate) fn begin(client: &Arc<Client>) -> Self {
        client.request_began();
        Self {
            client: Arc::clone(client),
            started: Instant::now(),
            log: None,
            response_options: None,
            auth_cookies: Vec::new(),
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
        if let Some(target) = &self.target {
            target.record(Some(status), self.started.elapsed());
        }
        if let Some(entry) = &mut self.log {
            entry.status = Some(status);
        }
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
        if let Some(target) = &self.target {
            if !self.has_response {
                target.record(None, self.started.elapsed());
            }
            target.active.fetch_sub(1, Relaxed);
        }
        if let Some(entry) = &self.log {
            entry.write(self.started.elapsed());
        }
    }
}
