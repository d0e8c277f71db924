//! Finds the process that listens on a port, for error messages.

use std::fmt;
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{PortBinding, Protocol};

/// A process that has bound a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub pid: u32,
    /// The command's short name, such as `apache2`.
    pub name: String,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (process {})", self.name, self.pid)
    }
}

/// Returns the process that listens on `binding` in this network namespace, if it is visible.
pub fn holder_of(binding: PortBinding) -> Option<Holder> {
    let protocol = binding.protocol;
    let inodes: Vec<u64> = ["", "6"]
        .iter()
        .filter_map(|family| {
            // Use `thread-self`, because network namespaces are per thread.
            let path = format!("/proc/thread-self/net/{protocol}{family}");
            fs::read_to_string(path).ok()
        })
        .flat_map(|table| sockets_at(&table, binding))
        .collect();
    inodes.into_iter().find_map(owner_of)
}

/// Returns the inodes of the sockets in a `/proc/net` table that are bound to the port, on the same
/// address or on the wildcard address.
fn sockets_at(table: &str, binding: PortBinding) -> Vec<u64> {
    // The kernel's numbers for a listening TCP and an unconnected UDP socket.
    let state = match binding.protocol {
        Protocol::Tcp => "0A",
        Protocol::Udp => "07",
        // The kernel's SCTP table has a different format, without inodes.
        Protocol::Sctp => return Vec::new(),
    };
    let port = format!("{:04X}", binding.port);
    let address = binding.address().map(hexadecimal);
    let lines = table.lines().skip(1);
    lines
        .filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let (at, local_port) = fields.get(1)?.split_once(':')?;
            let matches_address = address.as_ref().is_none_or(|address| at == address);
            let is_wildcard = at.bytes().all(|digit| digit == b'0');
            let is_match =
                local_port == port && *fields.get(3)? == state && (matches_address || is_wildcard);
            is_match.then(|| fields.get(9)?.parse().ok()).flatten()
        })
        .collect()
}

/// Formats an address as the kernel does: 32-bit words in host byte order.
fn hexadecimal(address: IpAddr) -> String {
    let bytes = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (words, _) = bytes.as_chunks::<4>();
    let words = words.iter().map(|word| u32::from_ne_bytes(*word));
    words.map(|word| format!("{word:08X}")).collect()
}

fn owner_of(inode: u64) -> Option<Holder> {
    let target = format!("socket:[{inode}]");
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
        let owns = has_open(&entry.path().join("fd"), &target);
        owns.then(|| Holder {
            pid,
            name: fs::read_to_string(entry.path().join("comm"))
                .map_or_else(|_| "unknown".to_owned(), |name| name.trim().to_owned()),
        })
    })
}

fn has_open(descriptors: &Path, target: &str) -> bool {
    fs::read_dir(descriptors).is_ok_and(|entries| {
        let mut links = entries.flatten().map(|entry| fs::read_link(entry.path()));
        links.any(|link| link.is_ok_and(|link| link.as_os_str() == target))
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_listening_socket_is_traced_to_its_process() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let holder = holder_of(PortBinding::everywhere(Protocol::Tcp, port)).unwrap();
        assert_eq!(holder.pid, std::process::id());
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = socket.local_addr().unwrap().port();
        let holder = holder_of(PortBinding::everywhere(Protocol::Udp, port)).unwrap();
        assert_eq!(holder.pid, std::process::id());
    }

    #[test]
    fn only_listeners_at_the_port_count() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
            0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 101 1\n\
            1: 0100007F:0050 0100007F:1234 01 00000000:00000000 00:00000000 00000000     0        0 102 1\n\
            2: 00000000:0051 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 103 1\n\
            3: 0100007F:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 104 1\n";
        let at = |host_ip: Option<&str>| PortBinding {
            host_ip: host_ip.map(|ip| ip.parse().unwrap()),
            ..PortBinding::everywhere(Protocol::Tcp, 80)
        };
        assert_eq!(sockets_at(table, at(None)), [101, 104]);
        assert_eq!(sockets_at(table, at(Some("127.0.0.1"))), [101, 104]);
        assert_eq!(sockets_at(table, at(Some("192.0.2.1"))), [101]);
    }
}
