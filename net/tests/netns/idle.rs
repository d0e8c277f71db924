//! Tests of idle connections.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

use net::balance::ProxyProtocol;

use crate::lab::{WAIT, WAIT_LIMIT, exec, inside};
use crate::site::Site;

const DAY_S: u64 = 24 * 3600;

/// Returns the remaining conntrack timeouts, in seconds, of a host's established connections to
/// `port`. Lines are `ipv4 2 tcp 6 SECONDS STATE src=… dport=…`.
fn conntrack_timeouts(netns: &str, port: u16) -> Vec<u64> {
    let table = exec(netns, "cat", "/proc/net/nf_conntrack");
    let port = format!("dport={port} ");
    let lines = table.lines().filter(|line| line.contains(&port));
    let open = lines.filter(|line| line.contains(" ESTABLISHED "));
    open.map(|line| line.split_whitespace().nth(4).unwrap().parse().unwrap())
        .collect()
}

#[test]
fn idle_connection_stays_in_conntrack_for_days_on_every_host() {
    let mut site = Site::new();
    let server = inside(&site.containers[2], || {
        TcpListener::bind("0.0.0.0:8080").unwrap()
    });
    let mut proxied = site.port(81, &[21]);
    proxied.proxy = Some(ProxyProtocol::V1);
    site.apply(&[site.vip(&[21])], &[site.port(80, &[21]), proxied]);
    let receiver = &site.lab.hosts[2];
    let serving = &site.lab.hosts[1].netns;
    let open = |netns: &str, to: Ipv4Addr, port: u16| {
        let client = inside(netns, || TcpStream::connect(SocketAddr::from((to, port))));
        (client.unwrap(), server.accept().unwrap().0)
    };
    let outside = site.lab.outside();
    let mut balanced = open(&outside, receiver.address, 80);
    for (netns, port) in [(&receiver.netns, 80), (serving, 8080)] {
        WAIT.block_until("the conntrack entry has a timeout of days", || {
            let left = conntrack_timeouts(netns, port);
            !left.is_empty() && left.iter().all(|left| *left > DAY_S)
        });
    }
    // The host relays this one as two connections, both with keepalives.
    let mut relayed = open(&outside, receiver.address, 81);
    for port in [81, 8080] {
        WAIT.block_until("both conntrack entries have a timeout of days", || {
            let left = conntrack_timeouts(&receiver.netns, port);
            !left.is_empty() && left.iter().all(|left| *left > DAY_S)
        });
        let sockets = exec(&receiver.netns, "ss", "-tnoH state established");
        let half = |line: &&str| line.contains(&format!(":{port} "));
        let half = sockets.lines().find(half);
        assert!(half.is_some_and(|it| it.contains("keepalive")), "{sockets}");
    }
    for (client, server) in [&mut balanced, &mut relayed] {
        server.write_all(b"!").unwrap();
        let mut output = [0];
        client.read_exact(&mut output).unwrap();
        client.set_nonblocking(true).unwrap();
        let silent = client.read(&mut output).unwrap_err();
        assert_eq!((output, silent.kind()), (*b"!", ErrorKind::WouldBlock));
    }
}

#[test]
fn client_that_only_reads_is_reset_when_its_backend_is_lost() {
    let mut site = Site::dual();
    let _server = inside(&site.containers[2], || {
        TcpListener::bind("[::]:8080").unwrap()
    });
    let outside = site.lab.outside();
    let member = site.containers[0].clone();
    let paths = [
        (&member, SocketAddr::from((site.overlay.ip(100), 8080))),
        (&member, SocketAddr::from((site.overlay.ip6(100), 8080))),
        (&outside, SocketAddr::from((site.lab.hosts[2].address, 80))),
    ];
    // The reset comes from the client's node, or from the remaining backend.
    for remaining in [&[][..], &[12]] {
        site.apply(&[site.vip(&[21])], &[site.port(80, &[21])]);
        let clients = paths.map(|(netns, to)| inside(netns, || TcpStream::connect(to)).unwrap());
        site.apply(&[site.vip(remaining)], &[site.port(80, remaining)]);
        for (mut client, (_, to)) in clients.into_iter().zip(paths) {
            client.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
            let error = client.read(&mut [0]).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{to}");
        }
    }
}
