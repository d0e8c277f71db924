//! Tests of the tunnel's handover between two data planes. They need root.

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;

use nix::sched::{CloneFlags, unshare};

use super::client::{connect_and_handshake, exchange};
use super::message::{GENERATION, PlaneRequest, PlaneResponse};
use super::server::socket_in;
use super::tests::{WAIT, WAIT_LIMIT, remote, start, wait_until_listening};
use crate::tunnel::{DesiredTunnel, PrivateKey, Tunnel, TunnelPeer};

const TUNNEL_PORT: u16 = 2378;
const ECHO_PORT: u16 = 7;
/// Number of datagrams that are in flight at all times.
const WINDOW: u32 = 32;

fn inner(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(240, 83, 0, host)
}

/// Returns the configuration of host 1 or 2.
fn desired(host: u8, key: &PrivateKey, peer_key: &PrivateKey) -> DesiredTunnel {
    let peer = 3 - host;
    DesiredTunnel {
        address: inner(host),
        prefix: 16,
        mtu: 1440,
        port: TUNNEL_PORT,
        keys: vec![key.clone()],
        peers: vec![TunnelPeer {
            mtu: None,
            address: inner(peer),
            endpoint: SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, peer), TUNNEL_PORT),
            keys: vec![peer_key.public()],
        }],
        in_user_space: true,
    }
}

fn ip(arguments: &str) {
    let output = Command::new("ip")
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "ip {arguments}: {output:?}");
}

/// Starts host 2 in a network namespace of its own, with a link to the caller's. Returns its tunnel
/// and a socket inside that.
fn start_peer(desired: &DesiredTunnel) -> (Tunnel, UdpSocket) {
    let caller = nix::unistd::gettid();
    let runtime = tokio::runtime::Handle::current();
    let set_up = || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        ip(&format!(
            "link add two type veth peer name one netns {caller}"
        ));
        ip("address add 192.0.2.2/24 dev two");
        ip("link set two up");
        let tunnel = runtime.block_on(Tunnel::start(desired)).unwrap();
        (tunnel, UdpSocket::bind((inner(2), 0)).unwrap())
    };
    thread::scope(|scope| scope.spawn(set_up).join().unwrap())
}

/// Sends a datagram for each echo until `stop` is set, and fails if an echo is missing.
fn send_datagrams(socket: &UdpSocket, echoes: &AtomicU32, stop: &AtomicBool) {
    socket.connect((inner(1), ECHO_PORT)).unwrap();
    socket.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    let mut sent = 0;
    loop {
        let received = echoes.load(Ordering::Relaxed);
        if sent - received < WINDOW && !stop.load(Ordering::Relaxed) {
            socket.send(b"echo").unwrap();
            sent += 1;
        } else if sent == received {
            return;
        } else {
            let echo = socket.recv(&mut [0; 4]);
            assert!(echo.is_ok(), "{received} of {sent} returned: {echo:?}");
            echoes.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[test]
fn no_datagram_is_lost_while_a_successor_takes_the_tunnel_over() {
    unshare(CloneFlags::CLONE_NEWNET).expect("this test needs root");
    // Its threads inherit the namespace.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(hand_over_under_traffic());
}

async fn hand_over_under_traffic() {
    let key = PrivateKey::generate();
    let peer_key = PrivateKey::generate();
    let (_peer, client) = start_peer(&desired(2, &peer_key, &key));
    ip("address add 192.0.2.1/24 dev one");
    ip("link set one up");
    let tunnel = desired(1, &key, &peer_key);
    let folder = tempfile::tempdir().unwrap();
    let (_old, _stop_old) = start(GENERATION - 1, folder.path());
    wait_until_listening(GENERATION - 1, folder.path()).await;
    let old_socket = socket_in(folder.path(), GENERATION - 1);
    let mut old = tokio::net::UnixStream::connect(old_socket).await.unwrap();
    let request = PlaneRequest::Tunnel(Some(Box::new(tunnel.clone())));
    let response = exchange(&mut old, &request).await.unwrap();
    let is_up = matches!(response, PlaneResponse::Tunneled { problem: None });
    assert!(is_up, "{response:?}");

    let server = UdpSocket::bind((inner(1), ECHO_PORT)).unwrap();
    server.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    thread::spawn(move || {
        while let Ok((_, from)) = server.recv_from(&mut [0; 4]) {
            server.send_to(b"echo", from).unwrap();
        }
    });
    let echoes = Arc::new(AtomicU32::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let sender = thread::spawn({
        let echoes = echoes.clone();
        let stop = stop.clone();
        move || send_datagrams(&client, &echoes, &stop)
    });
    let count = || echoes.load(Ordering::Relaxed);
    WAIT.until("echoes arrive", || count() > 10 * WINDOW).await;

    let (_new, _stop_new) = start(GENERATION, folder.path());
    wait_until_listening(GENERATION, folder.path()).await;
    remote(folder.path()).tunnel(Some(&tunnel)).await.unwrap();
    let before = count();
    WAIT.until("echoes continue", || count() > before + 10 * WINDOW)
        .await;
    stop.store(true, Ordering::Relaxed);
    sender.join().unwrap();

    let new_socket = socket_in(folder.path(), GENERATION);
    let mut new = connect_and_handshake(&new_socket).await.unwrap();
    for (stream, has_tunnel) in [(&mut old, false), (&mut new, true)] {
        let response = exchange(stream, &PlaneRequest::Count).await.unwrap();
        let PlaneResponse::Counted(stats) = response else {
            panic!("{response:?}");
        };
        assert_eq!(stats.tunnel.is_some(), has_tunnel);
    }
}
