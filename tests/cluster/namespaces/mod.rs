//! Tests the isolation of namespaces through the API, with clients whose roles are limited to some.
//! The fake engine serves no container requests; `api::remote::namespaces` tests those.

mod backups;
mod limits;
mod logs;
mod matrix;
mod references;
mod releases;

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Result, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};
use testhosts::http::{Api, Connection, Reply};
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, config, converged, run, text};

/// Every name and value that a client of `team` must not see contains this.
const MARKER: &str = "zebra";
const SECRET_VALUE: &str = "value-of-a-secret";

/// A manager that serves remote clients, with the namespaces `team`, `lab` and `zebra`.
struct Tenants {
    local: Local,
    address: SocketAddr,
}

impl Tenants {
    fn start() -> Result<Self> {
        let local = cluster(1, 1)?;
        // The node's own port is UDP, so the same number is free for TCP.
        let address: SocketAddr = local[0].address().parse()?;
        let settings = format!("--api-port {} --operator-mount /mnt/all", address.port());
        run(&local[0], &format!("swarm update {settings}"));
        for name in ["team", "lab", MARKER] {
            run(&local[0], &format!("namespace create {name}"));
        }
        Ok(Self { local, address })
    }

    fn node(&self) -> &LocalNode {
        &self.local[0]
    }

    /// Returns the API with the role `admin`.
    fn api(&self) -> Api {
        self.node().api()
    }

    fn client(&self, name: &str, namespaces: &Value) -> Result<Client> {
        let request = json!({"Name": name, "Role": "viewer", "Namespaces": namespaces,
            "Lifetime": 3_600_000_000_000_i64});
        let created = self.api().post("/swarmr/v1/clients", &request)?;
        let pem = |field: &str| text(&created, field).into_bytes();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&pem("/Ca"))?)?;
        let chain =
            CertificateDer::pem_slice_iter(&pem("/Certificate")).collect::<Result<_, _>>()?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&pem("/Key"))?)?;
        let client = Client {
            address: self.address,
            tls: Arc::new(tls),
        };
        eventually("the manager serves clients", WAIT_LIMIT, || {
            client.get("/version")
        })?;
        Ok(client)
    }

    /// Creates a running service with a route, and a secret, config, network, volume and policy, all
    /// with this name. The selector service is `NAME-all`. Returns the service's task.
    fn populate(&self, name: &str) -> Result<Value> {
        let api = self.api();
        api.post("/secrets/create", &config(name, SECRET_VALUE))?;
        api.post("/configs/create", &config(name, name))?;
        api.post("/networks/create", &network(name))?;
        let host = name.replace('_', "-");
        let file_flags = format!("--secret {name} --config {name} --env-secret WORD={name}");
        let network_flags = format!("--network {name} --route {host}.test=80");
        let mount = format!("--mount type=volume,source={name},target=/data");
        let create =
            format!("service create -d --name {name} {file_flags} {network_flags} {mount} web:1");
        run(self.node(), &create);
        let all = selector(&format!("{name}-all"), name);
        api.post("/swarmr/v1/selector-services/create", &all)?;
        api.post("/swarmr/v1/network-policies/create", &policy(name))?;
        Ok(converged(self.node(), name, 1)?.remove(0))
    }
}

/// A remote client.
struct Client {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl Client {
    fn send(&self, method: &str, path: &str, body: &Value) -> Result<Reply> {
        let tcp = TcpStream::connect(self.address)?;
        tcp.set_read_timeout(Some(WAIT_LIMIT))?;
        // Otherwise the request waits 40 ms for the acknowledgement of the handshake's last message.
        tcp.set_nodelay(true)?;
        let session = ClientConnection::new(self.tls.clone(), ServerName::from(self.address.ip()))?;
        let stream = StreamOwned::new(session, tcp);
        let mut connection = Connection::new(stream, &self.address.to_string());
        let body = match method {
            "POST" => body.to_string(),
            _ => String::new(),
        };
        connection.send(method, path, "application/json", body.as_bytes())
    }

    fn get(&self, path: &str) -> Result<Value> {
        self.send("GET", path, &Value::Null)?.json()
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.send("POST", path, body)?.json()
    }

    /// Checks that a write fails with this status and reason, and returns the message.
    fn expect_rejected(
        &self,
        path: &str,
        body: &Value,
        (status, reason): (u16, &str),
    ) -> Result<String> {
        let reply = self.send("POST", path, body)?;
        let output = reply.text();
        let is_expected = reply.status == status && output.contains(reason);
        ensure!(is_expected, "{path} {body}: {} {output}", reply.status);
        Ok(output)
    }
}

fn service(name: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}, "Swarmr": {}})
}

fn network(name: &str) -> Value {
    json!({"Name": name, "Driver": "overlay"})
}

fn selector(name: &str, network: &str) -> Value {
    json!({"Name": name, "Network": network, "Selector": {"MatchLabels": {"app": "web"}}})
}

fn policy(name: &str) -> Value {
    json!({"Name": name, "Selector": {"MatchLabels": {"app": "web"}}, "Ingress": []})
}
