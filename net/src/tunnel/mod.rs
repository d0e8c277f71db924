//! WireGuard encryption between hosts, underneath the overlays.
//!
//! Each host has an address inside the tunnel and uses it as its VXLAN endpoint (VTEP), so the
//! overlays are unaware of the encryption. There are two implementations. [`KernelTunnel`]
//! configures the kernel's WireGuard. [`Tunnel`] runs the protocol in user space for kernels
//! without WireGuard, with a TUN device, a UDP socket and one thread per direction. The two
//! interoperate, because both select their keys by the rules in `desired`.
//!
//! `key`, `desired`, `gso` and `peers` are plain data, `pair` is one `boringtun` session, and
//! `send_batch` and `pump` move packets.

mod desired;
mod device;
pub(crate) mod fuzzing;
mod gso;
mod kernel;
mod key;
mod pair;
mod peers;
mod pump;
mod send_batch;
mod traffic;
mod userspace;

#[cfg(test)]
mod tests;

pub use desired::{DesiredTunnel, TunnelPeer};
pub use device::DEVICE;
pub use kernel::KernelTunnel;
pub use key::{KeyError, PrivateKey, PublicKey};
pub use traffic::Traffic;
pub use userspace::{Tunnel, TunnelError};

#[deprecated(note = "use `DesiredTunnel`")]
pub type TunnelWant = DesiredTunnel;
