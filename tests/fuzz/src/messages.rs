//! Targets for network and socket input from other nodes, clients, containers and engines.

use std::sync::Arc;
use std::time::Duration;

use golden::known;
use swarmr_net::gossip::{DATAGRAM_BYTES, Gossip, MemberRings, NodeId, Output, Time, Timing};
use swarmr_net::identity::requested_key;
use swarmr_protocol::join::{
    AdmitReply, AdmitRequest, JoinReply, JoinRequest, ReturnReply, ReturnRequest,
};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{control, image};
use swarmr_state::encoding::round_trip::again;
use swarmr_state::{Command, Op};

use crate::{Target, target, texts};

pub(crate) const TARGETS: &[Target] = &[
    target("raft-request", swarmr_raft::fuzzing::request, raft_requests),
    target("raft-answer", swarmr_raft::fuzzing::answer, || {
        // A read index, and the refusal of a malformed request.
        vec![vec![1, 5, 7], vec![1, 6, 0]]
    }),
    target("control-ask", again::<control::ControlRequest>, || {
        known("calls", "Ask-")
    }),
    target("control-answer", again::<control::ControlResponse>, || {
        known("calls", "Answer-")
    }),
    target("session-to-manager", again::<ToManager>, || {
        known("sessions", "ToManager-")
    }),
    target("session-to-agent", again::<ToAgent>, || {
        known("sessions", "ToAgent-")
    }),
    target("grpc-health", swarmr_agent::fuzzing::grpc_health, || {
        vec![vec![0, 0, 0, 0, 2, 8, 1]]
    }),
    target("join-request", join_request, || {
        ["join", "admit", "return"]
            .map(|name| known("joining", name))
            .concat()
    }),
    target("join-reply", join_reply, || {
        ["JoinReply", "AdmitReply", "ReturnReply"]
            .map(|name| known("joining", name))
            .concat()
    }),
    target("image-ask", again::<image::ImageRequest>, || {
        known("images", "Ask-")
    }),
    target("image-answer", again::<image::ImageResponse>, || {
        known("images", "Answer-")
    }),
    target("operation", again::<Op>, || known("operations", "Op-")),
    target("command", again::<Command>, || {
        known("operations", "Command")
    }),
    target("gossip", gossip, || known("gossip", "")),
    target("quic-frames", swarmr_net::fuzzing::frames, || {
        vec![b"\x03\0\0\0\x03one\0\0\0\0\0\0\0\x05three".to_vec()]
    }),
    target(
        "certificates",
        swarmr_net::fuzzing::certificates,
        certificates,
    ),
    target("signing-request", signing_request, || {
        texts(&[SIGNING_REQUEST])
    }),
    target(
        "tunnel-message",
        swarmr_net::fuzzing::tunnel_message,
        || {
            // A data message for the first session, with zeros instead of a valid ciphertext.
            vec![[&[4, 0, 0, 0, 0, 1, 0, 0][..], &[0; 40]].concat()]
        },
    ),
    target("tunnel-packets", swarmr_net::fuzzing::packets, || {
        let stream = |is_ipv6| [0, 12, 24].map(|at| tcp_in_vxlan(is_ipv6, at)).concat();
        vec![packet().repeat(3), stream(false), stream(true)]
    }),
    target(
        "tunnel-device",
        swarmr_net::fuzzing::device_packet,
        device_packets,
    ),
    target("dns-question", swarmr_net::fuzzing::question, dns_queries),
    target(
        "data-plane-ask",
        swarmr_net::fuzzing::data_plane_ask,
        || without_lengths(&["hello", "hand-over", "no-tunnel", "retire"]),
    ),
    target(
        "data-plane-answer",
        swarmr_net::fuzzing::data_plane_answer,
        || without_lengths(&["answer-"]),
    ),
    target(
        "build-request",
        swarmr_docker_api::fuzzing::build_request,
        || {
            texts(&[
                r#"{"Name":"hub:5000/web:2","Platform":"linux/arm/v7","Args":{"A":"1"},"Secrets":{"a":"Yg=="}}"#,
            ])
        },
    ),
    target(
        "build-progress",
        swarmr_docker_api::fuzzing::build_progress,
        || texts(&["\n\x0e\n\x01a\x1a\x01b*\x02\x08\x012\x02\x08\x03\x1a\x07\n\x01a\"\x02c\n"]),
    ),
    target(
        "request-line",
        swarmr_docker_api::fuzzing::request_line,
        || texts(&["/v1.41/services/web%2F1?all=1&filters=%7B%22name%22%3A%5B%22a+b%22%5D%7D"]),
    ),
    target(
        "firewall-rules",
        swarmr_net::fuzzing::firewall_rules,
        || {
            texts(&[
                "-P INPUT DROP\n-N own\n-A INPUT ! -i lo -j own\n\
             -A own -p tcp -m multiport --dports 22,80:90 -m comment --comment \"a b\" -j ACCEPT\n",
                concat!(
                    r#"{"nftables":["#,
                    r#"{"chain":{"family":"inet","table":"a","name":"b"}},"#,
                    r#"{"chain":{"family":"inet","table":"a","name":"in","type":"filter","hook":"input","prio":0,"policy":"drop"}},"#,
                    r#"{"rule":{"family":"inet","table":"a","chain":"b","expr":[{"match":{"op":"!=","left":{"payload":{"protocol":"tcp","field":"dport"}},"right":{"set":[{"range":[1,22]},80]}}},{"counter":{"packets":0,"bytes":0}},{"reject":{"type":"icmpx","expr":"port-unreachable"}}]}},"#,
                    r#"{"rule":{"family":"inet","table":"a","chain":"in","expr":[{"vmap":{"key":{"meta":{"key":"iifname"}},"data":{"set":[["lo",{"accept":null}],["eth0",{"jump":{"target":"b"}}]]}}}]}}]}"#,
                ),
            ])
        },
    ),
    target("route-path", swarmr_proxy::fuzzing::path, || {
        texts(&["/a/b //a/x/%2e%2e/%62/c%2Fd;e", "/ /a/..;/b\\c", "/a /a/b"])
    }),
    target("route-header", swarmr_proxy::fuzzing::header, || {
        texts(&[
            "Shop.Example.test.:8080",
            "[::1]:80",
            "Basic YW5uOm9uZQ==",
            "br, gzip;q=0.5, *;q=0",
            "192.0.2.1, 10.0.0.2:80",
            "for=\"[::1]:80\";proto=https, for=10.0.0.2",
            "b=1; a=0123456789abcdef0123456789abcdef",
        ])
    }),
    target("route-head", swarmr_proxy::fuzzing::head, || {
        texts(&[
            "POST / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\nb\r\n0\r\nA: b\r\n\r\n",
            "PUT  /?\" HTTP/1.2\r\nA[]: b\r\nB: \x01\r\nContent-Length: 1\r\n\r\naGET / HTTP/1.1\nUpgrade: a\n\n",
        ])
    }),
    target("route-frames", swarmr_proxy::fuzzing::frames, || {
        vec![
            b"\0\0\0\x04\0\0\0\0\0\0\0\x07\x01\x05\0\0\0\x01\x82\x44\x84\x63\xfc\xfe\x7f\0\0\x01\x01\x05\0\0\0\x03\xbe".to_vec(),
            b"\0\0\x0a\x01\x28\0\0\0\x01\x01\0\0\0\0\x10\x04\x02/\0\0\0\x01\x09\x04\0\0\0\x01<".to_vec(),
        ]
    }),
    target(
        "route-proxy-header",
        swarmr_proxy::fuzzing::proxy_header,
        || {
            vec![
                b"PROXY TCP4 192.0.2.1 192.0.2.2 40000 80\r\nGET".to_vec(),
                b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x01\xc0\0\x02\x02\x01\x01\0\x50"
                    .to_vec(),
            ]
        },
    ),
    target("route-passwords", swarmr_proxy::fuzzing::passwords, || {
        texts(&[&format!("# users\nann:$2y$05${}\n", "a".repeat(53))])
    }),
    target("filters", swarmr_docker_api::fuzzing::filters, || {
        texts(&[
            r#"{"name":["web"],"label":{"a=b":true}}"#,
            r#"{"up-to-date":[true,1]}"#,
        ])
    }),
    target("body", swarmr_docker_api::fuzzing::body, bodies),
    target("log", swarmr_docker_api::fuzzing::log, || {
        let line = "2026-11-23T00:00:00.000000001Z hello\n";
        let framed = [
            &[0, 1, 0, 0, 0, 0, 0, 0, line.len() as u8][..],
            line.as_bytes(),
        ];
        vec![framed.concat(), [&b"\x01"[..], line.as_bytes()].concat()]
    }),
    target("streams", swarmr_cli::fuzzing::streams, || {
        vec![b"\x01\0\0\0\0\0\0\x02ok\x02\0\0\0\0\0\0\x03bad".to_vec()]
    }),
    target(
        "volume-archive",
        swarmr_volume::fuzzing::archive,
        volume_archives,
    ),
    target(
        "volume-message",
        swarmr_volume::fuzzing::message,
        swarmr_volume::fuzzing::messages,
    ),
    target(
        "image-archive",
        swarmr_agent::fuzzing::image_archive,
        archives,
    ),
    target(
        "image-description",
        swarmr_agent::fuzzing::image_description,
        || {
            let digest = "ab".repeat(32);
            texts(&[
                r#"[{"Config":"blobs/sha256/ab","RepoTags":["a:1"],"Layers":["blobs/sha256/cd"]}]"#,
                &format!(r#"{{"rootfs":{{"type":"layers","diff_ids":["sha256:{digest}"]}}}}"#),
                &format!(r#"{{"manifests":[{{"digest":"sha256:{digest}","size":7}}]}}"#),
            ])
        },
    ),
];

/// Returns requests that append entries, send a snapshot chunk and query the read index.
fn raft_requests() -> Vec<Vec<u8>> {
    vec![
        vec![
            1, 2, 1, 0, 3, 1, 1, 1, 2, 1, 6, 1, 3, 1, 7, 1, 2, b'h', b'i', 0,
        ],
        vec![1, 2, 1, 4, 3, 1, 1, 9, 0, 2, 2, b'h', b'i'],
        vec![1, 2, 1, 5],
    ]
}

fn join_request(bytes: &[u8]) -> Option<()> {
    let admit = || again::<AdmitRequest>(bytes).or_else(|| again::<ReturnRequest>(bytes));
    again::<JoinRequest>(bytes).or_else(admit)
}

fn join_reply(bytes: &[u8]) -> Option<()> {
    let admit = || again::<AdmitReply>(bytes).or_else(|| again::<ReturnReply>(bytes));
    again::<JoinReply>(bytes).or_else(admit)
}

/// Always returns `Some`, because gossip silently ignores invalid datagrams.
fn gossip(bytes: &[u8]) -> Option<()> {
    let now = Time::from_micros(1_000_000);
    let mut gossip = Gossip::new(NodeId(1), 5, 1, Timing::default(), now);
    let members = [1, 2, 3, 4].map(NodeId);
    gossip.set_members(now, Arc::new(MemberRings::new(members)));
    gossip.receive(now, NodeId(2), bytes);
    gossip.wake(now + Duration::from_secs(30));
    while let Some(output) = gossip.take() {
        if let Output::Send { datagram, .. } = output {
            assert!(datagram.len() <= DATAGRAM_BYTES);
        }
    }
    Some(())
}

/// Returns a PEM file with a node's key, its certificate and the root that signed it.
fn certificates() -> Vec<Vec<u8>> {
    let file = golden::formats().join("first/disk/tls/node.pem");
    std::fs::read(file).into_iter().collect()
}

fn signing_request(bytes: &[u8]) -> Option<()> {
    requested_key(std::str::from_utf8(bytes).ok()?)
        .ok()
        .map(drop)
}

/// A request whose private key was discarded.
const SIGNING_REQUEST: &str = "-----BEGIN CERTIFICATE REQUEST-----
MIG5MGICAQAwADBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABN2UyzgKlGS16kCN
TWf5Nr+Ueqa5lrKbMyy0LAGF+/HWD/PulHsYqk934z6ROn8jd2C8L+B51wnEICRl
BaEfrY+gADAKBggqhkjOPQQDAgNHADBEAiBXin8lGkhCQuwHFhJIKeH4byioN0D/
NcaPp51kTcfmUwIgXTdPmG1qQ44k4tFIyr1BhO3jiesPGfouSRZ0I/9EBQM=
-----END CERTIFICATE REQUEST-----
";

/// Returns a length-prefixed IPv4 packet with a VXLAN UDP datagram.
fn packet() -> Vec<u8> {
    let payload = [7; 12];
    let addresses = [240, 83, 0, 2, 240, 83, 0, 1];
    let ports = [0, 99, 18, 181];
    [
        &[0, 40, 0x45, 0, 0, 40, 0, 1, 0x40, 0, 64, 17, 0, 0][..],
        &addresses,
        &ports,
        &[0, 20, 0, 0],
        &payload,
    ]
    .concat()
}

/// Returns a length-prefixed VXLAN packet with 12 bytes of TCP data. Its odd ID makes the target
/// fill in the inner length and checksums.
fn tcp_in_vxlan(is_ipv6: bool, sequence: u8) -> Vec<u8> {
    let ip = if is_ipv6 {
        [&[0x86, 0xdd, 0x60, 0, 0, 0, 0, 0, 6, 64][..], &[3; 32]].concat()
    } else {
        [
            &[8, 0, 0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, 6, 0, 0][..],
            &[3; 8],
        ]
        .concat()
    };
    let vxlan = [8, 0, 0, 0, 0, 16, 0, 0];
    let tcp = [0, 9, 0, 80, 0, 0, 0, sequence, 0, 0, 0, 1, 0x50, 0x10, 1, 0];
    let outer = packet();
    let macs = [2; 12];
    let mut bytes = [&outer[..30], &vxlan, &macs, &ip, &tcp, &[0; 4], &[7; 12]].concat();
    let length = bytes.len() as u8 - 2;
    bytes[1] = length;
    bytes[5] = length;
    bytes[27] = length - 20;
    bytes
}

/// Returns packets with virtio headers: TCP in VXLAN over both families, UDP, and a packet that
/// only lacks its checksum.
fn device_packets() -> Vec<Vec<u8>> {
    let samples = [
        (0x21, 70, 16, tcp_in_vxlan(false, 0)),
        (0x24, 90, 16, tcp_in_vxlan(true, 0)),
        (5, 20, 6, packet()),
        (0, 20, 6, packet()),
    ];
    let with_header = |(gso_type, start, offset, packet): (u8, u16, u16, Vec<u8>)| {
        let fields = [0, 5, start, offset, 0, 0, 0, 0, 0, 20, 50].map(u16::to_ne_bytes);
        [&[1, gso_type], fields.as_flattened(), &packet[2..]].concat()
    };
    samples.map(with_header).to_vec()
}

/// Returns DNS queries for the addresses of `web` and its tasks, with and without EDNS, and an SRV
/// query.
fn dns_queries() -> Vec<Vec<u8>> {
    let plain = b"\0\x4d\x01\0\0\x01\0\0\0\0\0\0\x03web\0\0\x01\0\x01".to_vec();
    let tasks = b"\0\x4d\x01\0\0\x01\0\0\0\0\0\x01\x05tasks\x03web\0\0\x01\0\x01\0\0\x29\x04\xd0\0\0\0\0\0\0";
    let served = b"\0\x4d\x01\0\0\x01\0\0\0\0\0\0\x03_80\x04_tcp\x03web\0\0\x21\0\x01";
    vec![plain, tasks.to_vec(), served.to_vec()]
}

fn without_lengths(names: &[&str]) -> Vec<Vec<u8>> {
    let all = names.iter().flat_map(|name| known("dataplane", name));
    all.map(|frame| frame[4..].to_vec()).collect()
}

fn bodies() -> Vec<Vec<u8>> {
    texts(&[
        r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1","Env":["A=1"],"Mounts":[{"Type":"volume","Source":"data","Target":"/data"}]},"Placement":{"Constraints":["node.role==worker"]}},"Mode":{"Replicated":{"Replicas":2}},"EndpointSpec":{"Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":8080}]}}"#,
        r#"{"Name":"app","Attachable":true,"IPAM":{"Config":[{"Subnet":"10.7.0.0/24"}]}}"#,
        r#"{"Name":"settings","Data":"YQ=="}"#,
        r#"{"Labels":{"zone":"a"},"Role":"worker","Availability":"drain"}"#,
    ])
}

/// Returns an archive with files and a symlink, including a name that needs a long-name header.
fn archives() -> Vec<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |path: &str, kind, link: &str, content: &[u8]| -> std::io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        match kind {
            tar::EntryType::Symlink => archive.append_link(&mut header, path, link),
            _ => archive.append_data(&mut header, path, content),
        }
    };
    let long = format!("{}/layer.tar", "ab".repeat(60));
    let added = add("manifest.json", tar::EntryType::Regular, "", b"[]")
        .and_then(|()| add(&long, tar::EntryType::Regular, "", &[7; 700]))
        .and_then(|()| add("layer.tar", tar::EntryType::Symlink, &long, b""));
    added.expect("writing to memory cannot fail");
    vec![archive.into_inner().expect("writing to memory cannot fail")]
}

/// Returns entries with pax records: attributes, ACLs and each sparse format.
fn volume_archives() -> Vec<Vec<u8>> {
    let sparse = [&b"1\n9\n3\n"[..], &[0; 506], b"abc"].concat();
    let samples = [
        (
            "path=a/b mtime=-1.5 SCHILY.xattr.user.a%3D=b SCHILY.acl.access=user:1:r--",
            &b"abc"[..],
        ),
        ("GNU.sparse.size=20 GNU.sparse.map=1,1,9,2", b"abc"),
        ("GNU.sparse.major=1 GNU.sparse.realsize=20", &sparse),
    ];
    let archive = |(records, data): (&str, &[u8])| {
        let mut builder = tar::Builder::new(Vec::new());
        let records = records.split(' ').filter_map(|it| it.split_once('='));
        let records = records.map(|(key, value)| (key, value.as_bytes()));
        builder.append_pax_extensions(records).ok()?;
        let mut header = tar::Header::new_gnu();
        header.set_size(data.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        builder.append_data(&mut header, "file", data).ok()?;
        builder.into_inner().ok()
    };
    samples.into_iter().filter_map(archive).collect()
}
