//! Finds the traffic that the host's own firewall blocks, and the commands that allow it.
//!
//! `iptables` and `nftables` parse the listings of those programs, and `ruleset` evaluates them for
//! the first packet of a connection. A rule that depends on something unknown, such as the sender's
//! address, may or may not match, and traffic counts as blocked only if it is blocked either way.

mod iptables;
mod nftables;
mod ruleset;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use self::ruleset::{BaseChain, Table};
pub use self::ruleset::{Hook, Interface, Packet};
use crate::command::{self, CommandError};
use crate::{Protocol, TUNNEL_DEVICE};

const DEADLINE: Duration = Duration::from_secs(10);
pub const FIREWALLD_TABLE: &str = "inet firewalld";

/// A port on which the host must accept connections from other machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub protocol: Protocol,
    pub number: u16,
}

impl Port {
    pub const fn tcp(number: u16) -> Self {
        Self {
            protocol: Protocol::Tcp,
            number,
        }
    }

    pub const fn udp(number: u16) -> Self {
        Self {
            protocol: Protocol::Udp,
            number,
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol)
    }
}

/// The program with which an administrator changes a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Frontend {
    Ufw,
    Iptables,
    Firewalld,
    /// `table` includes the address family.
    Nftables {
        table: String,
        chain: String,
    },
}

impl Frontend {
    fn of(table: &Table, chain: &BaseChain) -> Self {
        if table.name == FIREWALLD_TABLE {
            Self::Firewalld
        } else if !table.is_iptables() {
            Self::Nftables {
                table: table.name.clone(),
                chain: chain.name.clone(),
            }
        } else if table.chains.contains_key("ufw-before-input") {
            Self::Ufw
        } else if table.chains.contains_key("INPUT_ZONES") {
            Self::Firewalld
        } else {
            Self::Iptables
        }
    }

    /// Returns the shell command that opens `ports`.
    pub fn open_command(&self, ports: &[Port]) -> String {
        let each = |command: &dyn Fn(&Port) -> String, separator: &str| {
            Vec::from_iter(ports.iter().map(command)).join(separator)
        };
        let by_protocol = |command: &dyn Fn(Protocol, Vec<String>) -> String| {
            let groups = ports.chunk_by(|a, b| a.protocol == b.protocol);
            let commands = groups.map(|group| {
                let numbers = group.iter().map(|it| it.number.to_string());
                command(group[0].protocol, numbers.collect())
            });
            Vec::from_iter(commands).join(" && ")
        };
        match self {
            Self::Ufw => by_protocol(&|protocol, numbers| {
                format!("ufw allow {}/{protocol}", numbers.join(","))
            }),
            Self::Iptables => each(
                &|it| {
                    format!(
                        "iptables -I INPUT -p {} --dport {} -j ACCEPT",
                        it.protocol, it.number
                    )
                },
                " && ",
            ),
            Self::Firewalld => firewalld_command(&each(&|it| format!("--add-port={it}"), " ")),
            Self::Nftables { table, chain } => by_protocol(&|protocol, numbers| {
                let numbers = numbers.join(", ");
                format!("nft insert rule {table} {chain} {protocol} dport '{{ {numbers} }}' accept")
            }),
        }
    }

    /// Returns the shell command that admits VRRP, which is IP protocol 112.
    pub fn open_vrrp_command(&self) -> String {
        match self {
            Self::Ufw => "ufw allow proto vrrp from any to any".to_owned(),
            Self::Iptables => "iptables -I INPUT -p 112 -j ACCEPT".to_owned(),
            Self::Firewalld => firewalld_command("--add-protocol=vrrp"),
            Self::Nftables { table, chain } => {
                format!("nft insert rule {table} {chain} meta l4proto 112 accept")
            }
        }
    }

    /// Returns the shell command that admits VXLAN packets from the encrypted tunnel.
    pub fn open_tunnel_command(&self, vxlan_port: u16) -> String {
        let device = TUNNEL_DEVICE;
        match self {
            Self::Ufw => format!("ufw allow in on {device} to any port {vxlan_port} proto udp"),
            Self::Iptables => {
                format!("iptables -I INPUT -i {device} -p udp --dport {vxlan_port} -j ACCEPT")
            }
            Self::Firewalld => {
                firewalld_command(&format!("--zone=trusted --add-interface={device}"))
            }
            Self::Nftables { table, chain } => format!(
                "nft insert rule {table} {chain} iifname {device} udp dport {vxlan_port} accept"
            ),
        }
    }
}

/// Returns the shell command that applies `options` to firewalld's permanent and runtime
/// configurations.
///
/// It avoids a reload, which flushes the engine's rules and can deadlock Docker 28. The runtime
/// change comes last, so that a rule that is in force is also known to be saved.
pub fn firewalld_command(options: &str) -> String {
    format!("firewall-cmd --permanent {options} && firewall-cmd {options}")
}

/// The ports that one chain blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClosedPorts {
    pub frontend: Frontend,
    pub ports: Vec<Port>,
}

/// The IPv4 filter rules of everything but swarmr and the container engine's own table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostFirewall {
    /// The filter table of iptables.
    iptables: Table,
    nftables: Vec<Table>,
    /// The errors of the programs that are installed but could not list their rules.
    errors: Vec<String>,
}

impl HostFirewall {
    /// Reads the host's rules. A program that is not installed has none.
    pub async fn read() -> Self {
        let iptables = output("iptables", &["-w", "5", "-S"]).await;
        let nftables = list_nftables().await;
        let errors = [&iptables, &nftables]
            .into_iter()
            .filter_map(|it| it.as_ref().err());
        Self {
            errors: errors.map(ToString::to_string).collect(),
            ..Self::parse(&iptables.unwrap_or_default(), &nftables.unwrap_or_default())
        }
    }

    /// Reads only the tables that swarmr cannot add its own rules to.
    pub async fn read_nftables() -> Self {
        Self::parse("", &list_nftables().await.unwrap_or_default())
    }

    /// Returns why some rules are unknown. They may block ports that the other methods do not name.
    pub fn read_errors(&self) -> &[String] {
        &self.errors
    }

    /// Parses the output of `iptables -S` and of `nft -j list`.
    pub fn parse(iptables: &str, nftables: &str) -> Self {
        Self {
            iptables: iptables::parse(iptables),
            nftables: nftables::parse(nftables),
            errors: Vec::new(),
        }
    }

    /// Returns those of `ports` that no other machine can reach.
    pub fn closed_ports(&self, ports: &[Port]) -> Vec<ClosedPorts> {
        let closed = self.base_chains(Hook::Input).filter_map(|(table, chain)| {
            let blocks = |port: &Port| table.blocks(chain, &Packet::to(*port, Interface::External));
            let ports = Vec::from_iter(ports.iter().copied().filter(blocks));
            let frontend = Frontend::of(table, chain);
            (!ports.is_empty()).then_some(ClosedPorts { frontend, ports })
        });
        closed.collect()
    }

    /// Returns whether no client on `device` is forwarded from `published` to a task's `target`.
    pub fn drops_published(&self, published: u16, target: Port, device: &str) -> bool {
        let packet = Packet::published(published, target, device);
        self.base_chains(Hook::Forward)
            .any(|(table, chain)| table.blocks(chain, &packet))
    }

    /// Returns the firewalls that drop VXLAN packets from the encrypted tunnel. iptables is not
    /// among them, because swarmr adds the rule there itself.
    pub fn closed_tunnel(&self, vxlan_port: u16) -> Vec<Frontend> {
        let packet = Packet::to(Port::udp(vxlan_port), Interface::Named(TUNNEL_DEVICE));
        let blocking = self.blocking_nftables(Hook::Input, packet);
        blocking
            .map(|(table, chain)| Frontend::of(table, chain))
            .collect()
    }

    /// Returns the firewalls that drop the VRRP advertisements of other machines.
    pub fn closed_vrrp(&self) -> Vec<Frontend> {
        let chains = self.base_chains(Hook::Input);
        let blocking = chains.filter(|(table, chain)| table.blocks(chain, &Packet::VRRP));
        blocking
            .map(|(table, chain)| Frontend::of(table, chain))
            .collect()
    }

    /// Returns the program that manages the input rules, if the host drops unknown connections.
    pub fn active_frontend(&self) -> Option<Frontend> {
        // No firewall opens port 0 by name.
        let closed = self.closed_ports(&[Port::tcp(0)]).pop();
        closed.map(|it| it.frontend)
    }

    /// Returns the table and the name of each nftables chain that blocks a packet.
    pub fn blocking_chains(&self, hook: Hook, packet: Packet<'_>) -> Vec<(String, String)> {
        let blocking = self.blocking_nftables(hook, packet);
        blocking
            .map(|(table, chain)| (table.name.clone(), chain.name.clone()))
            .collect()
    }

    fn blocking_nftables(
        &self,
        hook: Hook,
        packet: Packet<'_>,
    ) -> impl Iterator<Item = (&Table, &BaseChain)> {
        self.base_chains(hook)
            .filter(move |(table, chain)| !table.is_iptables() && table.blocks(chain, &packet))
    }

    fn base_chains(&self, hook: Hook) -> impl Iterator<Item = (&Table, &BaseChain)> {
        let tables = std::iter::once(&self.iptables).chain(&self.nftables);
        tables.flat_map(move |table| {
            let chains = table.base_chains.iter().filter(move |it| it.hook == hook);
            chains.map(move |chain| (table, chain))
        })
    }
}

/// Lists the tables that filter input or forwarded packets. Listing the whole ruleset would include
/// swarmr's own table, which can be large.
async fn list_nftables() -> Result<String, CommandError> {
    let mut listing = String::new();
    for table in nftables::parse(&output("nft", &["-j", "list", "chains"]).await?) {
        if !table.base_chains.is_empty() {
            let mut arguments = vec!["-j", "--terse", "list", "table"];
            arguments.extend(table.name.split(' '));
            listing.push_str(&output("nft", &arguments).await?);
        }
    }
    Ok(listing)
}

async fn output(program: &str, arguments: &[&str]) -> Result<String, CommandError> {
    match command::run(program, arguments, "", DEADLINE).await {
        Err(CommandError::Missing { .. }) => Ok(String::new()),
        result => result,
    }
}
