//! PROXY protocol headers, which precede the data of a relayed connection and give the server the
//! client's address. Follows HAProxy's `proxy-protocol.txt`. Pure.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// The signature that starts a version 2 header.
const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// Version 2 with the `PROXY` command.
const PROXIED: u8 = 0x21;
/// TCP over IPv4 and over IPv6.
const TCP4: u8 = 0x11;
const TCP6: u8 = 0x21;

/// The version of the PROXY protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProxyProtocol {
    /// A line of text.
    V1,
    /// Binary.
    V2,
}

impl ProxyProtocol {
    /// Encodes the header for a connection from `client` to `server`. Both must have the same
    /// address family.
    pub(super) fn header(self, client: SocketAddr, server: SocketAddr) -> Vec<u8> {
        match self {
            Self::V1 => {
                let family = if client.is_ipv4() { "TCP4" } else { "TCP6" };
                let from = client.ip();
                let to = server.ip();
                let source = client.port();
                let target = server.port();
                format!("PROXY {family} {from} {to} {source} {target}\r\n").into_bytes()
            }
            Self::V2 => {
                let ends = [octets(client.ip()), octets(server.ip())].concat();
                let ports = [client.port().to_be_bytes(), server.port().to_be_bytes()].concat();
                let family = if client.is_ipv4() { TCP4 } else { TCP6 };
                let length = u8::try_from(ends.len() + ports.len()).unwrap_or(u8::MAX);
                let head = [PROXIED, family, 0, length];
                [&SIGNATURE[..], &head, &ends, &ports].concat()
            }
        }
    }
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_match_the_proxy_protocol() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let client = at("192.0.2.9:56324");
        let server = at("198.51.100.1:443");
        let client6 = at("[2001:db8::9]:56324");
        let server6 = at("[2001:db8::1]:443");
        assert_eq!(
            ProxyProtocol::V1.header(client, server),
            b"PROXY TCP4 192.0.2.9 198.51.100.1 56324 443\r\n"
        );
        assert_eq!(
            ProxyProtocol::V1.header(client6, server6),
            b"PROXY TCP6 2001:db8::9 2001:db8::1 56324 443\r\n"
        );
        assert_eq!(
            ProxyProtocol::V2.header(client, server),
            b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x09\xc6\x33\x64\x01\xdc\x04\x01\xbb"
        );
        let long = ProxyProtocol::V2.header(client6, server6);
        assert_eq!((long.len(), &long[12..16]), (52, &b"\x21\x21\0\x24"[..]));
        assert_eq!(long[16..20], [0x20, 0x01, 0x0d, 0xb8]);
        assert_eq!(long[48..], [0xdc, 0x04, 0x01, 0xbb]);
    }
}
