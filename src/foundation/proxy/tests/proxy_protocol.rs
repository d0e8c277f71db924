//! Load balancers that name their clients with the PROXY protocol.

use super::support::*;
use crate::Config;

const V1: &str = "PROXY TCP4 192.0.2.1 198.51.100.1 40000 80\r\n";

fn v2(command: u8, family: u8, addresses: &[u8]) -> Vec<u8> {
    let header = [command, family, 0, addresses.len() as u8];
    [&b"\r\n\r\n\0\r\nQUIT\n"[..], &header, addresses].concat()
}

async fn fixture() -> TestProxy {
    let config = Config {
        proxy_protocol_from: vec!["127.0.0.1".to_owned()],
        certificates: vec![certificate("a.test")],
        ..config(vec![route("a.test", &[echo("web").await])])
    };
    TestProxy::with(limits(), config).await
}

#[tokio::test]
async fn both_versions_name_the_client_however_they_are_split() {
    let fixture = fixture().await;
    // The last four bytes are an extension.
    let ipv4 = [192, 0, 2, 2, 198, 51, 100, 1, 1, 1, 0, 80, 4, 0, 1, 0];
    let mut ipv6 = [0; 36];
    ipv6[..4].copy_from_slice(&[0x20, 0x01, 0x0d, 0xb8]);
    for (header, client) in [
        (V1.into(), "192.0.2.1"),
        (
            b"PROXY TCP6 2001:db8::1 ::1 1 2\r\n".to_vec(),
            "2001:db8::1",
        ),
        (b"PROXY UNKNOWN\r\n".to_vec(), "127.0.0.1"),
        (v2(0x21, 0x11, &ipv4), "192.0.2.2"),
        (v2(0x21, 0x21, &ipv6), "2001:db8::"),
        (v2(0x20, 0x11, &ipv4), "127.0.0.1"),
        (Vec::new(), "127.0.0.1"),
    ] {
        // A listed balancer does not thereby vouch for its clients' headers.
        let request = post("X-Forwarded-For: 203.0.113.1", "");
        let bytes = [header, request.into_bytes()].concat();
        for size in [1, bytes.len()] {
            let mut connection = RawConnection::connect(fixture.http).await;
            for part in bytes.chunks(size) {
                connection.send_bytes(part).await;
                tokio::task::yield_now().await;
            }
            let response = connection.message().await;
            assert_eq!(response.header("got-x-forwarded-for"), client);
        }
    }
}

#[tokio::test]
async fn the_header_precedes_the_tls_handshake() {
    let fixture = fixture().await;
    let connector = connector(&rustls::version::TLS13, "http/1.1");
    for (header, client) in [(V1, "192.0.2.1"), ("", "127.0.0.1")] {
        let mut connection = RawConnection::connect(fixture.https).await;
        connection.send(header).await;
        let handshake = connector.connect("a.test".try_into().unwrap(), connection.0);
        let mut connection = RawConnection(with_timeout(handshake).await.unwrap());
        let response = connection.round_trip(GET).await;
        assert_eq!(response.header("got-x-real-ip"), client);
    }
}

#[tokio::test]
async fn only_one_valid_header_from_a_listed_balancer_counts() {
    let fixture = fixture().await;
    let mut unlisted = RawConnection::connect_from(2, fixture.http).await;
    assert_eq!(unlisted.round_trip(&format!("{V1}{GET}")).await.status, 400);
    assert_eq!(fixture.raw(&format!("{V1}{V1}{GET}")).await.status, 400);
    for header in [
        b"PROXY TCP4 ::1 ::1 1 2\r\n".to_vec(),
        b"PROXY TCP4 192.0.2.1 192.0.2.1 1 2\n".to_vec(),
        format!("PROXY UNKNOWN {}\r\n", "a".repeat(100)).into_bytes(),
        v2(0x21, 0x11, &[192, 0, 2, 2]),
        v2(0x31, 0x11, &[0; 12]),
    ] {
        let mut connection = RawConnection::connect(fixture.http).await;
        connection.send_bytes(&[header, GET.into()].concat()).await;
        assert_eq!(connection.read_until_closed().await, "");
    }
}
