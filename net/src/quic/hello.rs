//! The hello message, with which the accepting node confirms admission.
//!
//! In TLS 1.3 the client finishes its handshake before the server has checked its certificate. The
//! server therefore opens a stream and sends the hello once it has admitted the client. Only then
//! does the client consider the connection established.

use quinn::ConnectionError;

/// Version of the hello message. Increment it only for a change that older nodes cannot work with.
const VERSION: u8 = 1;

/// Maximum length of a hello message, in bytes. Bytes after the version are ignored, so that later
/// releases can append fields.
const MAX_LEN: usize = 1024;

#[derive(Debug)]
pub(crate) enum HelloError {
    /// The connection closed before the hello arrived. The reason may be a TLS alert.
    Lost(ConnectionError),
    /// The peer sent an invalid hello.
    Invalid { reason: String },
}

pub(crate) async fn send(connection: &quinn::Connection) -> Result<(), ConnectionError> {
    let mut stream = connection.open_uni().await?;
    if stream.write_all(&[VERSION]).await.is_ok() && stream.finish().is_ok() {
        return Ok(());
    }
    Err(connection
        .close_reason()
        .unwrap_or(ConnectionError::LocallyClosed))
}

pub(crate) async fn receive(connection: &quinn::Connection) -> Result<(), HelloError> {
    let mut stream = connection.accept_uni().await.map_err(HelloError::Lost)?;
    let hello = stream.read_to_end(MAX_LEN).await.map_err(|error| {
        connection.close_reason().map_or_else(
            || HelloError::Invalid {
                reason: error.to_string(),
            },
            HelloError::Lost,
        )
    })?;
    match hello.first() {
        Some(&VERSION) => Ok(()),
        other => Err(HelloError::Invalid {
            reason: format!("unsupported hello version {other:?}, expected {VERSION}"),
        }),
    }
}
