//! The properties of another host, as plain data.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;

use swarmr_api_types::SwarmInfo;
use swarmr_spec::shell::quote;

use super::shell::{Login, Shell};
use crate::connect::options::MachineFlags;
use crate::output::failure::Failure;

const SCRIPT: &str = include_str!("facts.sh");

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Facts {
    pub(super) login: Login,
    /// As `uname -m` prints it.
    pub(super) machine: String,
    /// The `ID` in `/etc/os-release`.
    pub(super) distribution: String,
    /// The installed ones of those that the plan asks about.
    pub(super) programs: BTreeSet<String>,
    pub(super) has_systemd: bool,
    /// Those of the daemon, separated by NUL. Empty if its process was not found.
    pub(super) daemon_arguments: String,
    pub(super) daemon_environment: String,
    pub(super) has_engine_socket: bool,
    pub(super) has_engine_settings: bool,
    /// Whether the state directory belongs to a member of a cluster.
    pub(super) has_cluster_state: bool,
    pub(super) lacks_restic: bool,
    /// The members of the group `swarmr`, if it exists.
    pub(super) group: Option<Vec<String>>,
    pub(super) interfaces: Vec<Interface>,
    /// The interfaces with a default route.
    pub(super) uplinks: Vec<String>,
    /// The output of `firewall-cmd --list-all-zones`. Empty unless firewalld runs.
    pub(super) firewalld: String,
    pub(super) default_zone: String,
    /// The output of `iptables -S`.
    pub(super) iptables: String,
    /// The output of `nft -j list table`, with one line for each table.
    pub(super) nftables: String,
    /// `None` if no daemon runs.
    pub(crate) membership: Option<SwarmInfo>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
}

impl Facts {
    pub(crate) async fn gather(shell: &Shell, machine: &MachineFlags) -> Result<Self, Failure> {
        let engine = machine.engine_socket().unwrap_or(Path::new(""));
        let engine = quote(&engine.to_string_lossy());
        let state_dir = quote(&machine.paths.state_dir.to_string_lossy());
        let script = format!("set -- {engine} {state_dir}\n{SCRIPT}");
        let output = shell.run_script("inspect the host", &script, "").await?;
        Ok(Self {
            login: shell.login.clone(),
            membership: shell.membership().await?,
            ..Self::parse(&output)
        })
    }

    /// Reads the output of `facts.sh`.
    pub(crate) fn parse(output: &str) -> Self {
        let mut facts = Self::default();
        for line in output.lines() {
            match line.split_once(' ') {
                Some(("machine", name)) => name.clone_into(&mut facts.machine),
                Some(("distribution", name)) => name.clone_into(&mut facts.distribution),
                Some(("program", name)) => facts.programs.extend([name.to_owned()]),
                Some(("has", "systemd")) => facts.has_systemd = true,
                Some(("daemon-argument", word)) => facts.daemon_arguments.extend([word, "\0"]),
                Some(("daemon-variable", word)) => facts.daemon_environment.extend([word, "\0"]),
                Some(("has", "engine-socket")) => facts.has_engine_socket = true,
                Some(("has", "engine-settings")) => facts.has_engine_settings = true,
                Some(("has", "cluster-state")) => facts.has_cluster_state = true,
                Some(("lacks", "restic")) => facts.lacks_restic = true,
                Some(("uplink", name)) => facts.uplinks.push(name.to_owned()),
                Some(("firewalld", line)) => facts.firewalld.extend([line, "\n"]),
                Some(("default-zone", name)) => name.clone_into(&mut facts.default_zone),
                Some(("group", entry)) => {
                    let members = entry.rsplit(':').next().unwrap_or_default();
                    facts.group = Some(members.split(',').map(str::to_owned).collect());
                }
                Some(("address", entry)) => facts.interfaces.extend(Interface::parse(entry)),
                Some(("iptables", rule)) => facts.iptables.extend([rule, "\n"]),
                Some(("nftables", rule)) => facts.nftables.extend([rule, "\n"]),
                _ => {}
            }
        }
        facts
    }

    pub(crate) fn has_program(&self, name: &str) -> bool {
        self.programs.contains(name)
    }

    /// Returns the daemon's view of its cluster, if it is a working member of one.
    pub(crate) fn as_member(&self) -> Option<&SwarmInfo> {
        let membership = self.membership.as_ref();
        membership.filter(|it| it.local_node_state == "active")
    }
}

impl Interface {
    /// Reads a line such as `2: eth0 inet 192.0.2.1/24 …`.
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            name: words.nth(1)?.to_owned(),
            address: words.nth(1)?.split('/').next()?.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixListener};
    use std::process::Command;

    use super::*;

    #[test]
    fn a_socket_without_a_listener_is_no_engine() {
        let directory = tempfile::tempdir().unwrap();
        let [live, stale] = ["live", "stale"].map(|name| directory.path().join(name));
        let _engine = UnixListener::bind(&live).unwrap();
        // A closed listener could live on in a process that another test is starting.
        drop(UnixDatagram::bind(&stale).unwrap());
        for (socket, expected) in [(live, true), (stale, false)] {
            let output = Command::new("sh")
                .args(["-c", SCRIPT, "sh"])
                .arg(socket)
                .arg(directory.path())
                .output()
                .unwrap();
            let facts = Facts::parse(&String::from_utf8_lossy(&output.stdout));
            assert_eq!(facts.has_engine_socket, expected);
        }
    }
}
