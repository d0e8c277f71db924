//! Builds an image with `POST /build`, on an engine without BuildKit.

use std::collections::BTreeMap;

use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Deserialize;
use serde_json::Value;
use swarmr_api_types::build::BuildRequest;
use swarmr_api_types::uri::encode;
use swarmr_engine_client::{Engine, boxed};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::hop::empty;
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_io::credential;
use swarmr_spec::Digest;

use super::{
    BuildContext, BuildJob, EventSender, MAX_MESSAGE_BYTES, Progress, failed, images, memory,
    parse_id, session, successful_lines, unsupported,
};

/// One message of the response to `POST /build`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BuildMessage {
    stream: String,
    aux: Option<Auxiliary>,
    #[serde(rename = "errorDetail")]
    error_detail: Option<ErrorDetail>,
    /// Newer engines leave this out.
    error: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Auxiliary {
    Image {
        #[serde(rename = "ID")]
        id: String,
    },
    Other(serde::de::IgnoredAny),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorDetail {
    message: String,
}

pub(super) async fn build(
    engine: &Engine,
    job: &BuildJob,
    context: BuildContext,
    events: &EventSender,
) -> Result<Digest, ApiError> {
    let request = &job.request;
    check_features(request)?;
    check_bases(engine, request).await?;
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
    headers.insert("x-registry-config", registry_config(job).await?);
    let query = query(request).map_err(reply::unencodable)?;
    let uri = engine.versioned(ApiVersion::OURS, "/build", Some(&query));
    let uri = uri.await?;
    let body = if request.git_url.is_empty() {
        context.into_body(None)
    } else {
        empty()
    };
    let call = engine.request(Method::POST, &uri, headers, body)?;
    let response = boxed(engine.send(call).await?);
    let mut lines = successful_lines(engine, response).await?;

    let mut progress = Progress::default();
    let mut id = None;
    let mut error = None;
    loop {
        let line = lines.next_line(MAX_MESSAGE_BYTES).await;
        let Some(line) = line.map_err(|error| engine.broken(error))? else {
            break;
        };
        let message: BuildMessage = engine.parse(&line)?;
        progress.add_text(&message.stream);
        // The images of earlier stages are reported too.
        if let Some(Auxiliary::Image { id: built }) = message.aux {
            id = Some(built);
        }
        let reported = message.error_detail.map(|detail| detail.message);
        error = error.or(reported).or(message.error);
        events.send_all(progress.take_events()).await;
    }
    events.send_all(progress.finish()).await;
    if let Some(error) = error {
        return Err(failed(error));
    }
    let id = id.ok_or_else(|| engine.broken("the build ended without an image"))?;
    check_bases(engine, request).await?;
    parse_id(engine, &id)
}

fn check_features(request: &BuildRequest) -> Result<(), ApiError> {
    let feature = if !request.secrets.is_empty() {
        "build secrets"
    } else if !request.ssh.is_empty() {
        "builds with SSH"
    } else if !request.contexts.is_empty() {
        "additional contexts"
    } else {
        return Ok(());
    };
    Err(unsupported(format!(
        "{feature} need BuildKit, which the node's engine lacks: build on a node with Docker 23 or later"
    )))
}

/// The Dockerfile passes through unchanged, so its bases are checked instead of pinned.
async fn check_bases(engine: &Engine, request: &BuildRequest) -> Result<(), ApiError> {
    for (name, reference) in &request.bases {
        images::check_built(engine, name, reference).await?;
    }
    Ok(())
}

/// Returns the query of `POST /build`. It has no tag, so that a build that fails moves none.
fn query(request: &BuildRequest) -> serde_json::Result<String> {
    let memory = memory::initial_limit().map(|it| it.to_string());
    let args = serde_json::to_string(&request.args)?;
    let labels = serde_json::to_string(&request.labels)?;
    let flag = |is_set: bool| if is_set { "1" } else { "" };
    let parameters = [
        ("version", "1"),
        ("memory", memory.as_deref().unwrap_or_default()),
        ("dockerfile", request.dockerfile.as_str()),
        ("remote", request.git_url.as_str()),
        ("target", request.target.as_str()),
        ("platform", request.platform.as_str()),
        ("buildargs", args.as_str()),
        ("labels", labels.as_str()),
        ("nocache", flag(request.no_cache)),
        ("pull", flag(request.pull)),
        ("forcerm", "1"),
    ];
    let given = parameters.iter().filter(|(_, value)| !value.is_empty());
    let pairs = given.map(|(name, value)| format!("{name}={}", encode(value)));
    Ok(pairs.collect::<Vec<_>>().join("&"))
}

/// Returns all credentials in one header, because the classic builder cannot ask for them.
async fn registry_config(job: &BuildJob) -> Result<HeaderValue, ApiError> {
    let mut config: BTreeMap<&str, Value> = BTreeMap::new();
    let with_login = job.request.registry_auth.keys();
    for registry in with_login.chain(job.credential_helpers.keys()) {
        let auth = session::auth_config(job, registry).await?;
        if let Some(auth) = auth.and_then(|auth| serde_json::from_slice(&auth).ok()) {
            config.insert(credential::server(registry), auth);
        }
    }
    let json = serde_json::to_vec(&config).map_err(reply::unencodable)?;
    images::credentials_header(&json)
}
