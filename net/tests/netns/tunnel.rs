//! Tests of encrypted overlays: what is visible between hosts, and what is admitted.

use std::io::Read;
use std::net::{Ipv4Addr, UdpSocket};
use std::slice::from_ref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use net::overlay::mac_of;
use net::tunnel::{DEVICE, KernelTunnel, PrivateKey};
use socket2::{Domain, Protocol, Socket, Type};

use crate::containers::{Load, Server, UdpClient, read_response, start_udp};
use crate::fixtures::{Overlay, desired, key};
use crate::lab::{Lab, WAIT, exec, inside, ip};
use crate::overlay::{pair, pair_with};

const CANARY: &str = "canary-in-the-clear";
const ALL_PROTOCOLS: u16 = 3;

/// The combinations of which of two hosts encrypt in user space.
const USERSPACE_COMBINATIONS: [&[usize]; 4] = [&[0, 1], &[], &[0], &[1]];

/// Returns those of [`USERSPACE_COMBINATIONS`] that this kernel supports, and prints a note if that is not all.
fn supported_combinations() -> &'static [&'static [usize]] {
    if kernel_has_wireguard() {
        &USERSPACE_COMBINATIONS
    } else {
        &USERSPACE_COMBINATIONS[..1]
    }
}

fn kernel_has_wireguard() -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let is_supported = runtime.block_on(KernelTunnel::open()).unwrap().is_some();
    if !is_supported {
        eprintln!("skipped in part: this kernel has no WireGuard; scripts/test kernels has one");
    }
    is_supported
}

/// Returns the output of `ip link` for the tunnel device.
fn device(netns: &str) -> String {
    exec(netns, "ip", &format!("-d -o link show {DEVICE}"))
}

/// A capture of all packets that pass the switch.
struct Capture {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Vec<u8>>>,
}

impl Capture {
    fn start(lab: &Lab) -> Self {
        let mut socket = inside(&lab.switch(), || {
            let protocol = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
            Socket::new(Domain::PACKET, Type::RAW, Some(protocol)).unwrap()
        });
        socket
            .set_read_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            let mut packets = Vec::new();
            let mut buffer = vec![0; 1 << 16];
            // After the stop, drain what has arrived without waiting for more.
            loop {
                let ends_now = stopped.load(Ordering::Relaxed);
                if ends_now {
                    socket.set_nonblocking(true).unwrap();
                }
                match socket.read(&mut buffer) {
                    Ok(length) => packets.push(buffer[..length].to_vec()),
                    Err(_) if ends_now => return packets,
                    Err(_) => {}
                }
            }
        });
        Self { stop, thread }
    }

    fn end(self) -> Vec<Vec<u8>> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

fn contains_text(packets: &[Vec<u8>], text: &str) -> bool {
    let text = text.as_bytes();
    packets
        .iter()
        .any(|packet| packet.windows(text.len()).any(|it| it == text))
}

/// Counts the captured Ethernet frames with IPv4 UDP packets to `port`.
fn to_port(packets: &[Vec<u8>], port: u16) -> usize {
    let is_udp =
        |packet: &&Vec<u8>| packet.get(12..14) == Some(&[8, 0]) && packet.get(23) == Some(&17);
    let to = |packet: &&Vec<u8>| packet.get(36..38) == Some(&port.to_be_bytes());
    packets.iter().filter(is_udp).filter(to).count()
}

#[test]
fn encrypted_network_sends_no_plaintext_between_hosts() {
    // The unencrypted run shows that the capture would see the canary.
    capture_between(false, &[]);
    for in_user_space in supported_combinations() {
        capture_between(true, in_user_space);
    }
}

fn capture_between(encrypted: bool, in_user_space: &'static [usize]) {
    let (lab, overlay, first, second) = pair_with(encrypted, in_user_space);
    let capture = Capture::start(&lab);
    let _server = Server::start(&second, 8080, CANARY);
    for _ in 0..20 {
        let output = read_response(&first, overlay.ip(21), 8080);
        assert_eq!(output, format!("{CANARY} 10.0.1.11"));
    }
    start_udp(&second, 9, CANARY);
    let datagrams = UdpClient::new(&first, overlay.ip(21), 9);
    for length in [1, 1000, 5000] {
        assert!(
            datagrams
                .request_with_length(length)
                .unwrap()
                .starts_with(CANARY)
        );
    }
    let packets = capture.end();
    assert!(packets.len() > 100, "{} packets", packets.len());
    assert_eq!(contains_text(&packets, CANARY), !encrypted);
    assert_eq!(to_port(&packets, 4789) > 0, !encrypted);
    assert_eq!(to_port(&packets, 2378) > 0, encrypted);
    println!(
        "encrypted={encrypted}, in user space {in_user_space:?}: {} packets between hosts, {} to 4789, {} to 2378, canary readable: {}",
        packets.len(),
        to_port(&packets, 4789),
        to_port(&packets, 2378),
        contains_text(&packets, CANARY)
    );
}

/// Builds a UDP packet in an Ethernet frame in a VXLAN packet.
fn vxlan(overlay: &Overlay, from: Ipv4Addr, to: Ipv4Addr, port: u16) -> Vec<u8> {
    let vni = 4096 + u32::from(overlay.number);
    let mut packet = vec![8, 0, 0, 0];
    packet.extend((vni << 8).to_be_bytes());
    packet.extend(mac_of(to).0);
    packet.extend(mac_of(from).0);
    packet.extend([8, 0]);
    let mut header = vec![0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0];
    header.extend(from.octets());
    header.extend(to.octets());
    let words = header.as_chunks().0.iter();
    let sum: u32 = words.map(|it| u32::from(u16::from_be_bytes(*it))).sum();
    let sum = !u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    header[10..12].copy_from_slice(&sum.to_be_bytes());
    packet.extend(header);
    packet.extend(7777u16.to_be_bytes());
    packet.extend(port.to_be_bytes());
    packet.extend([0, 9, 0, 0, b'!']);
    packet
}

#[test]
fn plain_packets_are_not_let_into_an_encrypted_network() {
    for encrypted in [false, true] {
        let (lab, overlay, first, second) = pair(encrypted);
        let socket = inside(&second, || UdpSocket::bind("0.0.0.0:9").unwrap());
        socket
            .set_read_timeout(Some(Duration::from_millis(300)))
            .unwrap();
        let mut buffer = [0; 64];
        let forged = vxlan(&overlay, overlay.ip(11), overlay.ip(21), 9);
        // Sent by the other host itself, which the filter of an unencrypted network admits.
        inside(&lab.hosts[0].netns, || {
            let sender = UdpSocket::bind("0.0.0.0:0").unwrap();
            for _ in 0..10 {
                sender.send_to(&forged, "192.168.77.2:4789").unwrap();
            }
        });
        let got = socket.recv(&mut buffer);
        assert_eq!(got.is_ok(), !encrypted, "{got:?}");
        println!(
            "encrypted={encrypted}: forged plain VXLAN got in: {}",
            got.is_ok()
        );
        // A packet that takes the proper path arrives.
        let datagram = inside(&first, || UdpSocket::bind("0.0.0.0:0").unwrap());
        datagram.send_to(b"?", (overlay.ip(21), 9)).unwrap();
        let arrived = socket.recv_from(&mut buffer).unwrap();
        assert_eq!(arrived.1.ip(), overlay.ip(11));
    }
}

#[test]
fn a_container_cannot_forge_its_hosts_tunnel_packets() {
    for encrypted in [false, true] {
        let (lab, overlay, first, second) = pair(encrypted);
        // The rule that an engine has for traffic that leaves its networks.
        let masquerade = "-t nat -A POSTROUTING -s 10.0.1.0/24 ! -o dpbr1 -j MASQUERADE";
        exec(&lab.hosts[0].netns, "iptables", masquerade);
        let socket = inside(&second, || UdpSocket::bind("0.0.0.0:9").unwrap());
        socket
            .set_read_timeout(Some(Duration::from_millis(300)))
            .unwrap();
        let forged = vxlan(&overlay, overlay.ip(99), overlay.ip(21), 9);
        let sender = inside(&first, || UdpSocket::bind("0.0.0.0:0").unwrap());
        for end in ["192.168.77.2:4789", "240.83.0.2:4789"] {
            for _ in 0..10 {
                // An ICMP refusal surfaces as an error of the next send.
                let _ = sender.send_to(&forged, end);
            }
        }
        let got = socket.recv(&mut [0; 64]);
        let got = got.map_err(|error| error.kind());
        assert_eq!(
            got,
            Err(std::io::ErrorKind::WouldBlock),
            "encrypted={encrypted}"
        );
    }
}

#[test]
fn deleted_tunnel_device_leaks_nothing_and_is_recreated() {
    // Use the user-space tunnel, because the kernel's device would stay.
    let (mut lab, overlay, first, second) = pair_with(true, &[0]);
    // Without the device, packets would take this default route.
    ip(&lab.hosts[0].netns, "route add default via 192.168.77.99");
    let _server = Server::start(&second, 8080, CANARY);
    read_response(&first, overlay.ip(21), 8080);
    let capture = Capture::start(&lab);
    lab.hosts[0].stop();
    let gone = || !exec(&lab.hosts[0].netns, "ip", "-o link").contains(DEVICE);
    WAIT.block_until("the device is gone", gone);
    let datagram = inside(&first, || UdpSocket::bind("0.0.0.0:0").unwrap());
    for _ in 0..50 {
        let canary = CANARY.as_bytes();
        datagram.send_to(canary, (overlay.ip(21), 9)).unwrap();
    }
    lab.hosts[0].apply(desired(from_ref(&overlay), 0, 2));
    assert_eq!(
        read_response(&first, overlay.ip(21), 8080),
        format!("{CANARY} 10.0.1.11")
    );
    ip(&lab.hosts[0].netns, &format!("link del {DEVICE}"));
    WAIT.block_until("the tunnel is restored", || {
        crate::containers::call(&first, overlay.ip(21), 8080).is_ok()
    });
    let packets = capture.end();
    assert!(
        !contains_text(&packets, CANARY),
        "traffic was sent unencrypted"
    );
    assert_eq!(to_port(&packets, 4789), 0);
    assert!(to_port(&packets, 2378) > 0);
}

#[test]
fn kernel_tunnel_needs_no_process_and_leaves_nothing_behind() {
    if !kernel_has_wireguard() {
        return;
    }
    let (mut lab, overlay, first, second) = pair(true);
    let _server = Server::start(&second, 8080, "b");
    let call = || crate::containers::call(&first, overlay.ip(21), 8080);
    read_response(&first, overlay.ip(21), 8080);
    let before = device(&lab.hosts[0].netns);
    assert!(before.contains("wireguard"), "{before}");
    lab.hosts[0].stop();
    assert!(call().is_ok(), "it was removed when its process exited");
    lab.hosts[0].apply(desired(from_ref(&overlay), 0, 2));
    assert_eq!(
        device(&lab.hosts[0].netns),
        before,
        "the device was recreated"
    );
    assert!(call().is_ok());

    ip(&lab.hosts[0].netns, &format!("link del {DEVICE}"));
    WAIT.block_until("the tunnel is restored", || call().is_ok());

    // Switch to user space and back, as after a change of kernel.
    for (in_user_space, kind) in [(&[0][..], "tun"), (&[], "wireguard")] {
        let mut other = overlay.clone();
        other.in_user_space = in_user_space;
        lab.hosts[0].stop();
        lab.hosts[0].apply(desired(from_ref(&other), 0, 2));
        let device = device(&lab.hosts[0].netns);
        assert!(device.contains(kind), "{device}");
        WAIT.block_until(
            "traffic resumes over the other tunnel implementation",
            || call().is_ok(),
        );
    }
    lab.hosts[0].remove();
    assert!(!exec(&lab.hosts[0].netns, "ip", "-o link").contains(DEVICE));
}

#[test]
fn keys_change_under_load_and_nothing_is_lost() {
    for in_user_space in supported_combinations() {
        change_keys(in_user_space);
    }
}

fn change_keys(in_user_space: &'static [usize]) {
    let (mut lab, overlay, first, second) = pair_with(true, in_user_space);
    let _server = Server::start(&second, 8080, "b");
    read_response(&first, overlay.ip(21), 8080);
    let load = Load::start(&first, overlay.ip(21), 8080);
    let with_keys = |host: usize, keys: &[PrivateKey; 2], ours: &[usize], theirs: &[usize]| {
        let mut with_keys = desired(from_ref(&overlay), host, 2);
        let mut tunnel = overlay.tunnel(host, 2);
        let own = |which: &usize| keys[*which].clone();
        match host {
            0 => tunnel.keys = ours.iter().map(own).collect(),
            _ => tunnel.peers[0].keys = theirs.iter().map(|it| own(it).public()).collect(),
        }
        with_keys.tunnel = Some(tunnel);
        with_keys
    };
    let mut keys = [key(0), PrivateKey::generate()];
    for _ in 0..3 {
        // The host gets a new key, then its peer learns it, then the old one is retired.
        for (ours, theirs) in [
            (&[1, 0][..], &[0][..]),
            (&[1, 0], &[1, 0]),
            (&[1], &[1, 0]),
            (&[1], &[1]),
        ] {
            for (index, host) in lab.hosts[..2].iter_mut().enumerate() {
                host.apply(with_keys(index, &keys, ours, theirs));
                // Wait for a call that started after the change, besides the one in progress.
                let before = load.calls();
                WAIT.block_until("calls after a change", || load.calls() >= before + 2);
            }
        }
        keys = [keys[1].clone(), PrivateKey::generate()];
    }
    let output = load.end();
    let failed = output.iter().filter(|it| it.is_err()).count();
    println!(
        "in user space {in_user_space:?}: {} calls while keys changed, {failed} failed",
        output.len()
    );
    assert!(output.len() >= 48, "{}", output.len());
    assert_eq!(failed, 0);
}
