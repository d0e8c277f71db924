//! Translation of query parameters, and of request bodies other than a container's.

use serde_json::Value;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::Query;

use super::{Endpoint, Gap, container};
use crate::json_path::{at, entry, is_set};

/// Returns the query that the engine must get in place of the client's, if they differ.
pub(crate) fn translate_query(
    gap: Gap,
    endpoint: &Endpoint,
    query: &Query,
) -> Result<Option<String>, ApiError> {
    let given = |name: &str| query.get(name).filter(|value| !value.is_empty());
    let require = |minor, name: &str| match given(name) {
        Some(_) => gap.require(minor, &format!("the parameter {name:?}")),
        None => Ok(()),
    };
    match endpoint {
        Endpoint::ContainerStop => require(42, "signal")?,
        Endpoint::ContainerWait if gap.lacks(42) => {
            let conditions = ["not-running", "next-exit", "removed"];
            if let Some(other) = given("condition").filter(|it| !conditions.contains(it)) {
                return Err(ApiError::bad_request(format!(
                    "invalid condition: {other:?}: expected one of {}",
                    conditions.join(", ")
                )));
            }
        }
        // Before 1.42 every stream is attached, regardless of the parameters.
        Endpoint::ContainerWebSocket if gap.imposes(42) => {
            let all = ["stdin", "stdout", "stderr"].into_iter();
            let with = |text: String, stream| Query::parse(Some(&text)).with(stream, "1");
            return Ok(Some(all.fold(query.with("stdin", "1"), with)));
        }
        Endpoint::ContainerWebSocket
            if query.loose_flag("stdout") != query.loose_flag("stderr") =>
        {
            gap.require(42, "attaching a WebSocket to only one of stdout and stderr")?;
        }
        Endpoint::ImageCreate if given("fromSrc").is_some() => {
            let architecture = given("platform").and_then(|it| it.split('/').nth(1));
            if architecture.is_some_and(|it| it != docker_arch()) {
                gap.require(42, "importing an image for another architecture")?;
            }
        }
        Endpoint::ImagePush => require(46, "platform")?,
        Endpoint::ImageHistory => require(48, "platform")?,
        Endpoint::ImageArchive => {
            require(48, "platform")?;
            if query.all("platform").count() > 1 {
                gap.require(52, "more than one \"platform\" parameter")?;
            }
        }
        Endpoint::ImageInspect => require(49, "platform")?,
        Endpoint::ImageRemove => require(50, "platforms")?,
        Endpoint::BuildPrune if gap.lacks(48) => {
            let amount = |name| given(name).filter(|bytes| *bytes != "0");
            for name in ["max-used-space", "min-free-space"] {
                if amount(name).is_some() {
                    require(48, name)?;
                }
            }
            return Ok(amount("reserved-space").map(|bytes| query.with("keep-storage", bytes)));
        }
        Endpoint::VolumeUpdate => gap.require(42, "updating a volume")?,
        // This handles an old client with a new engine. A new client with an old engine takes
        // several requests; see `docker-api/handlers/volumes/prune.rs`.
        Endpoint::VolumePrune if gap.imposes(42) => {
            let mut filters = Filters::read(query.get("filters"))?;
            if !filters.has("all") {
                filters.add("all", "true");
            }
            return Ok(Some(query.with("filters", &filters.to_json())));
        }
        _ => {}
    }
    Ok(None)
}

/// Rewrites `body` so that it means to the engine what it means to the client.
pub(crate) fn translate_body(
    gap: Gap,
    endpoint: &Endpoint,
    body: &mut Value,
) -> Result<(), ApiError> {
    match endpoint {
        Endpoint::ContainerCreate => container::translate(gap, body)?,
        Endpoint::NetworkConnect => {
            if let Some(settings) = at(body, &["EndpointConfig"]) {
                container::check_endpoint(gap, settings)?;
            }
        }
        Endpoint::NetworkCreate => {
            if at(body, &["EnableIPv4"]) == Some(&Value::Bool(false)) {
                gap.require(48, "EnableIPv4=false")?;
            }
            if gap.lacks(44) {
                *entry(body, &["CheckDuplicate"]) = true.into();
            }
        }
        Endpoint::VolumeCreate if is_set(body, &["ClusterVolumeSpec"]) => {
            gap.require(42, "ClusterVolumeSpec")?;
        }
        _ => {}
    }
    Ok(())
}

/// Returns the CPU architecture as `docker version` names it.
pub const fn docker_arch() -> &'static str {
    if cfg!(target_arch = "x86_64") {
        "amd64"
    } else if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        std::env::consts::ARCH
    }
}
