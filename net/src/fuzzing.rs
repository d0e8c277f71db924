//! Entry points to this crate's decoders, only for `tests/fuzz`. Each takes arbitrary bytes and
//! returns `None` if they do not parse. Otherwise it processes them as the product would, and
//! panics if the result is wrong.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::host_firewall::HostFirewall;
use crate::identity::PeerIdentity;

pub use crate::dataplane::fuzzing::{data_plane_answer, data_plane_ask};
pub use crate::dns::fuzzing::question;
pub use crate::quic::fuzzing::frames;
pub use crate::tunnel::fuzzing::{device_packet, packets, tunnel_message};

/// Parses the text as a listing of iptables and of nftables, and evaluates the rules.
pub fn firewall_rules(bytes: &[u8]) -> Option<()> {
    let text = std::str::from_utf8(bytes).ok()?;
    let firewall = HostFirewall::parse(text, text);
    firewall.closed_tunnel(4789);
    firewall.active_frontend().map(drop)
}

/// Parses a PEM certificate chain, as stored on disk or received in a grant. A handshake carries
/// the same chain as DER.
pub fn certificates(pem: &[u8]) -> Option<()> {
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    PeerIdentity::from_chain(&chain.ok()?).ok().map(drop)
}
