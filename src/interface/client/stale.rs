//! Stale reads, which a manager serves without consulting the others.

use std::sync::Arc;

use hyper::header::HeaderMap;
use parking_lot::Mutex;
use swarmr_api_types::AGE_HEADER;

use crate::Client;

/// Maximum age of the data in seconds, as the latest response reported it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stale(Arc<Mutex<Option<String>>>);

impl Stale {
    pub(crate) fn note(&self, headers: &HeaderMap) {
        let header = headers.get(AGE_HEADER).and_then(|age| age.to_str().ok());
        if let Some(age) = header {
            *self.0.lock() = Some(age.to_owned());
        }
    }
}

impl Client {
    /// Returns a copy of the client that accepts stale reads, which the manager serves from its
    /// local state.
    #[must_use]
    pub fn that_waits_for_nobody(&self) -> Self {
        Self {
            stale: Some(Stale::default()),
            ..self.clone()
        }
    }

    /// Returns the maximum age of the latest stale response in seconds, or `None` if there was
    /// none.
    pub fn age(&self) -> Option<String> {
        let age = self.stale.as_ref()?.0.lock();
        age.clone()
    }
}
