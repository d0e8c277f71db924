//! Logs in to another manager if the daemon at a context's own address does not respond.
//!
//! The hosts are tried one after the other, because `ssh` may ask the user. No request has been sent by
//! then, so none is repeated.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::Request;
use serde_json::Value;
use swarmr_io::http1;
use tokio::time::timeout;

use super::address::SshAddress;
use super::login::{LoginError, Session};

/// How long a host, and then its daemon, may take to respond while there are others to try.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(3);
const INFO_BYTES_MAX: usize = 1 << 20;

/// Another manager of the same cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshManager {
    pub address: SshAddress,
    pub node_id: String,
}

/// Returns a session, and the position of its host, where `own` is 0 and `others` follow.
/// If none works, the outcome is that of `own`.
pub(super) async fn log_in(
    own: &SshAddress,
    others: &[SshManager],
    show: fn(&str),
) -> Result<(Session, usize), LoginError> {
    if others.is_empty() {
        return Ok((Session::log_in(own, None, show).await?, 0));
    }
    let began = Instant::now();
    let first = Session::log_in(own, Some(RESPONSE_DEADLINE), show).await;
    let may_be_slow = began.elapsed() >= RESPONSE_DEADLINE;
    if let Ok(session) = &first
        && get(session, "/_ping").await.is_some()
    {
        return first.map(|session| (session, 0));
    }
    for (position, other) in (1..).zip(others) {
        show(&format!(
            "Cannot reach swarmr on {}; trying the manager {}.",
            own.host(),
            other.address.host()
        ));
        let Ok(session) = Session::log_in(&other.address, Some(RESPONSE_DEADLINE), show).await
        else {
            continue;
        };
        // On this computer's network, a private address may belong to a node of another cluster.
        if manager_id(&session).await.as_ref() == Some(&other.node_id) {
            return Ok((session, position));
        }
    }
    match first {
        Err(LoginError::Exited(_)) if may_be_slow => Session::log_in(own, None, show).await,
        first => first,
    }
    .map(|session| (session, 0))
}

async fn manager_id(session: &Session) -> Option<String> {
    let info: Value = serde_json::from_slice(&get(session, "/info").await?).ok()?;
    let swarm = Some(&info["Swarm"]).filter(|it| it["ControlAvailable"] == true)?;
    swarm["NodeID"].as_str().map(str::to_owned)
}

async fn get(session: &Session, path: &str) -> Option<Bytes> {
    let channel = session.channel.clone();
    let getting = async move {
        let request = Request::get(path)
            .header("host", "swarmr")
            .body(String::new())
            .ok()?;
        let stream = channel.connect_to_daemon().await.ok()?;
        let (response, _) = http1::send(stream, request, tokio::spawn).await.ok()?;
        let body = Limited::new(response.into_body(), INFO_BYTES_MAX);
        Some(body.collect().await.ok()?.to_bytes())
    };
    timeout(RESPONSE_DEADLINE, getting).await.ok()?
}
