//! The Docker engine as a container runtime, accessed over its Unix socket.
//!
//! The client uses the newest API version that both sides support, and at least 1.41 (engine
//! 20.10). It negotiates again each time the engine returns, because the engine may have been
//! upgraded. Pure functions in `create_body` and `network_body` build the request bodies.
//!
//! `calls` implements the trait with `network`, `volumes`, `images`, `logs`, `probe` and `disruptions`.
//! `observe`, `exit` and `error` interpret the engine's responses, and `sandbox` generates the sandbox's image.

mod calls;
mod compose;
mod create_body;
mod directories;
mod disruptions;
mod error;
mod exit;
mod images;
mod logs;
mod mounts;
mod network;
mod network_body;
mod observe;
mod probe;
mod published_ports;
mod response;
mod sandbox;
mod settings;
mod standalone;
mod traffic;
mod volumes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bollard::API_DEFAULT_VERSION;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::confinement::Confinement;
use swarmr_state::objects::node::NodeDescription;

use directories::Directories;
use error::Call;

/// bollard's own timeout in seconds, set longer than any of the agent's deadlines.
const BOLLARD_TIMEOUT_S: u64 = 7 * 24 * 3600;
/// The oldest supported minor version of API 1.
const OLDEST_MINOR: usize = 41;
/// How long the results of a negotiation count as current. No engine restarts this quickly, and
/// each of its `/version` and `/info` responses costs several processes.
const FRESH_FOR: Duration = Duration::from_millis(500);

/// A Docker engine on this host. Clones share the connection.
#[derive(Debug, Clone)]
pub struct Docker {
    /// The socket path, without `unix://`.
    socket: String,
    client: Arc<ArcSwapOption<Client>>,
    /// Held while the sandbox image is imported. Each concurrent import would leave an unnamed image.
    importing: Arc<tokio::sync::Mutex<()>>,
    detector: Arc<tokio::sync::Mutex<disruptions::Detector>>,
}

/// A connection and its negotiated API version.
#[derive(Debug)]
struct Client {
    bollard: bollard::Docker,
    /// Minor version of API 1.
    minor: usize,
    /// Whether the engine uses its own nftables tables, which drop traffic that it did not publish.
    isolates_bridges: bool,
    /// Whether the engine's default settings let a container's log grow without limit.
    has_unbounded_logs: bool,
    confinement: Result<Confinement, String>,
    directories: Directories,
    /// The engine's description at `negotiated_at`.
    description: NodeDescription,
    negotiated_at: Instant,
}

impl Client {
    fn is_fresh(&self) -> bool {
        self.negotiated_at.elapsed() < FRESH_FOR
    }
}

impl Docker {
    /// Creates a client for a socket path, with or without `unix://`. Does not connect yet.
    pub fn new(socket: &str) -> Self {
        Self {
            socket: socket.strip_prefix("unix://").unwrap_or(socket).to_owned(),
            client: Arc::default(),
            importing: Arc::default(),
            detector: Arc::default(),
        }
    }

    /// Returns the cached client, or negotiates a version if there is none.
    async fn client(&self) -> Result<Arc<Client>, RuntimeError> {
        match self.client.load_full() {
            Some(client) => Ok(client),
            None => self.negotiate().await,
        }
    }

    /// Negotiates the API version and replaces the cached client.
    async fn negotiate(&self) -> Result<Arc<Client>, RuntimeError> {
        let failed = |error| error::runtime_error(Call::Other, error);
        let bollard = bollard::Docker::connect_with_unix(
            &self.socket,
            BOLLARD_TIMEOUT_S,
            API_DEFAULT_VERSION,
        )
        .map_err(failed)?
        .negotiate_version()
        .await
        .map_err(failed)?;
        let version = bollard.client_version();
        if version.major_version == 1 && version.minor_version < OLDEST_MINOR {
            return Err(RuntimeError::Refused(format!(
                "the engine at {} supports API {}.{}, but at least 1.{OLDEST_MINOR} (Docker 20.10) is required",
                self.socket, version.major_version, version.minor_version
            )));
        }
        let bollard = with_version_prefix(bollard);
        let settings = tokio::task::spawn_blocking(settings::find);
        let mut info = bollard.info().await.map_err(failed)?;
        let settings = settings.await.unwrap_or_default();
        let driver = info.firewall_backend.take().and_then(|it| it.driver);
        let client = Arc::new(Client {
            bollard,
            directories: Directories::find(&info).await,
            minor: version.minor_version,
            isolates_bridges: driver.is_some_and(|driver| driver.starts_with("nftables")),
            has_unbounded_logs: info.logging_driver.as_deref() == Some(logs::JSON_FILE)
                && !settings.limits_logs,
            confinement: Confinement::of_engine(
                &info.security_options.take().unwrap_or_default(),
                &info.docker_root_dir.take().unwrap_or_default(),
            ),
            description: NodeDescription {
                engine_dns: settings.name_servers,
                ..observe::description(info)
            },
            negotiated_at: Instant::now(),
        });
        self.client.store(Some(client.clone()));
        Ok(client)
    }
}

/// Adds the negotiated version to request paths, which bollard omits. Without it the engine assumes
/// its newest version, whose defaults and fields may differ.
fn with_version_prefix(bollard: bollard::Docker) -> bollard::Docker {
    let prefix = format!("/v{}/", bollard.client_version());
    bollard.with_request_modifier(move |mut request| {
        let mut uri = request.uri().clone().into_parts();
        let target = uri.path_and_query.as_ref().map_or("/", |it| it.as_str());
        if !target.starts_with(&prefix) {
            uri.path_and_query = format!("{prefix}{}", target.trim_start_matches('/'))
                .parse()
                .ok();
        }
        if let Ok(uri) = hyper::Uri::from_parts(uri) {
            *request.uri_mut() = uri;
        }
        request
    })
}
