//! The latest descriptions of images on Docker Hub. The engine gets each with a request that counts as a
//! pull, so it is asked again only when a tag has moved.

use std::collections::VecDeque;

use parking_lot::Mutex;
use serde_json::Value;

const CAPACITY: usize = 256;

/// Docker's `DistributionInspect` by reference, with the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Descriptions(Mutex<VecDeque<(String, Value)>>);

impl Descriptions {
    pub(crate) fn get(&self, reference: &str) -> Option<Value> {
        let entries = self.0.lock();
        let found = entries.iter().find(|(known, _)| known == reference);
        found.map(|(_, description)| description.clone())
    }

    pub(crate) fn keep(&self, reference: &str, description: &Value) {
        let mut entries = self.0.lock();
        entries.retain(|(known, _)| known != reference);
        if entries.len() == CAPACITY {
            entries.pop_front();
        }
        entries.push_back((reference.to_owned(), description.clone()));
    }
}
