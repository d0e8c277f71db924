//! The mutual TLS listener for remote clients of Docker's API and the web UI.

mod session;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use swarmr_http_server::connections::limits;
use swarmr_net::tls::{HandshakeOptions, PublicCertificate};
use tokio_util::task::TaskTracker;

pub(crate) use self::session::{Peer, answer};
use super::{RequestSource, Server, ui};
use swarmr_http_server::tls::{self as listener, ListenerSpec, TlsConnection, TlsFrontEnd};

/// Idle timeout for a connection without a known client certificate. It is short, because such a
/// client only needs to receive its error response.
const UNAUTHENTICATED_DEADLINE: Duration = Duration::from_secs(5);

const SPEC: ListenerSpec = ListenerSpec {
    clients: "remote clients",
    settings: |cluster| {
        cluster
            .remote_api()
            .map(|it| (it.port, cluster.certificate_names(&it.names)))
    },
    known: limits::remote,
    unknown: limits::BROWSERS,
};

/// Reconciles the listener with the cluster's settings until the server shuts down.
pub(crate) async fn follow(api: Arc<Server>, tasks: TaskTracker) {
    listener::follow(api.request.clone(), tasks, SPEC, move |_| api.clone()).await;
}

#[async_trait]
impl TlsFrontEnd for Server {
    fn handshake_options(&self) -> HandshakeOptions {
        let state = self.control.local_state();
        let public = state.ui_host().and_then(|host| {
            let issued = state.route_certificate(host)?.issued.as_ref()?;
            Some(PublicCertificate {
                host: host.to_owned(),
                pem: issued.pem().expose().to_vec(),
            })
        });
        HandshakeOptions {
            // Browsers reach a tunnel by this name.
            names: vec!["localhost".to_owned()],
            directory: self.control.certificate_directory(),
            public,
            ..HandshakeOptions::default()
        }
    }

    fn admits_without_certificate(&self, from: SocketAddr) -> bool {
        let expects_browsers = ui::has_users(self) || self.front.has_guests(self.control.now());
        if !expects_browsers {
            tracing::info!(%from, "rejected a client: it has no certificate, and the web UI has no user, session or sign-in link");
        }
        expects_browsers
    }

    async fn serve(self: Arc<Self>, connection: TlsConnection) {
        let idle = if connection.is_known {
            super::IDLE_DEADLINE
        } else {
            UNAUTHENTICATED_DEADLINE
        };
        let source = RequestSource::Remote(Peer {
            id: connection.certificate,
            from: connection.from,
        });
        super::connection(self, connection.stream, connection.slot, source, idle).await;
    }
}
