//! Certificates for API clients, and for the managers that serve them over TCP.
//!
//! Neither is a node certificate. Their organizational units are not roles, so the QUIC endpoint
//! between nodes rejects them.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::time::SystemTime;

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair,
    PKCS_ECDSA_P256_SHA256, SanType, SubjectPublicKeyInfo,
};
use rustls::pki_types::CertificateDer;

use super::ca::{Ca, IssueError, sign_error};
use super::sha256;

const CLIENT_UNIT: &str = "swarmr-client";
const SERVER_UNIT: &str = "swarmr-api";

/// The credentials with which a client authenticates to managers. `Debug` hides the key.
#[derive(Clone)]
pub struct ClientCertificate {
    pub certificate_pem: String,
    /// The private key in PKCS #8. No other copy is kept.
    pub key_pem: String,
    /// The fingerprint by which managers recognize the certificate.
    pub fingerprint: [u8; 32],
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCertificate")
            .field("certificate_pem", &self.certificate_pem)
            .finish_non_exhaustive()
    }
}

/// Returns the SHA-256 of a certificate's DER.
pub fn fingerprint(certificate: &CertificateDer<'_>) -> [u8; 32] {
    sha256(certificate)
}

impl Ca {
    /// Generates a key and issues a client certificate for it, valid until `end`.
    pub fn issue_client(
        &self,
        name: &str,
        cluster_id: &str,
        now: SystemTime,
        end: SystemTime,
    ) -> Result<ClientCertificate, IssueError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(sign_error)?;
        let certificate = self.sign(client_params(cluster_id, name), &key, now, end)?;
        Ok(ClientCertificate {
            certificate_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
            fingerprint: fingerprint(certificate.der()),
        })
    }

    /// Issues a client certificate for a SubjectPublicKeyInfo in DER. Returns its PEM and its
    /// fingerprint.
    pub fn certify_client(
        &self,
        public_key: &[u8],
        name: &str,
        cluster_id: &str,
        validity: Range<SystemTime>,
    ) -> Result<(String, [u8; 32]), IssueError> {
        let key = SubjectPublicKeyInfo::from_der(public_key).map_err(sign_error)?;
        let params = client_params(cluster_id, name);
        let certificate = self.sign(params, &key, validity.start, validity.end)?;
        Ok((certificate.pem(), fingerprint(certificate.der())))
    }

    /// Issues a manager's server certificate for these IP addresses and DNS names.
    pub(crate) fn issue_server(
        &self,
        key: &KeyPair,
        cluster_id: &str,
        names: &BTreeSet<String>,
        now: SystemTime,
        end: SystemTime,
    ) -> Result<CertificateDer<'static>, IssueError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(cluster_id, SERVER_UNIT, "manager");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        for name in names {
            params.subject_alt_names.push(match name.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(name.as_str().try_into().map_err(sign_error)?),
            });
        }
        let certificate = self.sign(params, key, now, end)?;
        Ok(certificate.der().clone())
    }
}

fn client_params(cluster_id: &str, name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = subject(cluster_id, CLIENT_UNIT, name);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params
}

fn subject(cluster_id: &str, unit: &str, name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, cluster_id);
    subject.push(DnType::OrganizationalUnitName, unit);
    subject.push(DnType::CommonName, name);
    subject
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject;

    use super::super::PeerIdentity;
    use super::*;

    #[test]
    fn client_and_server_certificates_have_no_node_identity() {
        let now = SystemTime::now();
        let end = now + Duration::from_secs(3600);
        let ca = Ca::create("c1", now).unwrap();
        let client = ca.issue_client("n1", "c1", now, end).unwrap();
        let pem = client.certificate_pem.as_bytes();
        let client_der = CertificateDer::from_pem_slice(pem).unwrap();
        assert_eq!(fingerprint(&client_der), client.fingerprint);
        assert!(!format!("{client:?}").contains("PRIVATE"));

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let names = ["10.0.0.1", "::1", "n1.swarmr"].map(str::to_owned).into();
        let server = ca.issue_server(&key, "c1", &names, now, end).unwrap();
        for certificate in [client_der, server] {
            let error = PeerIdentity::from_chain(&[certificate]).unwrap_err();
            assert!(error.to_string().contains("no valid role"), "{error}");
        }
    }
}
