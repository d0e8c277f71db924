//! Proxy helpers for hop-by-hop headers and upgraded connections.

use http_body_util::{BodyExt, Empty};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use tokio_util::sync::CancellationToken;

use crate::Body;

pub fn empty() -> Body {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// Copies in both directions until both sides have closed. Either side may half-close first.
pub async fn couple(
    client: hyper::upgrade::OnUpgrade,
    engine: hyper::upgrade::OnUpgrade,
    shutdown: CancellationToken,
) {
    let copied = async {
        let (client, engine) = tokio::try_join!(client, engine).map_err(std::io::Error::other)?;
        swarmr_io::pipe::couple(TokioIo::new(client), TokioIo::new(engine)).await
    };
    tokio::select! {
        ended = copied => {
            if let Err(error) = ended {
                tracing::debug!(%error, "upgraded connection closed");
            }
        }
        () = shutdown.cancelled() => {}
    }
}

pub fn wants_upgrade(headers: &HeaderMap) -> bool {
    headers.contains_key(header::UPGRADE)
}

/// Removes hop-by-hop headers. If `upgrades` is set, the headers that request the upgrade are kept.
pub fn end_to_end(mut headers: HeaderMap, upgrades: bool) -> HeaderMap {
    const CONNECTION_ONLY: [HeaderName; 6] = [
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::PROXY_AUTHENTICATE,
        header::PROXY_AUTHORIZATION,
        header::EXPECT,
    ];
    for name in CONNECTION_ONLY {
        headers.remove(name);
    }
    headers.remove("keep-alive");
    headers.remove(header::CONNECTION);
    if upgrades {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    } else {
        headers.remove(header::UPGRADE);
    }
    headers
}
