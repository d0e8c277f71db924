//! The API's listener and its lifetime.

mod dispatch;
mod response;
mod route;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use async_trait::async_trait;
use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::Caller;
use swarmr_http_server::InProcessClient;
use swarmr_http_server::connections::limits::Limits;
use swarmr_http_server::tls as listener;
use swarmr_http_server::tls::{ListenerSpec, TlsConnection, TlsFrontEnd};
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::tls::HandshakeOptions;
use swarmr_spec::kubernetes::CLUSTER_DOMAIN;
use swarmr_spec::namespace::{DEFAULT, NamespaceRoles, qualify};
use swarmr_spec::remote::ClientRole;
use tokio_util::task::TaskTracker;

use self::dispatch::Peer;
use crate::api::Api;
use crate::{error, maintenance};

/// The name in the audit log of the API's own writes.
const SYSTEM_USER: &str = "system:swarmr";

/// Each watch holds a connection, so the limits of streams leave room for other requests.
const SPEC: ListenerSpec = ListenerSpec {
    clients: "Kubernetes clients",
    settings: |cluster| {
        cluster
            .kubernetes_api()
            .map(|it| (it.port, cluster.certificate_names(&it.names)))
    },
    known: |role| {
        let scope = match role {
            ClientRole::Viewer => "for viewers",
            ClientRole::Operator => "for operators",
            ClientRole::Admin => "for admins",
        };
        Limits::new(scope, (1024, 512), (768, 384))
    },
    // A client of the connections is a node, which relays those of its pods. That of a stream is a pod.
    unknown: Limits::new("for service accounts", (4096, 3584), (3072, 256)),
};

/// Serves the Kubernetes API whenever the cluster's settings enable it, until the daemon stops.
pub async fn serve(mut context: RequestContext, docker: InProcessClient) {
    context.caller = Caller::Account {
        name: SYSTEM_USER.into(),
        role: ClientRole::Admin,
        namespaces: NamespaceRoles::default(),
        is_trusted: true,
        from: IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    let tasks = TaskTracker::new();
    let new_api = |stop| {
        Arc::new(Api::new(
            context.clone(),
            docker.clone(),
            tasks.clone(),
            stop,
        ))
    };
    let stop = context.shutdown.child_token();
    let maintaining = maintenance::run(new_api(stop.clone()));
    tasks.spawn_critical(stop.clone().run_until_cancelled_owned(maintaining));
    let open = |stop| {
        let api = new_api(stop);
        let preparing = maintenance::prepare(api.clone());
        tasks.spawn(api.stop.clone().run_until_cancelled_owned(preparing));
        api
    };
    listener::follow(context.clone(), tasks.clone(), SPEC, open).await;
    stop.cancel();
    tasks.close();
    tasks.wait().await;
}

#[async_trait]
impl TlsFrontEnd for Api {
    fn handshake_options(&self) -> HandshakeOptions {
        let state = self.local_state();
        let service = state.selector_service(&qualify(DEFAULT, "kubernetes"));
        let mut names = Vec::from_iter(service.and_then(|it| Some(it.address?.to_string())));
        names.extend(["localhost", "kubernetes", "kubernetes.default"].map(String::from));
        names.push("kubernetes.default.svc".to_owned());
        names.push(format!("kubernetes.default.svc.{CLUSTER_DOMAIN}"));
        let here = self.context.here().and_then(|id| state.node(id));
        let address = here.and_then(|node| node.addr.parse::<std::net::SocketAddr>().ok());
        names.extend(address.map(|it| it.ip().to_string()));
        HandshakeOptions {
            names,
            allows_tls12: true,
            ..HandshakeOptions::default()
        }
    }

    async fn serve(self: Arc<Self>, connection: TlsConnection) {
        let peer = Peer {
            certificate: connection.certificate,
            from: connection.from.ip(),
            revoked: connection.revoked.clone(),
        };
        let stop = self.stop.clone();
        let handler = move |request| Box::pin(dispatch::answer(self, peer, request));
        let refuse = |refusal| response::from_status(&error::from_listener_error(refusal));
        connection.serve(stop, refuse, handler).await;
    }
}
