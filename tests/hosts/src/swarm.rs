//! Cluster queries over the Docker API, which work for both swarmr and Docker Swarm.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::http::Api;

/// Size of the config that write benchmarks create.
const PAYLOAD_BYTES: usize = 256;

impl Api {
    /// Returns the leader's address.
    pub fn leader(&self) -> Result<IpAddr> {
        let nodes = self.get("/nodes")?;
        let mut managers = managers(&nodes);
        let leader = managers.find(|manager| manager["Leader"] == true);
        let address = leader.context("there is no leader")?["Addr"].as_str();
        let address = address.unwrap_or_default();
        let parsed = address.parse::<SocketAddr>();
        let parsed = parsed.with_context(|| format!("the leader's address {address:?}"))?;
        Ok(parsed.ip())
    }

    /// Fails unless `nodes` nodes are ready, `reachable` managers are reachable, and there is a
    /// leader.
    pub fn ensure_stable(&self, nodes: usize, reachable: usize) -> Result<()> {
        let all = self.get("/nodes")?;
        let listed = all.as_array().into_iter().flatten();
        let ready = listed
            .filter(|node| node["Status"]["State"] == "ready")
            .count();
        ensure!(ready == nodes, "{ready} of {nodes} nodes are ready");
        let reachable_count = managers(&all)
            .filter(|manager| manager["Reachability"] == "reachable")
            .count();
        ensure!(
            reachable_count == reachable && managers(&all).count() == reachable,
            "{reachable_count} managers are reachable"
        );
        self.leader().map(drop)
    }

    /// Creates a config of 256 bytes. Fails unless the write is acknowledged.
    pub fn create_config(&self, name: &str) -> Result<()> {
        let path = "/configs/create";
        let body = config_body(name);
        let reply = self.send("POST", path, "application/json", &body)?;
        ensure!(
            reply.status == 201,
            "status {}: {}",
            reply.status,
            reply.text()
        );
        Ok(())
    }

    /// Returns those of `names` for which no config exists.
    pub fn missing_configs(&self, names: &BTreeSet<String>) -> Result<Vec<String>> {
        let configs = self.get("/configs")?;
        let configs = configs.as_array().context("a list of configs")?;
        let known = configs.iter().map(|config| &config["Spec"]["Name"]);
        let known: BTreeSet<&str> = known.filter_map(Value::as_str).collect();
        let missing = names.iter().filter(|name| !known.contains(name.as_str()));
        Ok(missing.cloned().collect())
    }
}

/// Returns the manager status of each manager in a list of nodes.
fn managers(nodes: &Value) -> impl Iterator<Item = &Value> {
    let nodes = nodes.as_array().into_iter().flatten();
    nodes
        .map(|node| &node["ManagerStatus"])
        .filter(|manager| manager.is_object())
}

/// Returns the body of a request to create a config of 256 bytes.
#[must_use]
pub fn config_body(name: &str) -> Vec<u8> {
    // Three zero bytes are `AAAA` in base64, and 256 bytes leave one over.
    let data = format!("{}AA==", "A".repeat(PAYLOAD_BYTES / 3 * 4));
    json!({"Name": name, "Labels": {}, "Data": data})
        .to_string()
        .into_bytes()
}
