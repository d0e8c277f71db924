//! A manager's server certificates. They last, because a browser ties its user's exception to one.
//!
//! Their key is derived from the CA's, so the files hold no secret and a root rotation replaces them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use parking_lot::Mutex;
use rcgen::KeyPair;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha2::{Digest as _, Sha256};
use swarmr_os::file::{PRIVATE, write_atomically};

use crate::identity::Ca;

/// Apple's systems accept at most 825 days.
const VALIDITY: Duration = Duration::from_secs(800 * 24 * 3600);
const RENEWAL_AGE: Duration = Duration::from_secs(730 * 24 * 3600);
/// Clients choose the names.
const CACHED_MAX: usize = 256;
/// A P-256 key in PKCS #8 (RFC 5915), up to the 32 bytes of its scalar.
const KEY_PREFIX: [u8; 35] = [
    0x30, 0x41, 0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01,
    0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x04, 0x27, 0x30, 0x25, 0x02, 0x01,
    0x01, 0x04, 0x20,
];

pub(super) struct ServerCertificates {
    ca: Ca,
    cluster_id: String,
    key: KeyPair,
    cached: Mutex<BTreeMap<BTreeSet<String>, CertificateDer<'static>>>,
}

impl ServerCertificates {
    pub(super) fn new(ca: Ca, cluster_id: &str) -> io::Result<Self> {
        let digest = Sha256::new_with_prefix("swarmr server key").chain_update(ca.key_pem());
        let mut scalar: [u8; 32] = digest.finalize().into();
        // Keeps it below the order of the curve.
        scalar[0] &= 0x7f;
        let key = [&KEY_PREFIX[..], &scalar].concat();
        Ok(Self {
            ca,
            cluster_id: cluster_id.to_owned(),
            key: KeyPair::try_from(key).map_err(io::Error::other)?,
            cached: Mutex::default(),
        })
    }

    pub(super) fn key(&self) -> PrivatePkcs8KeyDer<'static> {
        self.key.serialize_der().into()
    }

    /// Returns the certificate for `names`. `file` keeps it across restarts.
    pub(super) fn get(
        &self,
        names: &BTreeSet<String>,
        file: Option<&Path>,
        now: SystemTime,
    ) -> io::Result<CertificateDer<'static>> {
        let mut cached = self.cached.lock();
        if let Some(known) = cached.get(names).filter(|known| is_current(known, now)) {
            return Ok(known.clone());
        }
        let stored = file.and_then(|file| self.load(file, names));
        let certificate = match stored.filter(|stored| is_current(stored, now)) {
            Some(stored) => stored,
            None => self.issue(names, file, now)?,
        };
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(names.clone(), certificate.clone());
        Ok(certificate)
    }

    fn issue(
        &self,
        names: &BTreeSet<String>,
        file: Option<&Path>,
        now: SystemTime,
    ) -> io::Result<CertificateDer<'static>> {
        let issued = self
            .ca
            .issue_server(&self.key, &self.cluster_id, names, now, now + VALIDITY);
        let issued = issued.map_err(io::Error::other)?;
        let content = [&self.checksum(names, &issued)[..], &issued[..]].concat();
        if let Some(file) = file
            && let Err(error) = write_atomically(file, PRIVATE, &content)
        {
            tracing::warn!(%error, "cannot keep the server certificate for the next start");
        }
        Ok(issued)
    }

    fn load(&self, file: &Path, names: &BTreeSet<String>) -> Option<CertificateDer<'static>> {
        let content = fs::read(file).ok()?;
        let (checksum, certificate) = content.split_first_chunk::<32>()?;
        (*checksum == self.checksum(names, certificate)).then(|| certificate.to_vec().into())
    }

    /// Differs for a damaged file, another root and other names.
    fn checksum(&self, names: &BTreeSet<String>, certificate: &[u8]) -> [u8; 32] {
        let mut digest = Sha256::new_with_prefix(self.ca.digest());
        digest.update(self.key.public_key_raw());
        for name in names {
            digest.update(name);
            digest.update([0]);
        }
        digest.chain_update(certificate).finalize().into()
    }
}

fn is_current(certificate: &[u8], now: SystemTime) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
        let start = SystemTime::from(parsed.validity().not_before.to_datetime());
        (start..start + RENEWAL_AGE).contains(&now)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_outlives_restarts_until_it_is_unsuitable() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("server");
        let now = SystemTime::now();
        let after_restart = |ca: &Ca, name: &str, at: SystemTime| {
            let ca = Ca::from_pem(ca.root_pem(), &ca.key_pem()).unwrap();
            let certificates = ServerCertificates::new(ca, "c1").unwrap();
            certificates
                .get(&[name.to_owned()].into(), Some(&file), at)
                .unwrap()
        };
        let ca = Ca::create("c1", now).unwrap();
        let rotated = Ca::create("c1", now).unwrap();
        for (next_ca, name, at, is_kept) in [
            (&ca, "a.test", now + RENEWAL_AGE / 2, true),
            (&ca, "a.test", now + RENEWAL_AGE, false),
            (&ca, "b.test", now, false),
            (&rotated, "a.test", now, false),
            (&ca, "a.test", now - RENEWAL_AGE, false),
        ] {
            let first = after_restart(&ca, "a.test", now);
            assert_eq!(after_restart(next_ca, name, at) == first, is_kept);
        }
    }
}
