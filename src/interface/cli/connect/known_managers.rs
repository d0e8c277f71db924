//! The managers that a context falls back to. Docker's format has one address for each context, so they
//! are stored beside the contexts, by that address.
//!
//! It is a cache: without it, or if it cannot be written, a context still has its own address.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_api_types::{SwarmInfo, host_of};
use swarmr_client::{Client, SshAddress, SshManager};
use swarmr_os::file::write_atomically;
use tokio::time::timeout;

use super::context::Context;
use super::endpoint::{context_id, docker_config_dir};

/// Most commands then send no additional request.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
const REFRESH_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KnownManagers {
    /// The ID of the node at the context's own address.
    own: String,
    /// The advertised hosts of the managers, by node ID.
    hosts: BTreeMap<String, String>,
    /// The addresses with which nodes were set up from here, by node ID. They are preferred, because
    /// `ssh` has their keys and settings, and an advertised address may be private.
    logins: BTreeMap<String, String>,
}

impl KnownManagers {
    pub(crate) fn of(client: &Client) -> Self {
        let json = fs::read(path(client)).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    /// Their certificates prove that they belong to the cluster.
    pub(super) fn with_port(self, port: u16) -> Vec<(String, u16)> {
        let others = self.hosts.into_iter().filter(|(id, _)| *id != self.own);
        others.map(|(_, host)| (host, port)).collect()
    }

    pub(super) fn over_ssh(&self, own: &SshAddress) -> Vec<SshManager> {
        let others = self.hosts.iter().filter(|(id, _)| **id != self.own);
        let managers = others.filter_map(|(id, host)| {
            let address = match self.logins.get(id) {
                Some(login) => login.parse().ok()?,
                None => own.with_host(host)?,
            };
            Some(SshManager {
                address,
                node_id: id.clone(),
            })
        });
        managers.collect()
    }

    fn update(&mut self, info: SwarmInfo, is_own: bool) {
        if is_own {
            self.own = info.node_id;
        }
        let managers = info.remote_managers.into_iter().flatten();
        self.hosts = managers
            .map(|it| (it.node_id, host_of(&it.addr).to_owned()))
            .collect();
    }

    fn save(&self, client: &Client) -> io::Result<()> {
        fs::create_dir_all(directory())?;
        write_atomically(&path(client), 0o600, &serde_json::to_vec(self)?)
    }
}

/// Asks for the managers after a command, if it has reached one and they were not asked for lately.
pub(crate) async fn refresh(context: &Context, may_have_changed: bool) {
    let written = fs::metadata(path(&context.client)).and_then(|it| it.modified());
    let age = written.ok().and_then(|it| it.elapsed().ok());
    let is_due = may_have_changed || age.is_none_or(|age| age > REFRESH_AFTER);
    if is_due && context.client.has_connected().await {
        learn(context, &[], &[]).await;
    }
}

/// Records the managers, and that the nodes `ids` were set up through `logins`.
pub(crate) async fn learn(context: &Context, ids: &[String], logins: &[SshAddress]) {
    let client = &context.client;
    if !client.is_remote() {
        return;
    }
    let mut known = KnownManagers::of(client);
    let logins = logins.iter().map(ToString::to_string);
    known.logins.extend(ids.iter().cloned().zip(logins));
    if let Ok(Ok(info)) = timeout(REFRESH_DEADLINE, context.swarm_info()).await {
        known.update(info, !client.uses_fallback());
    }
    drop(known.save(client));
}

fn directory() -> PathBuf {
    docker_config_dir().join("swarmr-managers")
}

fn path(client: &Client) -> PathBuf {
    let address = match client.ssh_address() {
        Some(login) => login.with_explicit_socket().to_string(),
        None => client.socket().display().to_string(),
    };
    directory().join(context_id(&address))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn managers_are_reached_as_they_were_set_up_or_else_like_the_first() {
        let mut known = KnownManagers::default();
        known
            .hosts
            .insert("demoted".to_owned(), "192.0.2.9".to_owned());
        known
            .logins
            .insert("b".to_owned(), "ssh://root@second".to_owned());
        let info = json!({"NodeID": "a", "RemoteManagers": [
            {"NodeID": "a", "Addr": "192.0.2.1:2377"},
            {"NodeID": "b", "Addr": "192.0.2.2:2377"},
            {"NodeID": "c", "Addr": "[fd00::3]:2377"},
            {"NodeID": "d", "Addr": "-oPort=1:2377"},
        ]});
        known.update(serde_json::from_value(info).unwrap(), true);
        let others = known.over_ssh(&"ssh://me@first:2222/s".parse().unwrap());
        let addresses = Vec::from_iter(others.iter().map(|it| it.address.to_string()));
        assert_eq!(
            addresses,
            ["ssh://root@second", "ssh://me@[fd00::3]:2222/s"]
        );
        assert_eq!(known.with_port(2376)[0], ("192.0.2.2".to_owned(), 2376));
    }
}
