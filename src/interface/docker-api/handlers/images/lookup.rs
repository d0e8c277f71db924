//! Asks the registry for a tag, and decides whether anything may stand in for its answer.
//!
//! A strict lookup, which deployments make, goes by where the tag's image has come from so far:
//!
//! | Source | Repeated after | Fails for good after |
//! |---|---|---|
//! | The registry | Any error but a denial or an unknown name | Any error, unless the name is unknown and a node has a build |
//! | Only nodes | 429 and 5xx | Nothing |
//! | Nowhere | 429, 5xx and an interruption | The same. After other errors, tasks can only pull. |

use std::cmp::Reverse;
use std::pin::pin;
use std::time::Duration;

use hyper::StatusCode;
use serde_json::Value;
use swarmr_http_server::error::ApiError;
use swarmr_io::registry::{Failure, requested_delay, responds};
use swarmr_protocol::image::{ImageHolder, ImageOrigin};
use swarmr_spec::{build, image, retry_after};
use tokio::time::{Instant, sleep, timeout};

use super::registry::{DEADLINE, Repository, failure};
use crate::context::Api;

/// The status of a strict lookup for which no other image may stand in.
pub(super) const UNRESOLVED: StatusCode = StatusCode::FAILED_DEPENDENCY;
/// The delay before each repetition, unless the registry asks for a longer one.
const DELAYS: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];
/// No repetition starts later than this after the first query.
const RETRY_PERIOD: Duration = Duration::from_secs(60);
/// How long a registry may show no sign of life if only nodes have the image. It is short, so that a cluster
/// without internet access does not wait for Docker Hub.
const OFFLINE_DEADLINE: Duration = Duration::from_secs(2);
const PROBE_AFTER: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Strictness {
    /// As in Swarm: one query, and then any image that the cluster has.
    Lenient,
    Strict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Registry,
    Nodes,
    Nowhere,
}

/// `holders` are the nodes that have the tag `name`.
pub(super) async fn ask_registry(
    api: &Api,
    repository: &Repository<'_>,
    name: &str,
    holders: &[ImageHolder],
    strictness: Strictness,
) -> Result<Value, ApiError> {
    if build::is_internal(name) {
        return repository.inspect(name, DEADLINE).await;
    }
    let source = source_of(api, repository, name, holders).await;
    let began = Instant::now();
    let mut delays = DELAYS.into_iter();
    let (mut error, kind) = loop {
        let result = match source {
            Source::Nodes => ask_if_reachable(repository, name).await,
            Source::Registry | Source::Nowhere => repository.inspect(name, DEADLINE).await,
        };
        let mut error = match result {
            Err(error) if strictness == Strictness::Strict => error,
            result => return result,
        };
        let kind = failure(&error);
        let Some(mut delay) = delays.next().filter(|_| source.repeats_after(kind)) else {
            break (error, kind);
        };
        let mut requested = retry_after::find(&error.body.message);
        if kind == Failure::Busy && requested.is_none() {
            requested = requested_delay(name).await;
            if let Some(requested) = requested {
                error.body.message = format!(
                    "{} ({})",
                    error.body.message.trim(),
                    retry_after::note(requested)
                );
            }
        }
        delay = delay.max(requested.unwrap_or_default().to_std());
        if began.elapsed() + delay > RETRY_PERIOD {
            break (error, kind);
        }
        sleep(delay).await;
    };
    let has_build = holders
        .iter()
        .any(|it| it.origin(&repository.name) == ImageOrigin::Local);
    let is_final = match source {
        Source::Registry => kind != Failure::UnknownName || !has_build,
        Source::Nodes => false,
        Source::Nowhere => source.repeats_after(kind),
    };
    if is_final {
        error.status = UNRESOLVED;
    }
    Err(error)
}

impl Source {
    const fn repeats_after(self, failure: Failure) -> bool {
        match failure {
            Failure::Denied | Failure::UnknownName => false,
            Failure::Busy => true,
            Failure::Interrupted => !matches!(self, Self::Nodes),
            Failure::Other => matches!(self, Self::Registry),
        }
    }
}

async fn source_of(
    api: &Api,
    repository: &Repository<'_>,
    name: &str,
    holders: &[ImageHolder],
) -> Source {
    if has_pulled(holders, repository) {
        return Source::Registry;
    }
    let Some(pinned) = newest_pin(api, name) else {
        return if holders.is_empty() {
            Source::Nowhere
        } else {
            Source::Nodes
        };
    };
    // A pull by digest leaves no tag. If no node has either, only the registry can provide the image.
    let deployed = api.control.image_holders(&pinned).await;
    if has_pulled(&deployed, repository) || (deployed.is_empty() && holders.is_empty()) {
        Source::Registry
    } else {
        Source::Nodes
    }
}

fn has_pulled(holders: &[ImageHolder], repository: &Repository<'_>) -> bool {
    let mut origins = holders.iter().map(|it| it.origin(&repository.name));
    origins.any(|origin| origin == ImageOrigin::Registry)
}

/// Returns the reference to which the most recently changed service pins the tag `name`.
fn newest_pin(api: &Api, name: &str) -> Option<String> {
    let name = image::familiar(name);
    let is_pin = |it: &&str| it.contains('@') && image::has_tag(it) && image::familiar(it) == name;
    let state = api.local_state();
    let pins = state.services().filter_map(|service| {
        let pinned = service.spec.images().find(is_pin)?;
        Some((Reverse(service.meta.version), pinned.to_owned()))
    });
    pins.min().map(|(_, pinned)| pinned)
}

/// Waits for a slow registry, which may have the name, but not for one that this machine cannot reach.
async fn ask_if_reachable(repository: &Repository<'_>, name: &str) -> Result<Value, ApiError> {
    let mut query = pin!(repository.inspect(name, DEADLINE));
    let is_reachable = async {
        let probe = async {
            sleep(PROBE_AFTER).await;
            responds(name).await
        };
        let probe = async { timeout(OFFLINE_DEADLINE, probe).await.unwrap_or(false) };
        // The engine may have a proxy or a certificate that the probe lacks, so it gets the whole time.
        tokio::join!(probe, sleep(OFFLINE_DEADLINE)).0
    };
    let is_reachable = tokio::select! {
        result = &mut query => return result,
        is_reachable = is_reachable => is_reachable,
    };
    if is_reachable {
        query.await
    } else {
        Err(repository.silence(OFFLINE_DEADLINE))
    }
}
