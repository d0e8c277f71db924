//! Certificate serial numbers that encode the Raft log index at which a manager signed the
//! certificate. A node that has newer information about the certificate's holder uses that
//! information instead of the certificate's.

use rcgen::SerialNumber;

/// The first byte of these serial numbers. No other serial number starts with it.
const MARKER: u8 = 1;
/// The maximum length of a serial number, in bytes.
const LENGTH: usize = 20;

/// Generates a serial number that encodes `as_of` and is otherwise random.
pub(super) fn with_index(as_of: u64) -> SerialNumber {
    let mut bytes: [u8; LENGTH] = rand::random();
    bytes[0] = MARKER;
    bytes[1..9].copy_from_slice(&as_of.to_be_bytes());
    SerialNumber::from_slice(&bytes)
}

/// Returns the index given to [`with_index`], or `None` for any other serial number.
pub(super) fn as_of(serial: &[u8]) -> Option<u64> {
    let payload = serial.strip_prefix(&[MARKER])?;
    let index = payload.first_chunk().filter(|_| serial.len() == LENGTH)?;
    Some(u64::from_be_bytes(*index))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    use super::super::{Ca, NodeKey, PeerIdentity, Role};

    #[test]
    fn certificate_carries_the_as_of_index() {
        let now = SystemTime::now();
        let ca = Ca::create("c1", now).unwrap();
        let csr = NodeKey::generate().unwrap().csr().unwrap();
        for as_of in [None, Some(0), Some(7), Some(u64::MAX)] {
            let subject = PeerIdentity {
                node_id: "n1".to_owned(),
                role: Role::Manager,
                cluster: "c1".to_owned(),
                as_of,
            };
            let chain = ca
                .certify(&csr, &subject, Duration::from_secs(60), now)
                .unwrap();
            let certificate = CertificateDer::from_pem_slice(chain.as_bytes()).unwrap();
            assert_eq!(PeerIdentity::from_chain(&[certificate]), Ok(subject));
        }
    }
}
