//! Writes with idempotency keys, which can be retried or looked up if their response is lost.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use hyper::Method;
use swarmr_api_types::ErrorCode;
use swarmr_api_types::route::route;
use swarmr_spec::{OperationId, Timestamp};

use crate::{Client, ClientError};

/// Returns whether the request is committed through Raft, and therefore supports an idempotency
/// key.
pub(crate) fn supports_idempotency_key(method: &Method, target: &str) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    method != Method::GET && route(method, path).proposes()
}

impl Client {
    /// Sends a write, and retries once if its outcome is unknown. If the first attempt took effect,
    /// the retry changes nothing and returns that attempt's result.
    pub async fn write(
        &self,
        method: Method,
        target: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Bytes, ClientError> {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
        let since_epoch = since_epoch.unwrap_or_default().as_nanos();
        let now = Timestamp(i64::try_from(since_epoch).unwrap_or(i64::MAX));
        let key = OperationId::fresh(now, rand::random()).to_string();
        let sent = self.exchange_once(method.clone(), target, body.clone(), Some(&key));
        let error = match sent.await {
            Err(error) if error.is_outcome_unknown() => error,
            reply => return reply,
        };
        if self.is_retry_safe(&error) {
            match self.exchange_once(method, target, body, Some(&key)).await {
                Err(again) if !again.is_definitive() => {}
                reply => return reply,
            }
        }
        Err(match error {
            // The server's error already reports the unknown outcome.
            ClientError::Refused { .. } => error,
            _ => ClientError::Unknown {
                operation: key,
                source: Box::new(error),
            },
        })
    }

    /// Sends a write once, with the caller's idempotency key.
    pub async fn write_as(
        &self,
        key: Option<&str>,
        method: Method,
        target: &str,
        body: Vec<u8>,
    ) -> Result<Bytes, ClientError> {
        let body = (!body.is_empty()).then_some(body);
        self.exchange_once(method, target, body, key).await
    }

    /// Returns whether a retry is safe, which requires that the error came from a manager or from
    /// the connection to one. A Docker engine ignores the idempotency key and would apply the write
    /// twice. Timeouts are not retried.
    fn is_retry_safe(&self, error: &ClientError) -> bool {
        match error {
            ClientError::Refused { code, .. } => *code == Some(ErrorCode::OutcomeUnknown),
            ClientError::Broken { .. } => self.uses_certificate(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicated_writes_support_idempotency_keys() {
        for (method, target, expected) in [
            (Method::POST, "/services/web/update?version=3", true),
            (Method::DELETE, "/services/web", true),
            (Method::GET, "/services/web", false),
            (Method::POST, "/containers/web/exec", false),
            (Method::POST, "/swarm/init", false),
        ] {
            assert_eq!(
                supports_idempotency_key(&method, target),
                expected,
                "{method} {target}"
            );
        }
    }
}
