//! Decodes and validates the parameters of a build. No error quotes a value that may be secret.

use serde_json::{Map, Value};
use swarmr_api_types::build::dockerfile::context_name;
use swarmr_api_types::build::{BuildRequest, CACHE_NAMESPACE_ARG, MAX_SECRET_BYTES, NamedContext};
use swarmr_http_server::error::ApiError;
use swarmr_spec::{build, image};

/// Other values of the engine's parameter have special meanings, or name files on the node.
const GIT_PREFIXES: [&str; 5] = ["https://", "http://", "git://", "ssh://", "git@"];
/// Without SSH, which may use the node's keys.
const CONTEXT_URL_PREFIXES: [&str; 3] = ["https://", "http://", "git://"];
const MAX_CONTEXTS: usize = 100;
/// Maximum size of the parameters that the engine takes in a URL. Encoding triples it at most, and
/// a URL has up to 64 KiB.
const MAX_QUERY_BYTES: usize = 20 << 10;

pub(crate) fn build(line: &[u8]) -> Result<BuildRequest, ApiError> {
    let mut deserializer = serde_json::Deserializer::from_slice(line);
    let request: BuildRequest =
        serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
            ApiError::bad_request(format!(
                "the first line of the body must be the build's parameters in JSON, but it has an \
                 unknown field or an invalid value at {}",
                error.path()
            ))
        })?;
    deserializer.end().map_err(|_| {
        ApiError::bad_request("a line break must separate the build's parameters from its context")
    })?;
    check_name(&request.name)?;
    check_options(&request)?;
    check_secrets(&request)?;
    check_contexts(&request)?;
    Ok(request)
}

/// Checks a name that an image is to get.
pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let problem = match image::check_reference(name) {
        Err(_) if name.is_empty() => "it is empty".to_owned(),
        Err(error) => error.to_string(),
        Ok(()) if name.contains('@') || image::repository(name) == "sha256" => {
            "the build determines the digest".to_owned()
        }
        Ok(()) if build::is_permanent_name(name) => {
            "swarmr gives each build a tag of this form itself".to_owned()
        }
        Ok(()) => return Ok(()),
    };
    Err(ApiError::bad_request(format!(
        "invalid image name {name:?}: {problem}"
    )))
}

fn check_options(request: &BuildRequest) -> Result<(), ApiError> {
    let url = &request.git_url;
    if !url.is_empty() && !GIT_PREFIXES.iter().any(|prefix| url.starts_with(prefix)) {
        return Err(ApiError::bad_request(format!(
            "invalid Git URL: it must start with {}",
            GIT_PREFIXES.join(", ")
        )));
    }
    let dockerfile = &request.dockerfile;
    if dockerfile.starts_with('/') || dockerfile.split('/').any(|part| part == "..") {
        return Err(ApiError::bad_request(format!(
            "invalid Dockerfile {dockerfile:?}: expected a relative path inside the context"
        )));
    }
    if !request.platform.is_empty() && request.parsed_platform().is_none() {
        return Err(ApiError::bad_request(format!(
            "invalid platform {:?}: expected one OS/ARCHITECTURE, such as linux/arm64",
            request.platform
        )));
    }
    if request.args.contains_key(CACHE_NAMESPACE_ARG) {
        return Err(ApiError::bad_request(format!(
            "the argument {CACHE_NAMESPACE_ARG} is set to the build's namespace: remove it"
        )));
    }
    let in_query = (
        &request.args,
        &request.labels,
        url,
        dockerfile,
        &request.target,
    );
    if serde_json::to_vec(&in_query).is_ok_and(|json| json.len() > MAX_QUERY_BYTES) {
        return Err(ApiError::bad_request(format!(
            "the build's arguments and labels exceed {} KiB: put large values into files or secrets",
            MAX_QUERY_BYTES >> 10
        )));
    }
    Ok(())
}

fn check_contexts(request: &BuildRequest) -> Result<(), ApiError> {
    if request.contexts.len() + request.bases.len() > MAX_CONTEXTS {
        return Err(ApiError::bad_request(format!(
            "the build reads more than {MAX_CONTEXTS} additional contexts and built images"
        )));
    }
    let invalid = |name: &str, expected: &str| {
        Err(ApiError::bad_request(format!(
            "invalid additional context {name:?}: expected {expected}"
        )))
    };
    for name in request.contexts.keys().chain(request.bases.keys()) {
        if image::check_reference(name).is_err() || *name != context_name(name) {
            return invalid(name, "a name like that of an image, in its shortest form");
        }
    }
    for (name, reference) in request.built_images() {
        if image::check_reference(reference).is_err() || image::digest(reference).is_none() {
            return invalid(name, "the reference of a build, NAME:TAG@ID");
        }
    }
    for (name, source) in &request.contexts {
        match source {
            _ if request.bases.contains_key(name) => return invalid(name, "no base of that name"),
            NamedContext::Image(reference) if image::check_reference(reference).is_err() => {
                return invalid(name, "the name of an image");
            }
            NamedContext::Url(url)
                if !CONTEXT_URL_PREFIXES.iter().any(|it| url.starts_with(it)) =>
            {
                let prefixes = CONTEXT_URL_PREFIXES.join(", ");
                return invalid(name, &format!("a URL that starts with {prefixes}"));
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_secrets(request: &BuildRequest) -> Result<(), ApiError> {
    for (id, secret) in &request.secrets {
        if secret.expose().is_none_or(|it| it.len() > MAX_SECRET_BYTES) {
            return Err(ApiError::bad_request(format!(
                "invalid secret {id:?}: expected at most {} KiB, encoded in base64",
                MAX_SECRET_BYTES >> 10
            )));
        }
    }
    for (registry, auth) in &request.registry_auth {
        let json = auth.expose().unwrap_or_default();
        if serde_json::from_slice::<Map<String, Value>>(&json).is_err() {
            return Err(ApiError::bad_request(format!(
                "invalid credentials for registry {registry:?}: expected Docker's AuthConfig as \
                 JSON, encoded in base64"
            )));
        }
    }
    Ok(())
}
