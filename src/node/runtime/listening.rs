//! Reads the ports that a container listens on from `/proc`.

use std::collections::BTreeSet;
use std::io;
use std::num::NonZero;
use std::sync::LazyLock;

use tokio::sync::Semaphore;

use crate::ListenedPorts;

/// Socket states in the kernel's table: `TCP_LISTEN`, and `TCP_SYN_RECV` for an incoming
/// connection.
const LISTEN: &str = "0A";
const SYN_RECV: &str = "03";
/// The states in which a client may still expect a response: `TCP_ESTABLISHED`, `TCP_SYN_RECV` and
/// `TCP_CLOSE_WAIT`.
const OPEN: [&str; 3] = ["01", SYN_RECV, "08"];
/// The state of a UDP socket that is bound but not connected.
const UNCONNECTED: &str = "07";

/// Limits concurrent reads to half of the cores. Each scans the hash table of all the host's
/// sockets, and one thread for each stopping task would starve the daemon's heartbeats.
static READERS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    Semaphore::new(cores.div_ceil(2))
});

/// Returns the non-loopback listening ports in the network namespace of process `pid`, or `None` if
/// the process has exited or is not on this host.
pub async fn listened_ports(pid: i64) -> Option<ListenedPorts> {
    let _permit = READERS.acquire().await.ok()?;
    let mut ports = ListenedPorts::default();
    for table in ["tcp", "tcp6"] {
        match tokio::fs::read_to_string(format!("/proc/{pid}/net/{table}")).await {
            Ok(text) => {
                for (port, ipv6) in parse(&text, LISTEN) {
                    ports.all.insert(port);
                    ports.ipv6.extend(ipv6.then_some(port));
                }
                ports.unaccepted += unaccepted(&text);
                ports.clients += clients(&text);
            }
            // A kernel without IPv6 support has no `tcp6` table.
            Err(error) if table == "tcp6" && error.kind() == io::ErrorKind::NotFound => {}
            Err(_) => return None,
        }
    }
    for table in ["udp", "udp6"] {
        let text = tokio::fs::read_to_string(format!("/proc/{pid}/net/{table}")).await;
        let text = text.unwrap_or_default();
        ports
            .udp
            .extend(parse(&text, UNCONNECTED).map(|(port, _)| port));
    }
    Some(ports)
}

/// Returns the non-loopback ports in state `expected_state`, each with whether it is IPv6. Lines follow
/// proc(5): `sl local_address rem_address st …`, with addresses as `HEX:PORT`.
fn parse<'a>(table: &'a str, expected_state: &'a str) -> impl Iterator<Item = (u16, bool)> + 'a {
    table.lines().skip(1).filter_map(move |line| {
        let mut words = line.split_whitespace().skip(1);
        let (address, port) = words.next()?.split_once(':')?;
        let state = words.nth(1)?;
        let listens = state == expected_state && !is_loopback(address);
        let port = u16::from_str_radix(port, 16).ok().filter(|_| listens)?;
        Some((port, is_ipv6(address)))
    })
}

/// Counts the connections waiting to be accepted. For a listening socket, `rx_queue` is that count.
fn unaccepted(table: &str) -> usize {
    let waiting = table.lines().skip(1).filter_map(|line| {
        let mut words = line.split_whitespace().skip(3);
        match words.next()? {
            SYN_RECV => Some(1),
            LISTEN => usize::from_str_radix(words.next()?.split_once(':')?.1, 16).ok(),
            _ => None,
        }
    });
    waiting.sum()
}

/// Counts the open connections to listening ports, except those that the container has to itself.
fn clients(table: &str) -> usize {
    let listening: BTreeSet<u16> = parse(table, LISTEN).map(|(port, _)| port).collect();
    let incoming = table.lines().skip(1).filter_map(|line| {
        let mut words = line.split_whitespace().skip(1);
        let (address, port) = words.next()?.split_once(':')?;
        let (peer, _) = words.next()?.split_once(':')?;
        let is_client = OPEN.contains(&words.next()?) && peer != address && !is_loopback(peer);
        u16::from_str_radix(port, 16).ok().filter(|_| is_client)
    });
    incoming.filter(|port| listening.contains(port)).count()
}

/// Returns whether a hex address from the kernel's table is a loopback address. The kernel prints
/// 32-bit words in host byte order, which is assumed to be little-endian.
fn is_loopback(address: &str) -> bool {
    match address.len() {
        8 => address.ends_with("7F"),
        _ => address == "00000000000000000000000001000000",
    }
}

/// Returns whether a hex address from the kernel's table is IPv6. An IPv4-mapped address on an IPv6
/// socket does not count.
fn is_ipv6(address: &str) -> bool {
    address.len() > 8 && !address.starts_with("0000000000000000FFFF0000")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 31 1
   1: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 32 1
   2: 0B01000A:01BB 0500000A:C350 01 00000000:00000000 00:00000000 00000000     0        0 33 1
   3: 0B01000A:0050 0500000A:C351 03 00000000:00000000 00:00000000 00000000     0        0 34 1
   4: 00000000:0051 00000000:0000 0A 00000000:0000000C 00:00000000 00000000     0        0 35 1
   5: garbage
";
    const TABLE_6: &str = "\
  sl  local_address                         remote_address                        st tx_queue
   0: 00000000000000000000000000000000:2382 00000000000000000000000000000000:0000 0A 00000000:00000000
   1: 00000000000000000000000001000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000
   2: 0000000000000000FFFF00000B01000A:0051 00000000000000000000000000000000:0000 0A 00000000:00000000
";

    #[test]
    fn only_non_loopback_listeners_count() {
        assert_eq!(
            parse(TABLE, LISTEN).collect::<Vec<_>>(),
            [(80, false), (81, false)]
        );
        let six: Vec<_> = parse(TABLE_6, LISTEN).collect();
        assert_eq!(six, [(9090, true), (81, false)]);
        assert_eq!(parse("", LISTEN).count(), 0);
    }

    #[test]
    fn unaccepted_counts_accept_queue_and_syn_recv() {
        assert_eq!((unaccepted(TABLE), unaccepted(TABLE_6)), (13, 0));
    }

    #[test]
    fn clients_are_open_connections_from_outside_to_a_listener() {
        for (connection, expected) in [
            ("0B01000A:0050 0500000A:C350 01", 1),
            ("0B01000A:0050 0500000A:C350 08", 1),
            // Closed, outgoing, and a probe.
            ("0B01000A:0050 0500000A:C350 06", 0),
            ("0B01000A:C350 0500000A:0050 01", 0),
            ("0B01000A:0050 0B01000A:C350 01", 0),
        ] {
            let table = format!("sl\n0: 00000000:0050 00000000:0000 0A\n1: {connection}\n");
            assert_eq!(clients(&table), expected, "{connection}");
        }
    }

    #[tokio::test]
    async fn listened_ports_are_found_only_for_a_live_process() {
        let listener = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let own = i64::from(std::process::id());
        let listened = listened_ports(own).await.unwrap();
        assert!(listened.all.contains(&port) && !listened.ipv6.contains(&port));
        let _waits = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        assert!(listened_ports(own).await.unwrap().unaccepted > 0);
        assert_eq!(listened_ports(i64::MAX).await, None);
    }
}
