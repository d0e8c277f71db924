//! `/_ping`, `/version` and `/info`: the engine's responses with the cluster's data added. If the
//! engine does not respond, they report what the host itself can provide.

use std::time::Duration;

use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue, PRAGMA};
use hyper::{Method, Response, StatusCode};
use serde_json::{Map, Value, json};
use swarmr_api_types as wire;
use swarmr_api_types::EngineVersion;
use swarmr_api_types::namespace::NAMESPACE_HEADER;
use swarmr_api_types::version::{Component, Platform};
use swarmr_engine_client::versions::request::docker_arch;
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_spec::ClusterSpec;
use swarmr_spec::remote::ClusterExtension;
use swarmr_spec::service::Labels;

use crate::HandlerResult;
use crate::context::Api;

/// Deadline for the engine's response, which `docker info` waits for. A busy engine is slow.
const ENGINE_DEADLINE: Duration = Duration::from_secs(5);
const OUR_VERSION: &str = env!("CARGO_PKG_VERSION");

pub(crate) fn ping(api: &Api, method: &Method) -> HandlerResult {
    let body = if method == Method::HEAD { "" } else { "OK" };
    let mut response = Response::new(reply::whole(body));
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static("no-cache, no-store, must-revalidate"),
    );
    headers.insert(PRAGMA, HeaderValue::from_static("no-cache"));
    if let Some(Ok(namespace)) = api.caller.only_namespace().map(HeaderValue::from_str) {
        headers.insert(NAMESPACE_HEADER, namespace);
    }
    Ok(response)
}

pub(crate) async fn version(api: &Api) -> HandlerResult {
    let engine = query_engine(api, "/version")
        .await
        .ok()
        .and_then(|value| serde_json::from_value::<EngineVersion>(value).ok());
    reply::ok(&merged_version(engine))
}

pub(crate) async fn info(api: &Api) -> HandlerResult {
    let engine = query_engine(api, "/info").await;
    let mut swarm = wire::info::render(
        &api.control.standing(),
        &api.control.local_state(),
        &api.control.consensus(),
    );
    let mut info = match engine {
        Ok(Value::Object(info)) => info,
        Ok(_) => fallback_info("the engine's response is not a JSON object"),
        Err(reason) => fallback_info(&reason),
    };
    if api.caller.namespaces().is_some() {
        info = redacted_info(info);
        if let Some(cluster) = &mut swarm.cluster {
            cluster.spec = redacted_spec(&cluster.spec);
        }
    }
    let swarm = serde_json::to_value(&swarm).unwrap_or_default();
    info.insert("Swarm".to_owned(), swarm);
    reply::ok(&info)
}

/// Keeps only what describes the host. The rest counts the containers and images of all namespaces,
/// or shows the engine's configuration, which can hold the credentials of a proxy.
fn redacted_info(mut info: Map<String, Value>) -> Map<String, Value> {
    const HOST_FIELDS: [&str; 10] = [
        "Architecture",
        "IndexServerAddress",
        "KernelVersion",
        "MemTotal",
        "NCPU",
        "Name",
        "OSType",
        "OSVersion",
        "OperatingSystem",
        "ServerVersion",
    ];
    info.retain(|key, _| HOST_FIELDS.contains(&key.as_str()));
    let mut redacted_info = fallback_info("");
    redacted_info.remove("Warnings");
    redacted_info.extend(info);
    redacted_info
}

/// Removes the cluster's labels, and of swarmr's own settings all but those of routes.
fn redacted_spec(spec: &ClusterSpec) -> ClusterSpec {
    let swarmr = spec.swarmr.as_ref().map(|extension| ClusterExtension {
        routing: extension.routing.clone(),
        ..ClusterExtension::default()
    });
    ClusterSpec {
        labels: Labels::new(),
        swarmr,
        ..spec.clone()
    }
}

async fn query_engine(api: &Api, path: &str) -> Result<Value, String> {
    match api
        .engine
        .ask(Method::GET, path, HeaderMap::new(), ENGINE_DEADLINE)
        .await
    {
        Ok((StatusCode::OK, value)) => Ok(value),
        Ok((status, _)) => Err(format!("the Docker engine returned {status}")),
        Err(error) => Err(error.to_string()),
    }
}

/// Lists swarmr's version above the engine's components, or alone if there is no engine.
fn merged_version(engine: Option<EngineVersion>) -> EngineVersion {
    let mut version = engine.unwrap_or_else(|| EngineVersion {
        version: OUR_VERSION.to_owned(),
        os: "linux".to_owned(),
        arch: docker_arch().to_owned(),
        kernel_version: kernel_version(),
        ..EngineVersion::default()
    });
    version.api_version = ApiVersion::OURS.to_string();
    version.min_api_version = ApiVersion::OLDEST.to_string();
    version.platform = Platform {
        name: format!("swarmr {OUR_VERSION}"),
    };
    let details = [
        ("ApiVersion", ApiVersion::OURS.to_string()),
        ("MinAPIVersion", ApiVersion::OLDEST.to_string()),
        ("GitCommit", swarmr_io::build_info::commit().to_owned()),
        ("Os", "linux".to_owned()),
        ("Arch", docker_arch().to_owned()),
    ];
    version.components.insert(
        0,
        Component {
            name: "swarmr".to_owned(),
            version: OUR_VERSION.to_owned(),
            details: details
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        },
    );
    version
}

/// Builds the `/info` response when the engine is unavailable.
fn fallback_info(reason: &str) -> Map<String, Value> {
    let hostname = nix::unistd::gethostname()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let host = json!({
        "KernelVersion": kernel_version(),
        "OperatingSystem": "linux",
        "OSVersion": "",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "NCPU": cpus,
        "MemTotal": memory_bytes(),
        "Name": hostname,
        "ServerVersion": format!("swarmr {OUR_VERSION}"),
        "Warnings": [format!("WARNING: {reason}")]
    });
    let capabilities = json!({
        "MemoryLimit": true,
        "SwapLimit": true,
        "CpuCfsPeriod": true,
        "CpuCfsQuota": true,
        "CPUShares": true,
        "CPUSet": true,
        "PidsLimit": true,
        "IPv4Forwarding": true,
        "Debug": false,
        "OomKillDisable": false,
        "ExperimentalBuild": false,
        "LiveRestoreEnabled": false
    });
    let engine = json!({
        "ID": "",
        "Containers": 0,
        "ContainersRunning": 0,
        "ContainersPaused": 0,
        "ContainersStopped": 0,
        "Images": 0,
        "Driver": "",
        "DriverStatus": [],
        "Plugins": {"Volume": [], "Network": ["overlay"], "Authorization": null, "Log": []},
        "LoggingDriver": "",
        "CgroupDriver": "",
        "IndexServerAddress": "",
        "RegistryConfig": null,
        "GenericResources": null,
        "DockerRootDir": "",
        "HttpProxy": "",
        "HttpsProxy": "",
        "NoProxy": "",
        "Labels": [],
        "Runtimes": {},
        "DefaultRuntime": "",
        "Isolation": "",
        "InitBinary": "",
        "ContainerdCommit": {"ID": ""},
        "RuncCommit": {"ID": ""},
        "InitCommit": {"ID": ""},
        "SecurityOptions": []
    });
    [host, capabilities, engine]
        .into_iter()
        .filter_map(|part| match part {
            Value::Object(part) => Some(part),
            _ => None,
        })
        .flatten()
        .collect()
}

fn kernel_version() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease")
        .map(|text| text.trim().to_owned())
        .unwrap_or_default()
}

fn memory_bytes() -> u64 {
    std::fs::read_to_string("/proc/meminfo")
        .ok()
        .and_then(|text| {
            let line = text
                .lines()
                .find_map(|line| line.strip_prefix("MemTotal:"))?;
            line.trim()
                .trim_end_matches("kB")
                .trim()
                .parse::<u64>()
                .ok()
        })
        .map_or(0, |kib| kib * 1024)
}
