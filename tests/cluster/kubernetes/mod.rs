//! Tests of the Kubernetes API on real daemons. The fake engine serves no logs or terminals, so the
//! streams to pods are tested on real engines.

mod access;
mod backups;
mod bad_input;
mod client;
mod confidential;
mod controllers;
mod deletion;
mod durability;
mod ephemeral_containers;
mod eviction;
mod jobs;
mod kubeconfig;
mod kubelet;
mod libraries;
mod maintenance;
mod orphans;
mod paging;
mod protocol;
mod replication_controllers;
mod services;
mod volumes;
mod watches;
mod webhook_server;
mod webhooks;
mod websockets;
mod workloads;

use std::net::SocketAddr;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use self::client::{Client, JSON};
use super::helpers::{WAIT_LIMIT, daemons, run, settled, text};

const NAMESPACES: &str = "/api/v1/namespaces";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// A cluster of managers that serve the API. Manager `n`, counted from 1, is at `127.0.0.n`.
struct Cluster {
    local: Local,
    admin: Client,
}

impl Cluster {
    fn start(managers: u8) -> Self {
        let local = daemons(managers.into()).unwrap();
        let first = &local[0];
        first.init().unwrap();
        let token = run(first, "join-token -q manager");
        // All managers listen on one port, so each needs its own address.
        for (node, host) in local.iter().zip(1..).skip(1) {
            let own = format!("127.0.0.{host}:{}", port_of(node));
            let addresses = format!("--advertise-addr {own} --listen-addr {own}");
            run(
                node,
                &format!("join --token {token} {addresses} {}", first.address()),
            );
        }
        settled(&Vec::from_iter(local.iter()), managers.into()).unwrap();
        // The node's own port is UDP, so the same number is free for TCP.
        let enable = format!(
            "kubeconfig --port {} --client root --output -",
            port_of(first)
        );
        let config = eventually(
            "the cluster has the format level of the API",
            WAIT_LIMIT,
            || first.swarmr(&Vec::from_iter(enable.split(' ')))?.ok(),
        );
        let admin = Client::from_kubeconfig(&local.explain(config).unwrap()).unwrap();
        let cluster = Self { local, admin };
        (1..=managers).for_each(|host| cluster.wait_until_ready(host));
        cluster
    }

    fn wait_until_ready(&self, host: u8) {
        let client = self.admin.at(host);
        let ready = eventually("the API is ready", WAIT_LIMIT, || client.try_get("/readyz"));
        self.local.explain(ready).unwrap();
    }

    fn node(&self) -> &LocalNode {
        &self.local[0]
    }

    /// Creates a client. `grant` is such as `--role viewer`.
    fn client(&self, name: &str, grant: &str) -> Client {
        let words = format!("kubeconfig --client {name} {grant} --output -");
        Client::from_kubeconfig(&run(self.node(), &words)).unwrap()
    }

    #[track_caller]
    fn create(&self, collection: &str, object: &Value) -> Value {
        self.admin.post(collection, object).expect_status(201)
    }

    /// Waits until the object at `path` has this value at `pointer`, and returns the object.
    #[track_caller]
    fn wait_for(&self, path: &str, pointer: &str, value: &Value) -> Value {
        let found = eventually(
            &format!("{path} has {value} at {pointer}"),
            WAIT_LIMIT,
            || {
                let object = self.admin.try_get(path)?;
                ensure!(object.pointer(pointer) == Some(value), "{object}");
                Ok(object)
            },
        );
        self.local.explain(found).unwrap()
    }

    #[track_caller]
    fn wait_until_gone(&self, path: &str) {
        let gone = eventually(&format!("{path} is gone"), WAIT_LIMIT, || {
            let reply = self.admin.send_raw("GET", path, JSON, b"")?;
            ensure!(reply.code == 404, "{reply:?}");
            Ok(())
        });
        self.local.explain(gone).unwrap();
    }

    /// Creates a Deployment in `default`, and returns the names of its pods once they are ready.
    fn deploy(&self, name: &str, replicas: u32) -> Vec<String> {
        self.create(DEPLOYMENTS, &deployment(name, replicas));
        let path = format!("{DEPLOYMENTS}/{name}");
        self.wait_for(&path, "/status/readyReplicas", &json!(replicas));
        let pods = self
            .admin
            .get(&format!("{PODS}?labelSelector=app%3D{name}"));
        names(&pods.expect_status(200))
    }
}

fn port_of(node: &LocalNode) -> u16 {
    node.address().parse::<SocketAddr>().unwrap().port()
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn config_map(name: &str, value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"key": value}})
}

fn deployment(name: &str, replicas: u32) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "template": {
            "metadata": {"labels": {"app": name}},
            "spec": {"containers": [{"name": "main", "image": "web:1"}]},
        },
    }})
}

fn names(list: &Value) -> Vec<String> {
    let items = list["items"].as_array().unwrap().iter();
    items.map(|it| text(it, "/metadata/name")).collect()
}

fn version(object: &Value) -> String {
    text(object, "/metadata/resourceVersion")
}
