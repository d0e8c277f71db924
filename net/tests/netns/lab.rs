//! A test network of hosts, containers and an external client, each a network namespace, on one
//! switch. Dropping the lab removes everything, even if a test panics.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::future::Future;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use net::datapath::{Comparison, DataPath, DesiredState, Stats};
use nix::sched::{CloneFlags, setns};
use test_support::WaitLimit;
use tokio::runtime::{Builder, Runtime};

/// Timeout for anything that a test waits for.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(20);
pub(crate) const WAIT: WaitLimit = WaitLimit(WAIT_LIMIT);

static LABS: AtomicU32 = AtomicU32::new(0);

/// A set of hosts on one switch.
pub(crate) struct Lab {
    prefix: String,
    namespaces: Vec<String>,
    pub(crate) hosts: Vec<Host>,
}

/// A host with its own data path.
pub(crate) struct Host {
    pub(crate) netns: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) address6: Ipv6Addr,
    runtime: Option<Runtime>,
    path: Option<DataPath>,
}

/// Panics unless this process can build labs.
fn assert_prerequisites() {
    let is_root = fs::metadata("/proc/self").is_ok_and(|it| it.uid() == 0);
    assert!(
        is_root,
        "cannot create network namespaces: run this as root"
    );
    for tool in ["ip", "nft", "iptables"] {
        let output = Command::new(tool).arg("-V").output();
        assert!(
            output.as_ref().is_ok_and(|it| it.status.success()),
            "cannot build the test network: install {tool} (`{tool} -V` failed: {output:?})"
        );
    }
}

impl Lab {
    /// Creates `hosts` hosts at 192.168.77.1 and up, and an external client.
    pub(crate) fn new(hosts: u8) -> Self {
        assert_prerequisites();
        let number = LABS.fetch_add(1, Ordering::Relaxed);
        let mut lab = Self {
            prefix: format!("dp{}-{number}", std::process::id()),
            namespaces: Vec::new(),
            hosts: Vec::new(),
        };
        let switch = lab.netns("sw");
        ip(&switch, "link add sw type bridge");
        ip(&switch, "link set sw up");
        for last in (1..=hosts).chain([99]) {
            let name = match last {
                99 => "x".to_owned(),
                host => format!("h{host}"),
            };
            let netns = lab.netns(&name);
            let port = format!("v-{name}");
            run(
                "ip",
                &format!("link add {port} netns {switch} type veth peer name eth0 netns {netns}"),
            );
            ip(&switch, &format!("link set {port} master sw up"));
            ip(&netns, &format!("addr add 192.168.77.{last}/24 dev eth0"));
            let address6 = outer6(last);
            ip(&netns, &format!("addr add {address6}/64 dev eth0 nodad"));
            ip(&netns, "link set eth0 up");
            if last != 99 {
                // As a container engine leaves it.
                let forwarding = "-qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";
                exec(&netns, "sysctl", forwarding);
                lab.hosts
                    .push(Host::new(netns, Ipv4Addr::new(192, 168, 77, last)));
            }
        }
        lab
    }

    /// Returns the namespace of the switch, which all traffic between hosts passes.
    pub(crate) fn switch(&self) -> String {
        format!("{}-sw", self.prefix)
    }

    /// Returns the namespace of the external client at 192.168.77.99.
    pub(crate) fn outside(&self) -> String {
        format!("{}-x", self.prefix)
    }

    /// Creates a bridge, as a container engine does.
    pub(crate) fn add_bridge(&self, host: usize, bridge: &str, gateway: Ipv4Addr) {
        let netns = &self.hosts[host].netns;
        ip(netns, &format!("link add {bridge} type bridge"));
        ip(netns, &format!("addr add {gateway}/24 dev {bridge}"));
        ip(netns, &format!("link set {bridge} up"));
    }

    /// Gives a bridge its IPv6 address, as a container engine does.
    pub(crate) fn add_gateway6(&self, host: usize, bridge: &str, gateway: Ipv6Addr) {
        let netns = &self.hosts[host].netns;
        ip(netns, &format!("addr add {gateway}/64 dev {bridge} nodad"));
    }

    /// Gives a container its IPv6 address and default route.
    pub(crate) fn add_address6(&self, container: &str, address: Ipv6Addr, gateway: Ipv6Addr) {
        ip(container, &format!("addr add {address}/64 dev eth0 nodad"));
        ip(container, &format!("-6 route add default via {gateway}"));
    }

    /// Creates a container on a host. The first of `ports` carries its default route.
    pub(crate) fn add_container(&mut self, host: usize, ports: &[(&str, Ipv4Addr)]) -> String {
        let netns = self.netns(&format!("c{}", self.namespaces.len()));
        for (number, (bridge, address)) in ports.iter().enumerate() {
            self.plug(host, bridge, &netns, number, *address);
        }
        netns
    }

    fn plug(&self, host: usize, bridge: &str, netns: &str, number: usize, address: Ipv4Addr) {
        let outer = &self.hosts[host].netns;
        let [a, b, c, d] = address.octets();
        let port = format!("v{a}.{b}.{c}.{d}");
        let inner = format!("eth{number}");
        run(
            "ip",
            &format!("link add {port} netns {outer} type veth peer name {inner} netns {netns}"),
        );
        let mac = net::overlay::mac_of(address);
        ip(
            netns,
            &format!("link set {inner} address {mac} mtu 1450 up"),
        );
        ip(netns, &format!("addr add {address}/24 dev {inner}"));
        if number == 0 {
            let host = u8::try_from(host).unwrap();
            let gateway = Ipv4Addr::new(a, b, c, 1 + host);
            ip(netns, &format!("route add default via {gateway}"));
        }
        ip(outer, &format!("link set {port} master {bridge} up"));
    }

    fn netns(&mut self, name: &str) -> String {
        let netns = format!("{}-{name}", self.prefix);
        self.namespaces.push(netns.clone());
        run("ip", &format!("netns add {netns}"));
        ip(&netns, "link set lo up");
        netns
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        // Drop the data paths first, because they hold sockets in the namespaces.
        self.hosts.clear();
        for netns in &self.namespaces {
            let _ = Command::new("ip").args(["netns", "del", netns]).output();
        }
    }
}

impl Host {
    fn new(netns: String, address: Ipv4Addr) -> Self {
        let inside = netns.clone();
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || enter(&inside))
            .enable_all()
            .build()
            .unwrap();
        Self {
            netns,
            address,
            address6: outer6(address.octets()[3]),
            runtime: Some(runtime),
            path: None,
        }
    }

    /// Starts the data path, as the daemon does.
    pub(crate) fn start(&mut self, upstreams: &[SocketAddr]) {
        let upstreams = upstreams.to_vec();
        let path = self.run(async move { DataPath::start(&upstreams) });
        self.path = Some(path.unwrap());
    }

    /// Applies `desired` and returns the descriptions of the problems.
    pub(crate) fn try_apply(&mut self, desired: DesiredState) -> Vec<String> {
        self.apply_timed(desired).0
    }

    /// Like `try_apply`, and also returns how long it took until `desired` was in effect.
    fn apply_timed(&mut self, desired: DesiredState) -> (Vec<String>, Duration) {
        if self.path.is_none() {
            self.start(&[]);
        }
        let path = self.path.take().unwrap();
        let (path, problems, time) = self.run(async move {
            let start = Instant::now();
            let problems = path.apply(desired).await.unwrap();
            let time = start.elapsed();
            path.settle().await.unwrap();
            (path, problems, time)
        });
        self.path = Some(path);
        let problems = problems.iter().map(|problem| problem.explain());
        (problems.collect(), time)
    }

    /// Applies `desired`, panicking on any problem. Returns how long it took until it was in effect.
    pub(crate) fn apply(&mut self, desired: DesiredState) -> Duration {
        let (problems, time) = self.apply_timed(desired);
        assert!(problems.is_empty(), "{problems:?}");
        time
    }

    pub(crate) fn reconcile(&mut self) {
        let path = self.path.take().unwrap();
        let (path, problems) = self.run(async move {
            let problems = path.reconcile().await.unwrap();
            (path, problems)
        });
        self.path = Some(path);
        assert!(problems.is_empty(), "{problems:?}");
    }

    /// Returns the scaled-to-zero services that have a waiting connection.
    pub(crate) fn awaited_services(&self) -> BTreeSet<Ipv4Addr> {
        let path = self.path.as_ref().unwrap();
        path.awaited_services().borrow().clone()
    }

    pub(crate) fn stats(&mut self) -> Stats {
        let path = self.path.take().unwrap();
        let (path, stats) = self.run(async move {
            let stats = path.figures().await.unwrap();
            (path, stats)
        });
        self.path = Some(path);
        stats
    }

    /// Returns the descriptions of the current drift.
    pub(crate) fn compare(&mut self) -> Vec<String> {
        let found = self.comparison().found.into_iter();
        found.map(|drift| drift.what).collect()
    }

    /// Returns the descriptions of the drift that was repaired.
    pub(crate) fn repaired(&mut self) -> Vec<String> {
        let repaired = self.comparison().mended.into_iter();
        repaired.map(|it| it.drift.what).collect()
    }

    fn comparison(&mut self) -> Comparison {
        let path = self.path.take().unwrap();
        let (path, comparison) = self.run(async move {
            let comparison = path.compare().await.unwrap();
            (path, comparison)
        });
        self.path = Some(path);
        comparison
    }

    /// Stops the data path and leaves the kernel unchanged, like a daemon that is being replaced.
    pub(crate) fn stop(&mut self) {
        let path = self.path.take().unwrap();
        self.run(async move { path.close().await }).unwrap();
    }

    /// Removes everything.
    pub(crate) fn remove(&mut self) {
        let path = self.path.take().unwrap();
        let problems = self.run(async move { path.remove().await }).unwrap();
        assert!(problems.is_empty(), "{problems:?}");
    }

    /// Returns a dump of all network state that the data path could leave behind on this host.
    pub(crate) fn state(&self) -> String {
        [
            "ip -o -4 addr show",
            "ip -o -6 addr show scope global",
            "ip -o link show type vxlan",
            "ip neigh show nud permanent",
            "ip rule",
            "nft list ruleset",
            "bridge -d link",
            "sysctl -a --pattern route_localnet",
        ]
        .map(|line| {
            let (program, arguments) = line.split_once(' ').unwrap();
            exec(&self.netns, program, arguments)
        })
        .join("---\n")
    }

    fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        // Spawn it, because only the runtime's own threads are in the namespace.
        let runtime = self.runtime.as_ref().unwrap();
        runtime.block_on(runtime.spawn(work)).unwrap()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            self.run(async move { drop(path) });
        }
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(WAIT_LIMIT);
        }
    }
}

/// Returns the IPv6 address on the switch of the host or client with that last byte.
pub(crate) fn outer6(last: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, u16::from(last))
}

/// Moves the calling thread into a namespace.
pub(crate) fn enter(netns: &str) {
    let file = File::open(format!("/run/netns/{netns}")).unwrap();
    setns(file, CloneFlags::CLONE_NEWNET).unwrap();
}

/// Runs `work` in a namespace.
pub(crate) fn inside<T: Send>(netns: &str, work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let thread = scope.spawn(|| {
            enter(netns);
            work()
        });
        match thread.join() {
            Ok(value) => value,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}

/// Runs `ip` in a namespace.
pub(crate) fn ip(netns: &str, arguments: &str) {
    run("ip", &format!("-n {netns} {arguments}"));
}

/// Runs a program in a namespace and returns its output.
pub(crate) fn exec(netns: &str, program: &str, arguments: &str) -> String {
    run("ip", &format!("netns exec {netns} {program} {arguments}"))
}

fn run(program: &str, arguments: &str) -> String {
    let output = Command::new(program)
        .args(arguments.split_whitespace())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{program} {arguments}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}
