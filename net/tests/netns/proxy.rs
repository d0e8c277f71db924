//! Tests of published ports with the PROXY protocol.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, TcpListener, TcpStream};
use std::thread::{self, JoinHandle};

use net::balance::{DesiredPort, ProxyProtocol};
use socket2::SockRef;

use crate::containers::{Load, assert_unreachable, read_response};
use crate::lab::inside;
use crate::site::{SAMPLE_CALLS, Site, distinct_responses, set};

/// A server that responds with its name and the client and server addresses from the PROXY header.
struct ProxyProtocolServer {
    listener: TcpListener,
    thread: Option<JoinHandle<()>>,
}

impl ProxyProtocolServer {
    fn start(netns: &str, name: &str) -> Self {
        let listener = inside(netns, || TcpListener::bind("0.0.0.0:8080").unwrap());
        let accepting = listener.try_clone().unwrap();
        let name = name.to_owned();
        let thread = thread::spawn(move || {
            while let Ok((mut client, _)) = accepting.accept() {
                // A client may have gone meanwhile.
                if let Some(header) = header(&mut client) {
                    let _ = write!(client, "{name} {header}");
                }
            }
        });
        Self {
            listener,
            thread: Some(thread),
        }
    }
}

impl Drop for ProxyProtocolServer {
    fn drop(&mut self) {
        let _ = SockRef::from(&self.listener).shutdown(Shutdown::Both);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Reads a header of either version and returns its client and server addresses.
fn header(client: &mut TcpStream) -> Option<String> {
    let mut start = [0; 16];
    client.read_exact(&mut start).ok()?;
    if start.starts_with(b"PROXY ") {
        let mut line = start.to_vec();
        while !line.ends_with(b"\r\n") {
            let mut byte = [0];
            client.read_exact(&mut byte).ok()?;
            line.extend(byte);
        }
        let line = String::from_utf8(line).unwrap();
        let words: Vec<&str> = line.split_whitespace().collect();
        return Some(format!("{} {}", words[2], words[3]));
    }
    let mut rest = vec![0; usize::from(start[15])];
    client.read_exact(&mut rest).ok()?;
    let ips: Vec<IpAddr> = match rest.len() {
        12 => rest[..8]
            .chunks(4)
            .map(|ip| IpAddr::from(<[u8; 4]>::try_from(ip).unwrap()))
            .collect(),
        _ => rest[..32]
            .chunks(16)
            .map(|ip| IpAddr::from(<[u8; 16]>::try_from(ip).unwrap()))
            .collect(),
    };
    Some(format!("{} {}", ips[0], ips[1]))
}

fn with_proxy_protocol(proxy: ProxyProtocol, port: DesiredPort) -> DesiredPort {
    DesiredPort {
        proxy: Some(proxy),
        ..port
    }
}

#[test]
fn proxy_protocol_reports_clients_from_every_origin() {
    let mut site = Site::dual();
    let _servers = [
        ProxyProtocolServer::start(&site.containers[1], "b"),
        ProxyProtocolServer::start(&site.containers[2], "c"),
    ];
    let ports = [
        with_proxy_protocol(ProxyProtocol::V1, site.port(81, &[12, 21])),
        with_proxy_protocol(ProxyProtocol::V2, site.port(82, &[12, 21])),
    ];
    site.apply(&[site.vip(&[12, 21])], &ports);
    let container = &site.containers[0];
    let outside = site.lab.outside();
    for port in [81, 82] {
        for host in &site.lab.hosts {
            let four: IpAddr = host.address.into();
            let six: IpAddr = host.address6.into();
            let own = Ipv4Addr::LOCALHOST.into();
            let own6 = Ipv6Addr::LOCALHOST.into();
            for (netns, to, client) in [
                (&outside, four, "192.168.77.99"),
                (&outside, six, "fd77::63"),
                (&host.netns, own, "127.0.0.1"),
                (&host.netns, own6, "::1"),
                (&host.netns, four, &four.to_string()),
                (&host.netns, six, &six.to_string()),
            ] {
                let replies = distinct_responses(SAMPLE_CALLS, || read_response(netns, to, port));
                let both = ["b", "c"].map(|name| format!("{name} {client} {to}"));
                assert_eq!(replies, both.into(), "{to}:{port}");
            }
        }
        let host = &site.lab.hosts[0];
        let to = host.address;
        let replies = distinct_responses(SAMPLE_CALLS, || read_response(container, to, port));
        let both = ["b", "c"].map(|name| format!("{name} 10.0.1.11 {to}"));
        assert_eq!(replies, both.into());
        let replies = read_response(container, host.address6, port);
        assert!(replies.ends_with(&format!("fd00:0:0:1::b {}", host.address6)));
    }
    // Nothing else on the host is open to containers.
    let _other = inside(&site.lab.hosts[0].netns, || TcpListener::bind("0.0.0.0:83"));
    assert_unreachable(container, site.lab.hosts[0].address, 83);
    assert_unreachable(container, site.overlay.ip(1), 81);
}

#[test]
fn backend_removal_fails_no_connection() {
    let mut site = Site::new();
    let mut servers = vec![
        ProxyProtocolServer::start(&site.containers[1], "b"),
        ProxyProtocolServer::start(&site.containers[2], "c"),
    ];
    let port =
        |site: &Site, last: &[u8]| [with_proxy_protocol(ProxyProtocol::V2, site.port(80, last))];
    site.held = vec![12, 21];
    site.apply(&[site.vip(&[12, 21])], &port(&site, &[12, 21]));
    let load = Load::start(&site.lab.outside(), site.lab.hosts[2].address, 80);
    for _ in 0..10 {
        site.apply(&[site.vip(&[12])], &port(&site, &[12]));
        // After the apply, the backend gets no new connections and may stop.
        drop(servers.pop());
        servers.push(ProxyProtocolServer::start(&site.containers[2], "c"));
        site.apply(&[site.vip(&[12, 21])], &port(&site, &[12, 21]));
    }
    let replies = load.end();
    let failed: Vec<_> = replies.iter().filter(|it| it.is_err()).collect();
    assert!(failed.is_empty(), "of {}: {failed:?}", replies.len());
    assert!(replies.len() > 10);
    // Without a header, the kernel balances the same port again.
    site.apply(&[site.vip(&[12])], &[site.port(80, &[12])]);
    drop(servers);
    let _server = crate::containers::Server::start(&site.containers[1], 8080, "b");
    let replies = distinct_responses(1, || {
        read_response(&site.lab.outside(), site.lab.hosts[2].address, 80)
    });
    assert_eq!(replies, set(&["b 192.168.77.99"]));
}
