//! Tests of bulk transfers through the user-space tunnel, which segments and coalesces packets.

use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};

use crate::lab::{exec, inside};
use crate::overlay::pair_with;

const DEADLINE: Duration = Duration::from_secs(30);

/// Returns bytes whose period is prime, so that a misplaced segment changes them.
fn pattern(length: usize) -> Vec<u8> {
    let period: Vec<u8> = (0..251).collect();
    period.repeat(length / period.len() + 1)[..length].to_vec()
}

/// Sends `bytes` and returns what arrives meanwhile.
fn exchange(stream: &TcpStream, bytes: &[u8]) -> Vec<u8> {
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.set_write_timeout(Some(DEADLINE)).unwrap();
    let mut reader = stream;
    let mut writer = stream;
    let mut received = Vec::new();
    thread::scope(|scope| {
        scope.spawn(move || {
            writer.write_all(bytes).unwrap();
            writer.shutdown(Shutdown::Write).unwrap();
        });
        reader.read_to_end(&mut received).unwrap();
    });
    received
}

/// Returns the number of TCP segments that arrived in `netns` with a wrong checksum.
fn checksum_errors(netns: &str) -> String {
    let counters = exec(netns, "cat", "/proc/net/snmp");
    let mut tcp = counters.lines().filter(|line| line.starts_with("Tcp:"));
    let mut fields = || tcp.next().unwrap().split(' ');
    let mut counters = fields().zip(fields());
    let found = counters.find(|(name, _)| *name == "InCsumErrors");
    found.unwrap().1.to_owned()
}

#[test]
fn tcp_streams_in_both_directions_arrive_intact() {
    // Where the kernel has WireGuard, the second case has it at one end.
    for in_user_space in [&[0, 1][..], &[0]] {
        let (lab, overlay, first, second) = pair_with(true, in_user_space);
        lab.add_address6(&first, overlay.ip6(11), overlay.ip6(1));
        lab.add_address6(&second, overlay.ip6(21), overlay.ip6(2));
        let listener = inside(&second, || TcpListener::bind("[::]:8080").unwrap());
        let sent = pattern(8 << 20);
        for address in [IpAddr::from(overlay.ip(21)), overlay.ip6(21).into()] {
            let to = (address, 8080).into();
            let client = inside(&first, || TcpStream::connect_timeout(&to, DEADLINE)).unwrap();
            let (server, _) = listener.accept().unwrap();
            thread::scope(|scope| {
                for stream in [&client, &server] {
                    let sent = &sent;
                    scope.spawn(move || assert!(exchange(stream, sent) == *sent, "{address}"));
                }
            });
        }
        assert_eq!(checksum_errors(&first), "0");
        assert_eq!(checksum_errors(&second), "0");
    }
}

#[test]
fn datagrams_that_were_sent_as_one_arrive_separately() {
    let (_lab, overlay, first, second) = pair_with(true, &[0, 1]);
    let receiver = inside(&second, || UdpSocket::bind("0.0.0.0:9").unwrap());
    receiver.set_read_timeout(Some(DEADLINE)).unwrap();
    let sender = inside(&first, || UdpSocket::bind("0.0.0.0:0").unwrap());
    setsockopt(&sender, sockopt::UdpGsoSegment, &1001).unwrap();
    let sent = pattern(20_500);
    sender.send_to(&sent, (overlay.ip(21), 9)).unwrap();
    let mut buffer = [0; 2000];
    for datagram in sent.chunks(1001) {
        let length = receiver.recv(&mut buffer).unwrap();
        assert_eq!(buffer[..length], *datagram);
    }
}
