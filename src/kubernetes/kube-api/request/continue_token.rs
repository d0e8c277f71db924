//! The token with which a client asks for the next page of a list.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use swarmr_kube_model::Status;

/// Names the last object of the previous page. It holds on every manager.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ContinueToken {
    /// That of the first page.
    pub(crate) version: u64,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl ContinueToken {
    /// An empty text is `None`.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>, Status> {
        if text.is_empty() {
            return Ok(None);
        }
        let json = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        serde_json::from_slice(&json).map(Some).map_err(|_| {
            Status::bad_request(
                "continue key is not valid: expected the metadata.continue of the previous page",
            )
        })
    }

    pub(crate) fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }
}
