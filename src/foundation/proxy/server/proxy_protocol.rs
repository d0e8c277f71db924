//! The header with which a TCP load balancer names its client: versions 1 and 2 of HAProxy's PROXY
//! protocol.

use std::net::IpAddr;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::Client;
use crate::limits::MAX_PROXY_HEADER_BYTES;

const V1_START: &[u8] = b"PROXY ";
const V1_MAX_BYTES: usize = 107;
const V2_START: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const V2_LOCAL: u8 = 0x20;
const V2_PROXY: u8 = 0x21;
const V2_TCP4: u8 = 0x11;
const V2_TCP6: u8 = 0x21;
/// Two addresses and two ports.
const V2_TCP4_BYTES: usize = 12;
const V2_TCP6_BYTES: usize = 36;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// The bytes may be the start of a header.
    Incomplete,
    NoHeader,
    Header {
        length: usize,
        /// `None` for the balancer's own connections, such as health checks.
        source: Option<IpAddr>,
    },
}

/// Reads the header if there is one, and nothing after it. Returns the bytes that it has read and that
/// are not a header, or `None` if the connection must be closed.
pub(super) async fn accept(socket: &mut TcpStream, client: &Client) -> Option<Vec<u8>> {
    let mut bytes = vec![0; MAX_PROXY_HEADER_BYTES];
    let mut read = 0;
    while read < bytes.len() {
        let peeked = socket.peek(&mut bytes[read..]).await.ok();
        let end = read + peeked.filter(|&count| count > 0)?;
        match parse(&bytes[..end])? {
            Start::Incomplete => read += socket.read_exact(&mut bytes[read..end]).await.ok()?,
            Start::NoHeader => return Some(bytes[..read].to_vec()),
            Start::Header { length, source } => {
                socket.read_exact(&mut bytes[read..length]).await.ok()?;
                if let Some(source) = source {
                    client.set_source(source.to_canonical());
                }
                return Some(Vec::new());
            }
        }
    }
    None
}

/// `None` if the bytes start with a malformed header.
pub(crate) fn parse(bytes: &[u8]) -> Option<Start> {
    if bytes.starts_with(V1_START) {
        parse_v1(bytes)
    } else if let Some(rest) = bytes.strip_prefix(V2_START) {
        parse_v2(rest)
    } else if V1_START.starts_with(bytes) || V2_START.starts_with(bytes) {
        Some(Start::Incomplete)
    } else {
        Some(Start::NoHeader)
    }
}

fn parse_v1(bytes: &[u8]) -> Option<Start> {
    let Some(end) = bytes.iter().take(V1_MAX_BYTES).position(|&it| it == b'\n') else {
        return (bytes.len() < V1_MAX_BYTES).then_some(Start::Incomplete);
    };
    let line = str::from_utf8(&bytes[..end]).ok()?.strip_suffix('\r')?;
    let words: Vec<&str> = line.split(' ').collect();
    let source = match words[1..] {
        ["UNKNOWN", ..] => None,
        [
            family @ ("TCP4" | "TCP6"),
            source,
            destination,
            source_port,
            port,
        ] => {
            let address = |text: &str| {
                let address: IpAddr = text.parse().ok()?;
                (address.is_ipv4() == (family == "TCP4")).then_some(address)
            };
            address(destination)?;
            source_port.parse::<u16>().ok()?;
            port.parse::<u16>().ok()?;
            Some(address(source)?)
        }
        _ => return None,
    };
    let length = end + 1;
    Some(Start::Header { length, source })
}

/// `bytes` follow the signature. Extensions after the addresses are skipped.
fn parse_v2(bytes: &[u8]) -> Option<Start> {
    let Some((&[command, family, high, low], rest)) = bytes.split_first_chunk::<4>() else {
        return Some(Start::Incomplete);
    };
    let Some(addresses) = rest.get(..usize::from(u16::from_be_bytes([high, low]))) else {
        return Some(Start::Incomplete);
    };
    let source = match (command, family) {
        (V2_PROXY, V2_TCP4) => {
            let octets = addresses.get(..V2_TCP4_BYTES)?.first_chunk::<4>()?;
            Some(IpAddr::from(*octets))
        }
        (V2_PROXY, V2_TCP6) => {
            let octets = addresses.get(..V2_TCP6_BYTES)?.first_chunk::<16>()?;
            Some(IpAddr::from(*octets))
        }
        (V2_PROXY | V2_LOCAL, _) => None,
        _ => return None,
    };
    let length = V2_START.len() + 4 + addresses.len();
    Some(Start::Header { length, source })
}
