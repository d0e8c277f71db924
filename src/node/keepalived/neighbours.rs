//! Finds the machine that has an address, by the kernel's ARP or neighbour discovery.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::{IP_DEADLINE, find_program};

/// The kernel repeats its request after a second.
const REPLY_DEADLINE: Duration = Duration::from_millis(1_200);
const DISCARD_PORT: u16 = 9;

/// Returns the MAC address of another machine that answers for `address`, which must be on one of this
/// host's subnets. Returns `None` if there is none, or this host cannot find out.
pub async fn find_neighbour(address: IpAddr) -> Option<String> {
    let text = address.to_string();
    // The kernel sends no request while it has an entry.
    neighbour_command(&["flush", "to", &text]).await?;
    let any: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.send_to(&[], (address, DISCARD_PORT)).ok()?;
    sleep(REPLY_DEADLINE).await;
    let entry = neighbour_command(&["show", "to", &text, "nud", "reachable"]).await?;
    let mut words = entry.split_whitespace().skip_while(|it| *it != "lladdr");
    words.nth(1).map(str::to_owned)
}

async fn neighbour_command(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(find_program("ip").ok()?);
    command.arg("neighbour").args(arguments);
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(IP_DEADLINE, command.output()).await.ok()?.ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.into_owned())
}
