//! The virtual network between test hosts, and the external client on it.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::http::{self, Reply};
use crate::namespace::{self, Namespace};
use crate::output::Output;
use crate::topology::Topology;

/// The last address byte of the first host.
const FIRST_HOST: u8 = 10;
const CLIENT: u8 = 200;
const ROUTER: u8 = 1;
/// The sysctl for the ephemeral port range, which applies to the writer's network namespace.
const PORT_RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Turns forwarding on, and keeps the router's packet filter away from frames that are only bridged.
const ROUTER_SETTINGS: &str = "cd /proc/sys/net; echo 1 >ipv4/ip_forward; \
    echo 1 >ipv6/conf/all/forwarding; echo 0 >ipv6/conf/default/accept_dad; \
    if [ -d bridge ]; then echo 0 >bridge/bridge-nf-call-iptables; fi";

/// One bridge for each subnet, in a network namespace of their own that also
/// routes between them.
#[derive(Debug)]
pub(crate) struct Bridge {
    namespace: Namespace,
    topology: Topology,
    /// The network address of each /24.
    subnets: Vec<Ipv4Addr>,
}

impl Bridge {
    pub(crate) fn new(topology: Topology, random: u8) -> Result<Self> {
        let bridge = Self {
            namespace: Namespace::network()?,
            topology,
            subnets: topology.subnets(random),
        };
        bridge.ip("link set lo up")?;
        if topology == Topology::Routed {
            bridge.sh(ROUTER_SETTINGS)?.ok()?;
        }
        for subnet in &bridge.subnets {
            let router = in_subnet(*subnet, ROUTER);
            let device = device(router);
            let mac = mac(router);
            bridge.ip(&format!(
                "link add {device} address {mac} type bridge; \
                 ip addr add {router}/24 dev {device}; ip link set {device} up"
            ))?;
            if topology == Topology::Routed {
                // A bridge whose MTU was never changed follows its narrowest port. The router
                // would then report the packets that a narrow link is meant to lose silently.
                bridge.ip(&format!(
                    "link set {device} mtu 1499; ip link set {device} mtu 1500; \
                     ip addr add {}/64 dev {device} nodad",
                    ipv6_for(router)
                ))?;
            }
        }
        Ok(bridge)
    }

    /// Returns the address of the host with this zero-based index.
    pub(crate) fn host_address(&self, number: u8) -> Ipv4Addr {
        let subnet = self.subnets[usize::from(number) % self.subnets.len()];
        in_subnet(subnet, FIRST_HOST + number)
    }

    /// Gives `to` an `eth0` with `address`, joined to its subnet's bridge as `port`.
    pub(crate) fn plug(&self, port: &str, to: &Namespace, address: Ipv4Addr) -> Result<()> {
        self.ip(&format!(
            "link add {port} type veth peer name eth0 address {} netns {}; ip link set {port} master {} up",
            mac(address),
            to.pid(),
            device(address)
        ))?;
        let router = gateway(address);
        let address6 = ipv6_for(address);
        let mut script = format!(
            "ip link set lo up; ip addr add {address}/24 dev eth0; \
             ip addr add {address6}/64 dev eth0 nodad; ip link set eth0 up; \
             ip route add default via {router}"
        );
        if self.topology == Topology::Routed {
            script += &format!("; ip -6 route add default via {}", ipv6_for(router));
        }
        Output::of(to.enter().args(["bash", "-ec", &script]))?
            .ok()
            .map(drop)
    }

    /// Removes the port. It is not an error if it is already gone.
    pub(crate) fn unplug(&self, port: &str) {
        let _ = self.ip(&format!("link del {port}"));
    }

    /// Sets a port `up` or `down`, or its MTU.
    pub(crate) fn set_port(&self, port: &str, state: &str) -> Result<()> {
        self.ip(&format!("link set {port} {state}"))
    }

    /// Creates an external client with its own address.
    pub(crate) fn client(&self) -> Result<Client> {
        let namespace = Namespace::network()?;
        let address = in_subnet(self.subnets[0], CLIENT);
        self.plug("client", &namespace, address)?;
        Client::new(namespace, address)
    }

    /// Runs a shell script in the router's network namespace, stopping at the first failing
    /// command.
    pub(crate) fn sh(&self, script: &str) -> Result<Output> {
        Output::of(self.namespace.enter().args(["bash", "-ec", script]))
    }

    fn ip(&self, words: &str) -> Result<()> {
        self.sh(&format!("ip {words}"))?.ok().map(drop)
    }
}

/// Returns the router's address in the subnet of `address`.
pub(crate) fn gateway(address: Ipv4Addr) -> Ipv4Addr {
    in_subnet(address, ROUTER)
}

/// Returns the address that ends in `last` in the /24 of `address`.
fn in_subnet(address: Ipv4Addr, last: u8) -> Ipv4Addr {
    let [first, second, subnet, _] = address.octets();
    Ipv4Addr::new(first, second, subnet, last)
}

/// Returns the name of the bridge for the subnet of `address`.
fn device(address: Ipv4Addr) -> String {
    format!("sw{}", address.octets()[2])
}

/// Derives the MAC address from the IP address, so that it survives a power cycle and the
/// neighbours' ARP entries stay valid.
fn mac(address: Ipv4Addr) -> String {
    let [_, _, subnet, last] = address.octets();
    format!("02:53:57:00:{subnet:02x}:{last:02x}")
}

/// Returns the IPv6 address that corresponds to an IPv4 address.
pub(crate) fn ipv6_for(address: Ipv4Addr) -> Ipv6Addr {
    let [_, _, subnet, last] = address.octets().map(u16::from);
    Ipv6Addr::new(0xfd53, 0, 0, subnet, 0, 0, 0, last)
}

/// A client outside the cluster, on the same network.
#[derive(Debug)]
pub struct Client {
    namespace: Namespace,
    address: Ipv4Addr,
}

impl Client {
    fn new(namespace: Namespace, address: Ipv4Addr) -> Result<Self> {
        let client = Self { namespace, address };
        // This client simulates many. With the default 28,000 ports, each held for a minute after
        // use, it would soon spend its time searching for a free one.
        client.inside(|| Ok(fs::write(PORT_RANGE, "1024 65535")?))?;
        Ok(client)
    }

    /// Creates a client on an existing bridge in the network namespace `netns`.
    pub(crate) fn on(netns: &str, bridge: &str, address: Ipv4Addr) -> Result<Self> {
        let namespace = Namespace::network()?;
        let mut plug = Command::new("bash");
        plug.arg("-ec").arg(format!(
            "ip -n {netns} link add client type veth peer name eth0 netns {}; \
             ip -n {netns} link set client master {bridge} up",
            namespace.pid()
        ));
        Output::of(&mut plug)?.ok()?;
        let mut set_up = namespace.enter();
        set_up.args(["bash", "-ec"]).arg(format!(
            "ip link set lo up; ip addr add {address}/24 dev eth0; ip link set eth0 up"
        ));
        Output::of(&mut set_up)?.ok()?;
        Self::new(namespace, address)
    }

    /// Returns the address that servers should see.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the IPv6 address that servers should see.
    #[must_use]
    pub fn address6(&self) -> Ipv6Addr {
        ipv6_for(self.address)
    }

    /// Sends one GET request on a new connection.
    pub fn get(
        &self,
        server: impl Into<SocketAddr>,
        path: &str,
        deadline: Duration,
    ) -> Result<Reply> {
        let server = server.into();
        self.inside(move || http::get(server, path, deadline))
    }

    /// Runs `work` on a thread in the client's network namespace.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        namespace::inside(self.namespace.pid(), work)
    }

    /// Returns a command that runs in the client's network namespace. The caller adds the program
    /// and its arguments.
    #[must_use]
    pub fn command(&self) -> Command {
        self.namespace.enter()
    }

    /// Runs a shell script in the client's network namespace, stopping at the first failing
    /// command.
    pub fn sh(&self, script: &str) -> Result<Output> {
        Output::of(self.command().args(["bash", "-ec", script]))
    }

    /// Returns the PID of a process in the client's network namespace.
    #[must_use]
    pub fn network_pid(&self) -> i32 {
        self.namespace.pid()
    }
}
