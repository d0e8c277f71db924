//! WireGuard encryption between hosts, underneath the overlays.
//!
//! Each host has an address inside the tunnel and uses it as its VXLAN endpoint (VTEP), so the
//! overlays are unaware of the encryption. There are two implementations. [`KernelTunnel`]
//! configures the kernel's WireGuard. [`Tunnel`] runs the protocol in user space for kernels
//! without WireGuard, with a TUN device, a UDP socket and a thread. The two
//! interoperate, because both select their keys by the rules in `desired`.
//!
//! `key`, `desired` and `peers` are plain data, and `pair` is one `boringtun` session. `pump` moves
//! packets through `inbound` and `outbound`. `segment` and `gso` split and coalesce them.
//! `handover` passes a running tunnel to another process.

mod desired;
mod device;
pub(crate) mod fuzzing;
mod gso;
mod handover;
mod headers;
mod inbound;
mod ioctl;
mod kernel;
mod key;
mod outbound;
mod pair;
mod peers;
mod polling;
mod pump;
mod routes;
mod segment;
mod send_batch;
mod traffic;
mod userspace;
mod virtio;

#[cfg(test)]
mod offload_tests;
#[cfg(test)]
mod tests;

pub use desired::{DesiredTunnel, TunnelPeer};
pub use device::DEVICE;
pub(crate) use handover::{Handover, HandoverSettings};
pub use kernel::KernelTunnel;
pub use key::{KeyError, PrivateKey, PublicKey};
pub use traffic::Traffic;
pub use userspace::{Tunnel, TunnelError};
