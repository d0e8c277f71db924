//! The calls of the Engine API that build an image and name it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use swarmr_api_types::build::{BuildRequest, CACHE_NAMESPACE_ARG};
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_io::credential;
use swarmr_spec::service::Platform;
use swarmr_spec::{Digest, build};

use super::session::{self, Session};
use super::{
    BuildContext, BuildJob, EventSender, Image, MAX_MESSAGE_BYTES, Progress, failed, parse_id,
    successful_lines,
};
use crate::engine::{Engine, boxed, empty};

/// Deadline for inspecting or tagging the image.
const CALL_DEADLINE: Duration = Duration::from_secs(60);
/// The `id` of the messages whose `aux` is BuildKit's progress.
const TRACE: &str = "moby.buildkit.trace";
/// The starts of BuildKit's errors that describe its internals instead of the cause.
const ERROR_PREFIXES: [&str; 3] = [
    "failed to solve with frontend dockerfile.v0: ",
    "failed to create LLB definition: ",
    "failed to load LLB: ",
];

/// One message of the response to `POST /build`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BuildMessage {
    id: String,
    /// Output of the classic builder.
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
    Base64(String),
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

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedImage {
    os: String,
    architecture: String,
}

pub(super) async fn build(
    engine: &Engine,
    job: Arc<BuildJob>,
    context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let request = &job.request;
    let session = Session::open(engine, job.clone()).await?;
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
    if session.is_none() {
        if !request.secrets.is_empty() {
            return Err(ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "build secrets need BuildKit, which the node's engine lacks: build on a node with \
                 Docker 20.10 or later",
            ));
        }
        headers.insert("x-registry-config", registry_config(&job).await?);
    }
    let query = query(request, session.as_ref()).map_err(reply::unencodable)?;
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
        match message.aux {
            Some(Auxiliary::Base64(status)) if message.id == TRACE => {
                // Progress that cannot be decoded does not affect the image.
                let status = STANDARD.decode(status).unwrap_or_default();
                progress.add_status(&status);
            }
            // The classic builder also reports the images of earlier stages.
            Some(Auxiliary::Image { id: built }) => id = Some(built),
            _ => {}
        }
        let reported = message.error_detail.map(|detail| detail.message);
        error = error.or(reported).or(message.error);
        for event in progress.take_events() {
            events.send(event).await;
        }
    }
    for event in progress.finish() {
        events.send(event).await;
    }
    if let Some(error) = error {
        return Err(failed(explain(&error)));
    }
    let id = id.ok_or_else(|| engine.broken("the build ended without an image"))?;
    name_image(engine, parse_id(engine, &id)?, &request.name).await
}

/// Returns the query of `POST /build`. It has no tag, so that a build that fails moves none.
fn query(request: &BuildRequest, session: Option<&Session>) -> serde_json::Result<String> {
    let mut args = request.args.clone();
    if session.is_some() {
        args.insert(CACHE_NAMESPACE_ARG.to_owned(), request.namespace.clone());
    }
    let args = serde_json::to_string(&args)?;
    let labels = serde_json::to_string(&request.labels)?;
    let flag = |is_set: bool| if is_set { "1" } else { "" };
    let parameters = [
        ("version", if session.is_some() { "2" } else { "1" }),
        ("session", session.map_or("", Session::id)),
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
    let mut value = HeaderValue::try_from(URL_SAFE.encode(json))
        .map_err(|_| ApiError::bad_request("the registry credentials do not fit a header"))?;
    value.set_sensitive(true);
    Ok(value)
}

fn explain(mut error: &str) -> String {
    for prefix in ERROR_PREFIXES {
        error = error.strip_prefix(prefix).unwrap_or(error);
    }
    if error.ends_with("subdir not supported yet") {
        return "this engine cannot build a subdirectory of a Git repository: upgrade it to Docker \
                23 or later, or build from a checkout"
            .to_owned();
    }
    error.to_owned()
}

/// Gives the image its permanent name and then `name`.
async fn name_image(engine: &Engine, id: Digest, name: &str) -> Result<Image, ApiError> {
    let inspected = call(engine, Method::GET, &format!("/images/{id}/json")).await?;
    let inspected: InspectedImage =
        serde_json::from_value(inspected).map_err(|error| engine.broken(error))?;
    for name in [build::permanent_name(name, id).as_str(), name] {
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
        let path = format!(
            "/images/{id}/tag?repo={}&tag={}",
            encode(repository),
            encode(tag)
        );
        call(engine, Method::POST, &path).await?;
    }
    let platform = Platform {
        architecture: inspected.architecture,
        os: inspected.os,
    };
    Ok(Image { id, platform })
}

async fn call(engine: &Engine, method: Method, path: &str) -> Result<Value, ApiError> {
    let response = engine.ask(method, path, HeaderMap::new(), CALL_DEADLINE);
    match response.await? {
        (status, value) if status.is_success() => Ok(value),
        (status, value) => Err(engine_message(status, &value)),
    }
}
