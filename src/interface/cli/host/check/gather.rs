//! Collects facts about the host, without evaluating them or changing anything.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::fs::{StatVfsMountFlags, statvfs};
use swarmr_api_types::info::SwarmInfo;
use swarmr_client::{Client, ClientError, api};
use swarmr_net_core::host_firewall::HostFirewall;
use swarmr_spec::network::{Subnet, TUNNEL_PORT};

use super::Requirements;
use super::facts::{Disk, Engine, Facts, Filters, Module, Port, Route};
use crate::connect::context::Context;
use crate::connect::examination;
use crate::connect::options::MachineFlags;

const ENGINE_DEADLINE: Duration = Duration::from_secs(10);
const TUNNEL_DEVICE: &str = "/sys/class/net/swr-tunnel";
const DEFAULT_PORT: u16 = 2377;
const DEFAULT_DATA_PATH_PORT: u16 = 4789;

/// Collects the input of all checks. Skips the ports if a daemon is running, because it has bound
/// them.
pub(super) async fn facts(
    context: &Context,
    machine: &MachineFlags,
    expected: &Requirements,
    is_daemon_running: bool,
) -> Facts {
    let engine_socket = machine.engine_socket();
    let has_engine = engine_socket.is_some();
    let mut ports = Vec::new();
    let mut filters = None;
    if has_engine {
        filters = Some(self::filters(context, expected, is_daemon_running).await);
    }
    if !is_daemon_running {
        ports.push(listen_port(&expected.listen_addr));
        if has_engine {
            ports.push(data_path_port(expected.data_path_port));
            ports.push(tunnel_port());
        }
    }
    let engine = match engine_socket {
        None => Engine::NotNeeded,
        Some(socket) => engine(context, socket).await,
    };
    let mut disks = vec![disk("daemon state", &machine.paths.state_dir)];
    if let Engine::Responding(info) = &engine
        && !info.docker_root_dir.is_empty()
    {
        disks.push(disk("engine", Path::new(&info.docker_root_dir)));
    }
    Facts {
        is_root: !has_engine || nix::unistd::geteuid().is_root(),
        modules: if has_engine { modules() } else { Vec::new() },
        ip_forward: if has_engine {
            read("/proc/sys/net/ipv4/ip_forward").map(|text| text.trim() != "0")
        } else {
            None
        },
        nft: if has_engine {
            nft_version()
        } else {
            Some(String::new())
        },
        engine,
        ports,
        addresses: super::addresses::gather(),
        routes: if has_engine { routes(None) } else { Vec::new() },
        clock_secs: context.now().0 / 1_000_000_000,
        memory_bytes: memory_bytes(),
        disks: disks.into_iter().flatten().collect(),
        has_cgroups: !has_engine
            || Path::new("/sys/fs/cgroup")
                .read_dir()
                .is_ok_and(|mut dir| dir.next().is_some()),
        filters,
        engine_is_swarmr: engine_socket == Some(context.client.socket()),
    }
}

async fn filters(context: &Context, expected: &Requirements, is_daemon_running: bool) -> Filters {
    let mut control_port = split_listen_addr(&expected.listen_addr).1;
    let mut vxlan_port = data_path_port_or_default(expected.data_path_port);
    let mut filters = Filters {
        rules: HostFirewall::read().await,
        ..Filters::default()
    };
    if is_daemon_running && let Some(swarm) = membership(context).await {
        filters.reported = reported_faults(context).await;
        if swarm.nodes != 1 {
            return filters;
        }
        let mut managers = swarm.remote_managers.iter().flatten();
        control_port = managers
            .next()
            .map_or(control_port, |it| split_listen_addr(&it.addr).1);
        vxlan_port = swarm.cluster.map_or(vxlan_port, |it| it.data_path_port);
    }
    filters.ports = vec![control_port, TUNNEL_PORT, vxlan_port];
    filters.vxlan_port = Some(vxlan_port);
    filters
}

/// Returns the running daemon's view of its cluster, if it has one.
async fn membership(context: &Context) -> Option<SwarmInfo> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Info {
        swarm: SwarmInfo,
    }
    let info: Info = context.call(api::system::info().decode_as()).await.ok()?;
    Some(info.swarm).filter(|swarm| swarm.local_node_state == "active")
}

/// Has the nodes check their firewalls and probe each other. A worker checks only from itself.
async fn reported_faults(context: &Context) -> Vec<String> {
    let nodes = match examination::run_doctor(context, false).await {
        Ok(examination) => examination.nodes,
        Err(failure) => return vec![format!("the nodes could not check it: {}", failure.message)],
    };
    let mut faults = Vec::new();
    for node in &nodes {
        let name = examination::name(node);
        if !node.error.is_empty() {
            faults.push(format!("node {name} could not check it: {}", node.error));
        }
        let found = node.examination.remaining.iter();
        let blocked = found.filter(|it| matches!(it.part.as_str(), "host-firewall" | "probe"));
        faults.extend(blocked.map(|it| format!("node {name}: {}", it.what)));
    }
    faults
}

/// Returns the routes of process `pid` (this process if `None`), except the default route.
pub(super) fn routes(pid: Option<i32>) -> Vec<Route> {
    let path = pid.map_or_else(
        || "/proc/self/net/route".to_owned(),
        |pid| format!("/proc/{pid}/net/route"),
    );
    read(&path)
        .map(|table| parse_routes(&table))
        .unwrap_or_default()
}

fn parse_routes(table: &str) -> Vec<Route> {
    table
        .lines()
        .skip(1)
        .filter_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let address = |column: usize| {
                u32::from_str_radix(columns.get(column)?, 16)
                    .ok()
                    // The kernel prints the network-order bytes as a native-endian integer.
                    .map(|value| Ipv4Addr::from(value.to_ne_bytes()))
            };
            let destination = address(1)?;
            let mask = address(7)?;
            let prefix = u8::try_from(u32::from(mask).count_ones()).ok()?;
            if prefix == 0 {
                return None;
            }
            Some(Route {
                subnet: Subnet::new(destination, prefix)?,
                device: (*columns.first()?).to_owned(),
            })
        })
        .collect()
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok()
}

fn modules() -> Vec<(&'static str, Module)> {
    let dependencies = read("/proc/sys/kernel/osrelease").and_then(|release| {
        let dir = format!("/lib/modules/{}", release.trim());
        let dep = read(&format!("{dir}/modules.dep"))?;
        Some(dep + &read(&format!("{dir}/modules.builtin")).unwrap_or_default())
    });
    ["vxlan", "br_netfilter"]
        .into_iter()
        .map(|name| (name, module(name, dependencies.as_deref())))
        .collect()
}

fn module(name: &str, dependencies: Option<&str>) -> Module {
    let sysctl = "/proc/sys/net/bridge/bridge-nf-call-iptables";
    if Path::new("/sys/module").join(name).exists()
        || (name == "br_netfilter" && Path::new(sysctl).exists())
    {
        return Module::Loaded;
    }
    match dependencies {
        None => Module::Unknown,
        Some(list) if list.contains(&format!("/{name}.ko")) => Module::Loadable,
        Some(_) => Module::Missing,
    }
}

fn nft_version() -> Option<String> {
    Some(output("nft", &["--version"])?.trim().to_owned())
}

pub(super) fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

async fn engine(context: &Context, socket: &Path) -> Engine {
    let client = Client::new(socket, context.client.request_id()).with_deadline(ENGINE_DEADLINE);
    let socket = socket.to_owned();
    match client.call(api::system::info().decode_as()).await {
        Ok(info) => Engine::Responding(info),
        Err(ClientError::NotRunning { .. }) => Engine::Absent { socket },
        Err(ClientError::NoPermission { .. }) => Engine::NoPermission { socket },
        Err(error) => Engine::Unresponsive {
            socket,
            error: error.to_string(),
        },
    }
}

/// Splits a listen address into host and port.
fn split_listen_addr(listen_addr: &str) -> (&str, u16) {
    match listen_addr.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().unwrap_or(DEFAULT_PORT)),
        None => (listen_addr, DEFAULT_PORT),
    }
}

const fn data_path_port_or_default(port: u16) -> u16 {
    match port {
        0 => DEFAULT_DATA_PATH_PORT,
        port => port,
    }
}

fn listen_port(listen_addr: &str) -> Port {
    let (host, port) = split_listen_addr(listen_addr);
    // The daemon resolves interface names. The wildcard address is enough to detect a port in use.
    let host: Ipv4Addr = host.parse().unwrap_or(Ipv4Addr::UNSPECIFIED);
    Port {
        number: port,
        purpose: "all control traffic",
        bind_error: bind(host, port),
    }
}

fn tunnel_port() -> Port {
    Port {
        number: TUNNEL_PORT,
        purpose: "encrypted networks",
        // The tunnel outlives the daemon, and the next daemon takes it over.
        bind_error: bind(Ipv4Addr::UNSPECIFIED, TUNNEL_PORT)
            .filter(|_| !Path::new(TUNNEL_DEVICE).exists()),
    }
}

fn data_path_port(port: u16) -> Port {
    let number = data_path_port_or_default(port);
    Port {
        number,
        purpose: "overlay networks",
        // VXLAN devices can share a port, so an existing one is not a conflict.
        bind_error: bind(Ipv4Addr::UNSPECIFIED, number).filter(|_| !has_vxlan_device()),
    }
}

fn bind(host: Ipv4Addr, port: u16) -> Option<String> {
    UdpSocket::bind((host, port))
        .err()
        .map(|error| error.to_string())
}

fn has_vxlan_device() -> bool {
    let Ok(devices) = Path::new("/sys/class/net").read_dir() else {
        return false;
    };
    devices.filter_map(Result::ok).any(|device| {
        fs::read_to_string(device.path().join("uevent"))
            .is_ok_and(|uevent| uevent.contains("DEVTYPE=vxlan"))
    })
}

/// Describes the file system that contains `path`, or that will once it is created.
fn disk(purpose: &'static str, path: &Path) -> Option<Disk> {
    let existing = path.ancestors().find(|dir| dir.exists())?;
    let found = statvfs(existing).ok()?;
    Some(Disk {
        purpose,
        path: path.to_owned(),
        free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
        is_read_only: found.f_flag.contains(StatVfsMountFlags::RDONLY),
    })
}

fn memory_bytes() -> Option<u64> {
    let line = read("/proc/meminfo")?;
    let kilobytes: u64 = line
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()?;
    kilobytes.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_route_table_is_parsed() {
        let table = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
            eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
            eth0\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";
        let routes = parse_routes(table);
        assert_eq!(
            routes,
            [Route {
                subnet: "192.0.2.0/24".parse().unwrap(),
                device: "eth0".to_owned()
            }]
        );
    }

    #[test]
    fn port_in_use_is_detected() {
        let holder = UdpSocket::bind("127.0.0.1:0").unwrap();
        let number = holder.local_addr().unwrap().port();
        let taken = listen_port(&format!("127.0.0.1:{number}"));
        assert_eq!(taken.number, number);
        assert!(taken.bind_error.is_some());
    }
}
