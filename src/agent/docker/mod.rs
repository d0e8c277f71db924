//! A real container engine: Docker's, over its unix socket.
//!
//! Speaks the newest API version that both sides know, 1.41 (engine 20.10) at least, and asks
//! anew each time the engine comes back: it may have been upgraded. Bodies of requests are
//! rendered by pure functions in `create_body` and `network_body`.

mod calls;
mod create_body;
mod dns_setting;
mod error;
mod exit;
mod images;
mod mounts;
mod network;
mod network_body;
mod observe;
mod standalone;
mod volumes;

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use bollard::API_DEFAULT_VERSION;

use super::Confinement;
use super::runtime::RuntimeError;
use error::Call;

/// What bollard's own timer is set to, in seconds: more than any deadline of ours.
const NEVER_S: u64 = 7 * 24 * 3600;
/// The oldest minor version of API 1 that is enough.
const OLDEST_MINOR: usize = 41;

/// A Docker engine on this machine. Clones share its connection.
#[derive(Debug, Clone)]
pub struct Docker {
    /// Without `unix://`.
    socket: String,
    client: Arc<ArcSwapOption<Client>>,
}

/// A connection and the API version it speaks.
#[derive(Debug)]
struct Client {
    bollard: bollard::Docker,
    /// Minor version of API 1.
    minor: usize,
    /// The engine filters by tables of its own, which drop what it did not publish itself.
    is_fenced: bool,
    /// The engine's `dns` setting.
    dns: Vec<IpAddr>,
    confinement: Result<Confinement, String>,
}

impl Docker {
    /// The engine behind a socket: a path, or `unix://` and a path. Nothing is asked of it yet.
    pub fn new(socket: &str) -> Self {
        Self {
            socket: socket.strip_prefix("unix://").unwrap_or(socket).to_owned(),
            client: Arc::default(),
        }
    }

    /// A client that speaks the engine's version.
    async fn client(&self) -> Result<Arc<Client>, RuntimeError> {
        match self.client.load_full() {
            Some(client) => Ok(client),
            None => self.negotiate().await,
        }
    }

    /// Asks the engine for its version, whatever was agreed before.
    async fn negotiate(&self) -> Result<Arc<Client>, RuntimeError> {
        let failed = |error| error::runtime_error(Call::Other, error);
        let bollard =
            bollard::Docker::connect_with_unix(&self.socket, NEVER_S, API_DEFAULT_VERSION)
                .map_err(failed)?
                .negotiate_version()
                .await
                .map_err(failed)?;
        let version = bollard.client_version();
        if version.major_version == 1 && version.minor_version < OLDEST_MINOR {
            return Err(RuntimeError::Refused(format!(
                "the engine at {} speaks API {}.{}, at least 1.{OLDEST_MINOR} (Docker 20.10) is \
                 needed",
                self.socket, version.major_version, version.minor_version
            )));
        }
        let bollard = with_version_prefix(bollard);
        let info = bollard.info().await.map_err(failed)?;
        let driver = info.firewall_backend.and_then(|backend| backend.driver);
        let dns = tokio::task::spawn_blocking(dns_setting::find).await;
        let client = Arc::new(Client {
            bollard,
            minor: version.minor_version,
            is_fenced: driver.is_some_and(|driver| driver.starts_with("nftables")),
            dns: dns.unwrap_or_default(),
            confinement: Confinement::of_engine(
                &info.security_options.unwrap_or_default(),
                &info.docker_root_dir.unwrap_or_default(),
            ),
        });
        self.client.store(Some(client.clone()));
        Ok(client)
    }
}

/// bollard negotiates a version but leaves it out of the path. An engine then reads the request as
/// one of its newest version, whose defaults and fields may have changed.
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
