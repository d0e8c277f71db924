//! Tests of the daemon's client against an in-process data plane server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::time::Duration;

use test_support::WaitLimit;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::message::GENERATION;
use super::server::{serve_as, socket_in};
use super::{Launch, Remote, RemoteError};
use crate::balance::{DesiredActivation, DesiredRelay, PortBinding, Protocol};
use crate::dns::{DnsNetwork, LISTEN_PORT, RecordMap, Table};
use crate::fence::DesiredFence;
use crate::thaw::DesiredThaw;

pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(20);
pub(super) const WAIT: WaitLimit = WaitLimit(WAIT_LIMIT);

pub(super) fn start(generation: u32, folder: &Path) -> (JoinHandle<()>, CancellationToken) {
    let stop = CancellationToken::new();
    let folder = folder.to_owned();
    let stopped = stop.clone();
    let process = tokio::spawn(async move {
        serve_as(generation, &folder, stopped).await.unwrap();
    });
    (process, stop)
}

pub(super) async fn wait_until_listening(generation: u32, folder: &Path) {
    let path = socket_in(folder, generation);
    WAIT.until("the process listens", || path.exists()).await;
}

/// Returns a client that cannot start a process.
pub(super) fn remote(folder: &Path) -> Remote {
    let launch = Launch {
        program: "/nonexistent/swarmr".into(),
        arguments: vec!["dataplane".into()],
        folder: folder.to_owned(),
    };
    Remote::new(launch, Vec::new())
}

fn free_port() -> u16 {
    let listener = TcpListener::bind("0.0.0.0:0").unwrap();
    listener.local_addr().unwrap().port()
}

/// Returns ports to hold, and a server to relay to.
fn holds(ports: &[(Protocol, u16)]) -> (BTreeMap<PortBinding, DesiredRelay>, TcpListener) {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let SocketAddr::V4(to) = server.local_addr().unwrap() else {
        panic!("it was bound over IPv4");
    };
    let ports = ports.iter().map(|(protocol, port)| {
        let binding = PortBinding::everywhere(*protocol, *port);
        let to = Some(to);
        let relay = DesiredRelay {
            to,
            ..DesiredRelay::default()
        };
        (binding, relay)
    });
    (ports.collect(), server)
}

/// Returns a random loopback address, so that tests do not collide.
fn random_gateway() -> Ipv4Addr {
    let [_, _, a, b] = rand::random::<u32>().to_be_bytes();
    Ipv4Addr::new(127, 77, a, b.clamp(1, 254))
}

pub(super) fn names(gateway: Ipv4Addr, address: Ipv4Addr) -> Table {
    let network = DnsNetwork {
        id: "n".to_owned(),
        name: "n".to_owned(),
        subnet: "127.0.0.0/8".parse().unwrap(),
        gateway,
        internal: true,
        names: RecordMap::from_iter([("web".to_owned(), vec![std::net::IpAddr::from(address)])]),
        pointers: RecordMap::new(),
        served: RecordMap::new(),
        stacks: BTreeMap::new(),
        namespaces: Default::default(),
        zone: None,
    };
    Table {
        networks: vec![network],
        ..Table::default()
    }
}

/// Resolves `web` through the resolver at `gateway`.
async fn resolve(gateway: Ipv4Addr) -> Ipv4Addr {
    resolve_at(gateway, LISTEN_PORT).await
}

pub(super) async fn resolve_at(gateway: Ipv4Addr, port: u16) -> Ipv4Addr {
    tokio::task::spawn_blocking(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
        let question = b"\0\x07\x01\0\0\x01\0\0\0\0\0\0\x03web\0\0\x01\0\x01";
        socket.send_to(question, (gateway, port)).unwrap();
        let mut answer = [0; 512];
        let length = socket.recv(&mut answer).unwrap();
        let address: [u8; 4] = answer[length - 4..length].try_into().unwrap();
        Ipv4Addr::from(address)
    })
    .await
    .unwrap()
}

#[tokio::test]
async fn configuration_survives_the_daemon() {
    let folder = tempfile::tempdir().unwrap();
    let (process, _stop) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    let port = free_port();
    let (desired_ports, _server) = holds(&[(Protocol::Tcp, port)]);
    let ports: BTreeSet<PortBinding> = desired_ports.keys().copied().collect();
    let gateway = random_gateway();
    let mut daemon = remote(folder.path());
    let (held, problems) = daemon.hold(&desired_ports).await.unwrap();
    assert_eq!((held, problems.len()), (ports.clone(), 0));
    daemon.release(&ports).await.unwrap();
    let table = names(gateway, Ipv4Addr::new(10, 0, 0, 1));
    assert!(daemon.name(&table).await.unwrap().is_empty());
    drop(daemon);
    assert_eq!(resolve(gateway).await, Ipv4Addr::new(10, 0, 0, 1));
    let error = TcpListener::bind(("0.0.0.0", port)).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);

    // Whatever the next daemon sends first, the parts that it has not configured yet keep running.
    let mut daemon = remote(folder.path());
    daemon.fence(DesiredFence::default()).await.unwrap();
    daemon.release(&BTreeSet::new()).await.unwrap();
    daemon.hold(&desired_ports).await.unwrap();
    assert_eq!(resolve(gateway).await, Ipv4Addr::new(10, 0, 0, 1));
    drop(daemon);

    // A daemon with nothing to serve stops the process.
    let mut daemon = remote(folder.path());
    let table = names(gateway, Ipv4Addr::new(10, 0, 0, 2));
    assert!(daemon.name(&table).await.unwrap().is_empty());
    assert_eq!(resolve(gateway).await, Ipv4Addr::new(10, 0, 0, 2));
    daemon.release(&BTreeSet::new()).await.unwrap();
    daemon.name(&Table::default()).await.unwrap();
    assert!(!process.is_finished(), "it may have a tunnel");
    daemon.tunnel(None).await.unwrap();
    tokio::time::timeout(WAIT_LIMIT, process)
        .await
        .unwrap()
        .unwrap();
    assert!(!socket_in(folder.path(), GENERATION).exists());
}

#[tokio::test]
async fn frozen_containers_are_thawed_after_the_daemon_has_died() {
    let folder = tempfile::tempdir().unwrap();
    let (process, stop) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    let cgroups = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [finished, abandoned] = cgroups.each_ref().map(|it| it.path().join("cgroup.freeze"));
    let thaw = |freezer: &Path| {
        std::fs::write(freezer, "1").unwrap();
        DesiredThaw {
            freezers: vec![freezer.to_owned()],
            after_millis: 500,
        }
    };
    let mut daemon = remote(folder.path());
    daemon.schedule_thaw(thaw(&finished)).await.unwrap();
    daemon.schedule_thaw(DesiredThaw::default()).await.unwrap();
    daemon.schedule_thaw(thaw(&abandoned)).await.unwrap();
    drop(daemon);
    let state = |freezer: &Path| std::fs::read_to_string(freezer).unwrap();
    WAIT.until("the container is thawed", || state(&abandoned) == "0")
        .await;
    assert_eq!(state(&finished), "1");
    stop.cancel();
    process.await.unwrap();
}

#[tokio::test]
async fn connections_to_a_scaled_to_zero_service_are_reported_and_served_later() {
    let folder = tempfile::tempdir().unwrap();
    let (process, stop) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    let port = free_port();
    let (mut desired_ports, server) = holds(&[(Protocol::Tcp, port)]);
    for relay in desired_ports.values_mut() {
        relay.wakes = true;
    }
    let asleep = BTreeSet::from([Ipv4Addr::LOCALHOST]);
    let mut daemon = remote(folder.path());
    daemon.hold(&desired_ports).await.unwrap();
    let desired = DesiredActivation {
        asleep: asleep.clone(),
        ..DesiredActivation::default()
    };
    daemon.set_activation(&desired).await.unwrap();
    assert_eq!(daemon.awaited_services().await.unwrap(), BTreeSet::new());
    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        .await
        .unwrap();
    client.write_all(b"first words").await.unwrap();
    while daemon.awaited_services().await.unwrap() != asleep {
        tokio::task::yield_now().await;
    }
    daemon
        .set_activation(&DesiredActivation::default())
        .await
        .unwrap();
    let mut received = [0; 11];
    let server = server.set_nonblocking(true).map(|()| server).unwrap();
    let server = tokio::net::TcpListener::from_std(server).unwrap();
    let (mut served, _) = server.accept().await.unwrap();
    served.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"first words");
    served.write_all(b"so be it").await.unwrap();
    drop(served);
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.unwrap();
    assert_eq!(answer, "so be it");
    stop.cancel();
    process.await.unwrap();
}

#[tokio::test]
async fn a_process_of_another_generation_hands_over() {
    let folder = tempfile::tempdir().unwrap();
    let older = GENERATION - 1;
    let (process, _stop) = start(older, folder.path());
    wait_until_listening(older, folder.path()).await;
    let port = free_port();
    let (desired_ports, _server) = holds(&[(Protocol::Tcp, port), (Protocol::Udp, port)]);
    // Configure it as its own daemon would have.
    let path = socket_in(folder.path(), older);
    let mut stream = tokio::net::UnixStream::connect(path).await.unwrap();
    let request = super::message::PlaneRequest::Hold(desired_ports.clone());
    super::message::send(&mut stream, &request).await.unwrap();
    super::message::receive::<super::message::PlaneResponse>(&mut stream)
        .await
        .unwrap();
    drop(stream);
    let through_old = TcpStream::connect((Ipv6Addr::LOCALHOST, port))
        .await
        .unwrap();

    let (successor, stop) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    let mut daemon = remote(folder.path());
    let (held, problems) = daemon.hold(&desired_ports).await.unwrap();
    assert!(held.iter().eq(desired_ports.keys()) && problems.is_empty());
    // No DNS table has been sent yet, so the old process may still be serving names.
    assert!(socket_in(folder.path(), older).exists());
    daemon.name(&Table::default()).await.unwrap();
    // The old process is retired, and waits for its last connection.
    WAIT.until("the old entry is no longer visible", || {
        !socket_in(folder.path(), older).exists()
    })
    .await;
    TcpStream::connect((Ipv6Addr::LOCALHOST, port))
        .await
        .unwrap();
    assert!(!process.is_finished());
    let mut byte = [0];
    let open = through_old.try_read(&mut byte);
    assert_eq!(open.unwrap_err().kind(), io::ErrorKind::WouldBlock);
    drop(through_old);
    drop(daemon);
    stop.cancel();
    successor.await.unwrap();
    drop(process);
}

#[tokio::test]
async fn start_failure_names_the_program() {
    let folder = tempfile::tempdir().unwrap();
    let mut daemon = remote(folder.path());
    let (desired_ports, _server) = holds(&[(Protocol::Tcp, 1)]);
    let error = daemon.hold(&desired_ports).await.unwrap_err();
    assert!(matches!(error, RemoteError::Start { .. }), "{error}");
    assert!(error.to_string().contains("/nonexistent/swarmr"), "{error}");
}

#[tokio::test]
async fn daemon_disconnects_and_malformed_messages_are_harmless() {
    let folder = tempfile::tempdir().unwrap();
    let (process, stop) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    let path = socket_in(folder.path(), GENERATION);
    for bytes in [&b"\0\0"[..], b"\xff\xff\xff\xff", b"\0\0\0\x03abc"] {
        let mut stream = tokio::net::UnixStream::connect(&path).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
    }
    let mut daemon = remote(folder.path());
    let (desired_ports, _server) = holds(&[(Protocol::Tcp, free_port())]);
    let (held, _) = daemon.hold(&desired_ports).await.unwrap();
    assert!(held.iter().eq(desired_ports.keys()));
    stop.cancel();
    process.await.unwrap();
}
