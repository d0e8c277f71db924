//! The `Retry-After` header of a registry that throttles pulls or is down for maintenance.

use swarmr_io::registry::{is_throttled, requested_delay};
use swarmr_runtime::RuntimeError;
use swarmr_spec::retry_after;

/// Adds the registry's `Retry-After` delay to the error of a throttled pull.
pub(super) async fn with_retry_after(reference: &str, mut error: RuntimeError) -> RuntimeError {
    if let RuntimeError::Refused(message) | RuntimeError::NoSuchImage(message) = &mut error
        && is_throttled(message)
        && retry_after::find(message).is_none()
        && let Some(delay) = requested_delay(reference).await
    {
        // Put the delay first, because long errors are truncated.
        *message = format!("{}, {message}", retry_after::note(delay));
    }
    error
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_throttled_pull_gets_the_registrys_delay_and_other_errors_do_not() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let reference = format!("{}/app:1", listener.local_addr().unwrap());
        let registry = tokio::spawn(async move {
            let response = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 90\r\n\r\n";
            while let Ok((mut client, _)) = listener.accept().await {
                if client.read(&mut [0; 4096]).await.is_ok() {
                    let _ = client.write_all(response.as_bytes()).await;
                }
            }
        });
        for (message, expected) in [
            (
                "toomanyrequests: wait",
                "retry-after: 1m30s, toomanyrequests: wait",
            ),
            (
                "toomanyrequests: retry-after: 2s",
                "toomanyrequests: retry-after: 2s",
            ),
            ("manifest unknown", "manifest unknown"),
        ] {
            let error = RuntimeError::Refused(message.to_owned());
            assert_eq!(
                with_retry_after(&reference, error).await.to_string(),
                expected
            );
        }
        registry.abort();
    }
}
