//! One end of an encrypted tunnel in the current network namespace, for comparing the kernel and
//! user-space implementations.
//!
//!     tunnel 1|2 kernel|user-space
//!
//! The ends are at 192.168.77.1 and .2, and inside the tunnel at 240.83.0.1 and .2. The program
//! prints `ready` and runs until it is killed.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddrV4};

use net::tunnel::{DesiredTunnel, KernelTunnel, PrivateKey, Tunnel, TunnelPeer};

const PORT: u16 = 2378;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (number, in_user_space) = match &args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [number @ ("1" | "2"), "kernel"] => (number.parse()?, false),
        [number @ ("1" | "2"), "user-space"] => (number.parse()?, true),
        _ => return Err("usage: tunnel 1|2 kernel|user-space".into()),
    };
    let desired_tunnel = desired_tunnel(number, 3 - number, in_user_space)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _tunnel = runtime.block_on(start(&desired_tunnel))?;
    println!("ready");
    loop {
        std::thread::park();
    }
}

/// Starts the tunnel and returns the handle that keeps it running. The kernel tunnel needs none.
async fn start(desired_tunnel: &DesiredTunnel) -> Result<Option<Tunnel>, Box<dyn Error>> {
    if desired_tunnel.in_user_space {
        return Ok(Some(Tunnel::start(desired_tunnel).await?));
    }
    let kernel = KernelTunnel::open().await?;
    let mut kernel = kernel.ok_or("this kernel has no WireGuard")?;
    kernel.put(desired_tunnel).await?;
    Ok(None)
}

fn desired_tunnel(
    own: u8,
    other: u8,
    in_user_space: bool,
) -> Result<DesiredTunnel, Box<dyn Error>> {
    let key = |number: u8| format!("{number:064x}").parse::<PrivateKey>();
    let inner = |number| Ipv4Addr::new(240, 83, 0, number);
    Ok(DesiredTunnel {
        address: inner(own),
        prefix: 16,
        mtu: 1440,
        port: PORT,
        keys: vec![key(own)?],
        peers: vec![TunnelPeer {
            mtu: None,
            address: inner(other),
            endpoint: SocketAddrV4::new(Ipv4Addr::new(192, 168, 77, other), PORT),
            keys: vec![key(other)?.public()],
        }],
        in_user_space,
    })
}
