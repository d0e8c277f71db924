//! Remote clients over TLS, each with a certificate and a role.

mod builds;
mod namespaces;
mod objects;
mod roles;

use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use swarmr_client::{Client, ClientError, Identity};
use swarmr_net::identity::{Ca, NodeKey, Role};
use swarmr_spec::remote::{ClusterExtension, RemoteApi};
use swarmr_spec::{ClusterSpec, TaskId};
use swarmr_state::objects::cluster::Authority;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, WAIT_LIMIT};

const HOST: &str = "127.0.0.1";
const HOUR: Duration = Duration::from_secs(3600);

/// A manager that also listens on TCP.
pub(crate) struct RemoteManager {
    pub(crate) server: Server,
    pub(crate) port: u16,
    ca: Ca,
    engine: FakeEngine,
    recorded: Recorded,
}

impl RemoteManager {
    pub(crate) async fn start() -> Self {
        let recorded = Recorded::load("api-1.41");
        let ca = Ca::create(&recorded.cluster.to_string(), SystemTime::now()).unwrap();
        let authority = Authority {
            root_pem: ca.root_pem().to_owned(),
            key_pem: ca.key_pem(),
        };
        // The port stays free unless the kernel hands it to another process first.
        let port = {
            let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            free.local_addr().unwrap().port()
        };
        let own = ClusterExtension {
            remote_api: Some(RemoteApi {
                port,
                names: Vec::new(),
            }),
            operator_mounts: vec!["/mnt/shared".to_owned()],
            ..ClusterExtension::default()
        };
        let spec = ClusterSpec {
            swarmr: Some(own),
            ..ClusterSpec::default()
        };
        let engine = FakeEngine::start().await;
        let control = FakeControl::with_authority(&recorded, authority, spec);
        let server = Server::start(control, engine.address());
        let listens = async {
            while TcpStream::connect((HOST, port)).await.is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(WAIT_LIMIT, listens).await.unwrap();
        Self {
            server,
            port,
            ca,
            engine,
            recorded,
        }
    }

    /// Creates a client with this role, as an admin would.
    pub(crate) async fn client(&self, role: &str) -> Client {
        let client_spec =
            json!({"Name": format!("the-{role}"), "Role": role, "Lifetime": 3_600_000_000_000_i64});
        let created = self.server.post("/swarmr/v1/clients", &client_spec).await;
        let created = created.expect(201).json();
        let pem = |field: &str| created[field].as_str().unwrap().to_owned();
        self.client_with_identity(&pem("Ca"), &pem("Certificate"), &pem("Key"))
    }

    fn client_with_identity(&self, ca: &str, certificate: &str, key: &str) -> Client {
        let identity = Identity {
            ca: ca.into(),
            certificate: certificate.into(),
            key: key.into(),
        };
        Client::remote(HOST, self.port, &identity, "test").unwrap()
    }

    /// Creates a service with one task on this node, and returns its container's ID.
    async fn service(&self, spec: &Value) -> String {
        let created = self.server.post("/services/create", spec).await.expect(201);
        let id = created.json()["ID"].as_str().unwrap().parse().unwrap();
        let node = self.recorded.node;
        let control = &self.server.control;
        let task = control.run_task(id, Slot::Replica(1), node, TaskState::Running);
        let container = container(task);
        let labels = json!({"com.docker.swarm.task.id": task.to_string(),
            "io.swarmr.cluster": self.recorded.cluster.to_string()});
        self.engine.add_container(&container, 1, &labels);
        container
    }
}

/// Returns the container ID that the fake manager gives a task.
fn container(task: TaskId) -> String {
    format!("{:064x}", task.bits())
}

/// Returns the status and message of an error response, or status 0 on success.
fn refused<T>(response: Result<T, ClientError>) -> (u16, String) {
    match response {
        Ok(_) => (0, String::new()),
        Err(ClientError::Refused {
            status, message, ..
        }) => (status.as_u16(), message),
        Err(error) => panic!("{error:?}"),
    }
}

#[tokio::test]
async fn removed_client_is_locked_out_at_once() {
    let remote = RemoteManager::start().await;
    let client = remote.client("viewer").await;
    let other = remote.client("admin").await;
    let mut events = client.stream("/events").await.unwrap();
    let removed = remote
        .server
        .http_request("DELETE", "/swarmr/v1/clients/the-viewer", "");
    removed.await.expect(204);
    // Open streams are closed, and new requests are rejected.
    let end = async { while let Ok(Some(_)) = events.next().await {} };
    timeout(WAIT_LIMIT, end).await.unwrap();
    let (status, message) = refused(client.ping().await);
    assert_eq!(status, 403, "{message}");
    assert!(message.contains("no longer valid"), "{message}");
    other.ping().await.unwrap();
}

#[tokio::test]
async fn unknown_clients_are_rejected() {
    let remote = RemoteManager::start().await;
    let now = SystemTime::now();
    let cluster = remote.recorded.cluster.to_string();
    let root = remote.ca.root_pem();

    let mut plain = TcpStream::connect((HOST, remote.port)).await.unwrap();
    plain
        .write_all(b"GET /_ping HTTP/1.1\r\nHost: a\r\n\r\n")
        .await
        .unwrap();
    let mut response = Vec::new();
    // The connection is reset or closed, with at most a TLS alert.
    drop(
        timeout(WAIT_LIMIT, plain.read_to_end(&mut response))
            .await
            .unwrap(),
    );
    assert!(!response.starts_with(b"HTTP"), "{response:?}");

    let foreign = Ca::create(&cluster, now).unwrap();
    let foreign = foreign
        .issue_client("a", &cluster, now, now + HOUR)
        .unwrap();
    let expired = remote
        .ca
        .issue_client("a", &cluster, now - 3 * HOUR, now - HOUR)
        .unwrap();
    for issued in [&foreign, &expired] {
        let client = remote.client_with_identity(root, &issued.certificate_pem, &issued.key_pem);
        let error = client.ping().await.unwrap_err();
        assert!(matches!(error, ClientError::Broken { .. }), "{error:?}");
    }

    // A certificate from the cluster's CA that is not a client's.
    let key = NodeKey::generate().unwrap();
    let csr = key.csr().unwrap();
    let node = remote
        .ca
        .issue(&csr, "n1", Role::Manager, &cluster, HOUR, now)
        .unwrap();
    let (status, _) = refused(
        remote
            .client_with_identity(root, &node, &key.to_pem())
            .ping()
            .await,
    );
    assert_eq!(status, 403);
}
