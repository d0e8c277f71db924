//! Bits of the packet mark that our rules set. They avoid the bits of kube-proxy
//! (`0xc000`), Cilium (`0xf00`), Calico and Tailscale (the upper half).

/// Marks a packet that is addressed to the resolver or another service of the data plane. The rules
/// that swarmr adds to the host firewall's INPUT chain accept only packets with this mark.
pub(super) const OWN_SERVICE: u32 = 0x1000;

/// The packet came from another node. It is set on the VXLAN packet and survives
/// decapsulation. Unlike a MAC or IP address, a container cannot forge it.
pub(super) const FROM_PEER: u32 = 0x2000;

/// The statement that sets `bit` and keeps the others.
pub(super) fn set(bit: u32) -> String {
    format!("meta mark set meta mark | {bit:#x}")
}
