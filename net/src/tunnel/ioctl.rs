//! The two ioctls that enable UDP tunnel offload on a TUN device. `tun-rs` does not offer them.

use std::ffi::{c_int, c_uint};
use std::io;
use std::os::fd::BorrowedFd;

use nix::libc::{TUN_F_CSUM, TUN_F_TSO4, TUN_F_TSO6, TUN_F_USO4, TUN_F_USO6};
use rustix::ioctl::{IntegerSetter, Opcode, Setter, ioctl, opcode};

use super::virtio::{SHORT_HEADER, TUNNEL_HEADER};

const TUNSETOFFLOAD: Opcode = opcode::write::<c_uint>(b'T', 208);
const TUNSETVNETHDRSZ: Opcode = opcode::write::<c_int>(b'T', 216);

const TUN_F_UDP_TUNNEL_GSO: c_uint = 0x80;
const TUN_F_UDP_TUNNEL_GSO_CSUM: c_uint = 0x100;

/// Enables segmentation offload inside UDP tunnels, with the longer virtio header that it needs.
/// Returns `false` and leaves the device as it was if the kernel lacks the offload.
pub(super) fn enable_tunnel_offload(device: BorrowedFd<'_>) -> io::Result<bool> {
    // The tunnel fields of the header are little-endian, and the others are in native order.
    if cfg!(target_endian = "big") {
        return Ok(false);
    }
    set_header_len(device, TUNNEL_HEADER)?;
    let plain = TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6 | TUN_F_USO4 | TUN_F_USO6;
    let flags = plain | TUN_F_UDP_TUNNEL_GSO | TUN_F_UDP_TUNNEL_GSO_CSUM;
    let is_enabled = set_offload(device, flags).is_ok();
    if !is_enabled {
        set_header_len(device, SHORT_HEADER)?;
    }
    Ok(is_enabled)
}

#[expect(unsafe_code, reason = "no dependency has a safe form of this ioctl")]
fn set_header_len(device: BorrowedFd<'_>, length: usize) -> rustix::io::Result<()> {
    // SAFETY: the kernel reads one int through the pointer, and writes nothing.
    unsafe {
        ioctl(
            device,
            Setter::<TUNSETVNETHDRSZ, c_int>::new(length as c_int),
        )
    }
}

#[expect(unsafe_code, reason = "no dependency has a safe form of this ioctl")]
fn set_offload(device: BorrowedFd<'_>, flags: c_uint) -> rustix::io::Result<()> {
    // SAFETY: the argument is a plain integer, so the kernel accesses no memory of this process.
    unsafe {
        ioctl(
            device,
            IntegerSetter::<TUNSETOFFLOAD>::new_usize(flags as usize),
        )
    }
}
