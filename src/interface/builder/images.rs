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

use super::{BuildJob, EventSender, Image, failed, parse_id, session};

const CALL_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedImage {
    os: String,
    architecture: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListedContainer {
    id: String,
    image: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct InspectedContainer {
    config: ContainerConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ContainerConfig {
    image: String,
}

/// Gives the image its permanent name, and then `name` unless Docker Compose uses that. Compose would
/// otherwise replace its containers with the build, which is not meant for them.
pub(super) async fn name_image(
    engine: &Engine,
    id: Digest,
    name: &str,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let inspected = get(engine, &format!("/images/{id}/json")).await?;
    let inspected: InspectedImage =
        serde_json::from_value(inspected).map_err(|error| engine.broken(error))?;
    let permanent = build::permanent_name(name, id);
    let mut names = vec![permanent.as_str()];
    if is_used_by_compose(engine, name).await? {
        let line = format!(
            "{name} is left as it is, because containers of Docker Compose use it; this build is {permanent}"
        );
        events.output(line).await;
    } else {
        names.push(name);
    }
    for name in names {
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

async fn is_used_by_compose(engine: &Engine, name: &str) -> Result<bool, ApiError> {
    let filters = serde_json::json!({"label": ["com.docker.compose.container-number"]});
    let path = format!(
        "/containers/json?all=1&filters={}",
        encode(&filters.to_string())
    );
    let listed = get(engine, &path).await?;
    let listed: Vec<ListedContainer> = serde_json::from_value(listed).unwrap_or_default();
    for container in listed {
        let mut used = container.image;
        // The list has the ID in place of a tag that has moved since.
        if used.starts_with("sha256:") {
            let id = container.id;
            let inspected = get(engine, &format!("/containers/{id}/json")).await;
            let inspected: InspectedContainer =
                serde_json::from_value(inspected.unwrap_or_default()).unwrap_or_default();
            used = inspected.config.image;
        }
        if !used.contains('@') && image::familiar(&used) == image::familiar(name) {
            return Ok(true);
        }
    }
    Ok(false)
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
