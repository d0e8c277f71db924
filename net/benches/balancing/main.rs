//! Benchmark of load balancing with many services: connect time through a VIP compared with a
//! direct connection, and the time to change one endpoint.
//!
//! Builds a host and two containers in network namespaces, loads the table, and prints one line per
//! result, or one object per result with `--json`.

#[path = "../../tests/netns/lab.rs"]
#[allow(dead_code, clippy::unwrap_used)]
mod lab;

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use net::balance::{DesiredBalancing, DesiredVip};
use net::datapath::DesiredState;
use net::dns::Table;
use net::overlay::{DesiredNetwork, DesiredOverlay, Subnet};
use socket2::SockRef;

use lab::{Lab, enter, inside, ip};

const SERVICES: u32 = 10_000;
const BACKENDS: u32 = 10;
const CHANGES: u32 = 2_000;
const CONNECTIONS: usize = 20_000;
const PORT: u16 = 8080;
const BRIDGE: &str = "bench0";
/// First of the backend addresses that are assigned to the server's container.
const SERVER: u32 = 0x0a20_0000;
const VIPS: u32 = 0x0a10_0000;

fn main() -> ExitCode {
    let json = std::env::args().any(|it| it == "--json");
    let mut lab = Lab::new(1);
    let netns = lab.hosts[0].netns.clone();
    ip(&netns, &format!("link add {BRIDGE} type bridge"));
    ip(&netns, &format!("addr add 10.0.0.1/8 dev {BRIDGE}"));
    ip(&netns, &format!("link set {BRIDGE} up"));
    let client = container(&mut lab, 2);
    let server = container(&mut lab, SERVER & 0xff_ffff);
    for last in 1..BACKENDS {
        let address = Ipv4Addr::from(SERVER + last);
        ip(&server, &format!("addr add {address}/8 dev eth0"));
    }
    let mut desired = desired();
    let start = Instant::now();
    lab.hosts[0].apply(desired.clone());
    let load = start.elapsed();
    serve(&server);

    let mut rows = Vec::new();
    rows.push(("full_load", load.as_secs_f64(), "s"));
    let (changes, settled) = changes(&mut lab, &mut desired);
    rows.push(("endpoint_change_p50", millis(&changes, 50), "ms"));
    rows.push(("endpoint_change_p99", millis(&changes, 99), "ms"));
    rows.push(("endpoint_settled_p99", millis(&settled, 99), "ms"));
    let (direct, by_vip) = measure_connects(&client);
    rows.push(("direct_connect", millis(&direct, 50) * 1e3, "µs"));
    rows.push(("vip_connect", millis(&by_vip, 50) * 1e3, "µs"));
    let peer = millis(&direct, 50) * 1e3;
    for (name, value, unit) in rows {
        let peer_suffix = match (json, name) {
            (true, "vip_connect") => {
                format!(r#","peer":"direct_connect","peer_value":{peer:.3}"#)
            }
            (false, "vip_connect") => format!("  {:.3} of a direct one", value / peer),
            _ => String::new(),
        };
        if json {
            println!(r#"{{"name":"{name}","value":{value:.3},"unit":"{unit}"{peer_suffix}}}"#)
        } else {
            println!("{name:24} {value:10.3} {unit}{peer_suffix}")
        }
    }
    ExitCode::SUCCESS
}

fn container(lab: &mut Lab, offset: u32) -> String {
    let address = Ipv4Addr::from(0x0a00_0000 + offset);
    let netns = lab.add_container(0, &[(BRIDGE, address)]);
    ip(&netns, &format!("addr add {address}/8 dev eth0"));
    netns
}

/// Returns all services with all their backends on one network. Only the first service's backends
/// exist.
fn desired() -> DesiredState {
    let vips: Vec<DesiredVip> = (0..SERVICES)
        .map(|service| DesiredVip {
            name: format!("service-{service} on bench"),
            address: Ipv4Addr::from(VIPS + service),
            backends: (0..BACKENDS)
                .map(|it| Ipv4Addr::from(SERVER + service * BACKENDS + it))
                .collect(),
            sticky: false,
        })
        .collect();
    DesiredState {
        tunnel: None,
        overlay: DesiredOverlay {
            networks: vec![DesiredNetwork {
                id: "bench".to_owned(),
                bridge: BRIDGE.to_owned(),
                vni: 4097,
                port: 4789,
                local_vtep: Ipv4Addr::new(192, 168, 77, 1),
                underlay: None,
                mtu: 1450,
                path_mtu: None,
                subnet: Subnet::new(Ipv4Addr::new(10, 0, 0, 0), 8).expect("a subnet"),
                subnet6: None,
                gateway: Ipv4Addr::new(10, 0, 0, 1),
                peers: Vec::new(),
                peer_sources: Vec::new(),
                remotes: Vec::new(),
                vips: vec![Ipv4Addr::from(VIPS)],
                internal: false,
            }],
        },
        balance: DesiredBalancing {
            held: vips.iter().flat_map(|it| it.backends.clone()).collect(),
            vips,
            ..DesiredBalancing::default()
        },
        policies: Default::default(),
        dns: Table::default(),
        restore_engine_rules: false,
    }
}

/// Removes and restores endpoints of services across the table. Returns the times until the rules
/// are updated, and the times until conntrack cleanup is done.
fn changes(lab: &mut Lab, desired: &mut DesiredState) -> (Vec<Duration>, Vec<Duration>) {
    let mut times = Vec::new();
    let mut settled = Vec::new();
    for change in 0..CHANGES {
        let service = 1 + (change / 2).wrapping_mul(7919) % (SERVICES - 1);
        let at = usize::try_from(service).unwrap_or(0);
        let backends = &mut desired.balance.vips[at].backends;
        match change % 2 {
            0 => drop(backends.remove(3)),
            _ => backends.insert(3, Ipv4Addr::from(SERVER + service * BACKENDS + 3)),
        }
        let next = desired.clone();
        let start = Instant::now();
        times.push(lab.hosts[0].apply(next));
        settled.push(start.elapsed());
    }
    (times, settled)
}

fn serve(netns: &str) {
    let listener = inside(netns, || {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).expect("the server's port is free")
    });
    // The backlog of the standard library is enough for one client.
    std::thread::spawn(move || while listener.accept().is_ok() {});
}

/// Times direct and load-balanced connections alternately.
fn measure_connects(client: &str) -> (Vec<Duration>, Vec<Duration>) {
    let mut direct = Vec::new();
    let mut balanced = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            enter(client);
            for round in 0..CONNECTIONS {
                let own = SERVER + u32::try_from(round).unwrap_or(0) % BACKENDS;
                direct.push(connect(Ipv4Addr::from(own)));
                balanced.push(connect(Ipv4Addr::from(VIPS)));
            }
        });
    });
    (direct, balanced)
}

fn connect(address: Ipv4Addr) -> Duration {
    let start = Instant::now();
    let stream = TcpStream::connect(SocketAddr::from((address, PORT))).expect("it answers");
    let time = start.elapsed();
    // Reset on drop, so that no port stays in TIME_WAIT.
    SockRef::from(&stream)
        .set_linger(Some(Duration::ZERO))
        .expect("an open socket");
    time
}

fn millis(times: &[Duration], percent: usize) -> f64 {
    let mut times = times.to_vec();
    times.sort_unstable();
    let index = (times.len() * percent / 100).min(times.len().saturating_sub(1));
    times
        .get(index)
        .map_or(0.0, |time| time.as_secs_f64() * 1e3)
}
