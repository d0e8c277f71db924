//! The calls of the Engine API about the images that a build reads and makes.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use swarmr_api_types::uri::encode;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_spec::service::Platform;
use swarmr_spec::{Digest, build, image};

use super::{BuildJob, Image, failed, parse_id, session};

const CALL_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedImage {
    os: String,
    architecture: String,
}

/// Gives the image its permanent name and then `name`.
pub(super) async fn name_image(engine: &Engine, id: Digest, name: &str) -> Result<Image, ApiError> {
    let inspected = get(engine, &format!("/images/{id}/json")).await?;
    let inspected: InspectedImage =
        serde_json::from_value(inspected).map_err(|error| engine.broken(error))?;
    for name in [build::permanent_name(name, id).as_str(), name] {
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
        let path = format!(
            "/images/{id}/tag?repo={}&tag={}",
            encode(repository),
            encode(tag)
        );
        call(engine, Method::POST, &path, HeaderMap::new()).await?;
    }
    let platform = Platform {
        architecture: inspected.architecture,
        os: inspected.os,
    };
    Ok(Image { id, platform })
}

/// Returns the permanent name of an earlier build, which no other build can take.
pub(super) async fn find_built(engine: &Engine, reference: &str) -> Result<String, ApiError> {
    let (name, id) = reference.split_once('@').unwrap_or_default();
    let name = build::permanent_name(name, parse_id(engine, id)?);
    check_built(engine, &name, reference).await?;
    Ok(name)
}

/// Checks that `name` is the image of the earlier build `reference`.
pub(super) async fn check_built(
    engine: &Engine,
    name: &str,
    reference: &str,
) -> Result<(), ApiError> {
    let id = match get(engine, &format!("/images/{name}/json")).await {
        Ok(inspected) => inspected["Id"].as_str().and_then(|it| it.parse().ok()),
        Err(error) if error.status == StatusCode::NOT_FOUND => None,
        Err(error) => return Err(error),
    };
    if id == image::digest(reference) {
        return Ok(());
    }
    Err(failed(format!(
        "the base image {name} was removed or replaced on the builder: run the command again"
    )))
}

/// Returns `name` with the digest that it has in its registry now.
pub(super) async fn resolve_in_registry(
    engine: &Engine,
    job: &BuildJob,
    name: &str,
) -> Result<String, ApiError> {
    if name.contains('@') {
        return Ok(name.to_owned());
    }
    let mut headers = HeaderMap::new();
    if let Some(auth) = session::auth_config(job, image::registry(name)).await? {
        headers.insert("x-registry-auth", credentials_header(&auth)?);
    }
    let path = format!("/distribution/{}/json", image::familiar(name));
    let found = call(engine, Method::GET, &path, headers).await;
    let found =
        found.map_err(|error| failed(format!("cannot pull {name}: {}", error.body.message)))?;
    let digest = found["Descriptor"]["digest"].as_str().unwrap_or_default();
    Ok(format!("{name}@{}", parse_id(engine, digest)?))
}

pub(super) fn credentials_header(json: &[u8]) -> Result<HeaderValue, ApiError> {
    let mut value = HeaderValue::try_from(URL_SAFE.encode(json))
        .map_err(|_| ApiError::bad_request("the registry credentials do not fit a header"))?;
    value.set_sensitive(true);
    Ok(value)
}

pub(super) async fn get(engine: &Engine, path: &str) -> Result<Value, ApiError> {
    call(engine, Method::GET, path, HeaderMap::new()).await
}

async fn call(
    engine: &Engine,
    method: Method,
    path: &str,
    headers: HeaderMap,
) -> Result<Value, ApiError> {
    match engine.ask(method, path, headers, CALL_DEADLINE).await? {
        (status, value) if status.is_success() => Ok(value),
        (status, value) => Err(engine_message(status, &value)),
    }
}
