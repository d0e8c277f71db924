//! The cluster's certificate authority.
//!
//! Managers hold it, and use it to issue and renew node certificates.

use std::fmt;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateSigningRequestParams,
    DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use thiserror::Error;

use super::name::{NameError, check, server_name, spiffe_id};
use super::{BACKDATE, PeerIdentity, Role, peer, serial, sha256};

const ROOT_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

/// A root certificate and its key.
pub struct Ca {
    root_pem: String,
    root: CertificateDer<'static>,
    root_ends: SystemTime,
    key: KeyPair,
}

/// A certificate authority could not be created or loaded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CaError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error("invalid root certificate: {reason}")]
    Root { reason: String },
    #[error("invalid root CA key: {reason}")]
    Key { reason: String },
    #[error("the key does not match the root certificate")]
    KeyOfAnother,
}

/// A certificate could not be issued.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IssueError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error("invalid certificate signing request: {reason}")]
    Request { reason: String },
    #[error("cannot sign the certificate: {reason}")]
    Sign { reason: String },
}

impl Ca {
    /// Creates a P-256 root named `swarm-ca`, valid from an hour before `now` for 20 years.
    pub fn create(cluster_id: &str, now: SystemTime) -> Result<Self, CaError> {
        check("cluster id", cluster_id)?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| CaError::Key {
            reason: error.to_string(),
        })?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, cluster_id);
        params
            .distinguished_name
            .push(DnType::CommonName, "swarm-ca");
        params.not_before = (now - BACKDATE).into();
        params.not_after = (now + ROOT_VALIDITY).into();
        params.serial_number = Some(random_serial());
        // Allow one intermediate level, so that the root can cross-sign its successor.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let root = params.self_signed(&key).map_err(|error| CaError::Root {
            reason: error.to_string(),
        })?;
        Self::from_pem(&root.pem(), &key.serialize_pem())
    }

    /// Loads an authority from the output of `root_pem` and `key_pem`. Only the first certificate
    /// in `root_pem` is kept, because that text is distributed to all nodes and trusted by them.
    pub fn from_pem(root_pem: &str, key_pem: &str) -> Result<Self, CaError> {
        let unusable = |reason: String| CaError::Root { reason };
        let root = CertificateDer::from_pem_slice(root_pem.as_bytes())
            .map_err(|error| unusable(error.to_string()))?;
        let key = KeyPair::from_pem(key_pem).map_err(|error| CaError::Key {
            reason: error.to_string(),
        })?;
        let parsed = peer::parse(&root).map_err(|error| unusable(error.to_string()))?;
        if !parsed.is_ca() {
            return Err(unusable("it is not a CA certificate".to_owned()));
        }
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(CaError::KeyOfAnother);
        }
        let root_ends = parsed.validity().not_after.to_datetime().into();
        let root_pem = first_certificate(root_pem)
            .ok_or_else(|| unusable("the PEM END line is missing".to_owned()))?;
        Ok(Self {
            root_pem: format!("{root_pem}\n"),
            root_ends,
            root,
            key,
        })
    }

    pub fn root_pem(&self) -> &str {
        &self.root_pem
    }

    /// Returns the root's private key. Its holder can impersonate any node.
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Returns the SHA-256 of the root's DER, as used in join tokens.
    pub fn digest(&self) -> [u8; 32] {
        sha256(&self.root)
    }

    /// Issues a certificate for `node_id` with the public key in `csr_pem`. It is valid from an
    /// hour before `now` until `validity` after it, but not beyond the root's expiry.
    ///
    /// Only the key of the request is used. Returns the chain in PEM, with the node's certificate
    /// first and the root last, because a joining node needs to see the root.
    pub fn issue(
        &self,
        csr_pem: &str,
        node_id: &str,
        role: Role,
        cluster_id: &str,
        validity: Duration,
        now: SystemTime,
    ) -> Result<String, IssueError> {
        let subject = PeerIdentity {
            node_id: node_id.to_owned(),
            role,
            cluster: cluster_id.to_owned(),
            as_of: None,
        };
        self.certify(csr_pem, &subject, validity, now)
    }

    /// Like [`issue`](Self::issue), but for a node that is already a cluster member. The
    /// certificate also records `subject.as_of`, the Raft log index at which the node had that
    /// role.
    pub fn certify(
        &self,
        csr_pem: &str,
        subject: &PeerIdentity,
        validity: Duration,
        now: SystemTime,
    ) -> Result<String, IssueError> {
        check("node id", &subject.node_id)?;
        check("cluster id", &subject.cluster)?;
        let request = read_request(csr_pem)?;
        let params = leaf_params(subject)?;
        let end = now.checked_add(validity).unwrap_or(self.root_ends);
        let certificate = self.sign(params, &request.public_key, now, end)?;
        Ok(format!("{}{}", certificate.pem(), self.root_pem))
    }

    /// Signs a certificate with `params`, valid from an hour before `now` until `end`, but not
    /// beyond the root's expiry.
    pub(super) fn sign(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
        now: SystemTime,
        end: SystemTime,
    ) -> Result<Certificate, IssueError> {
        params.not_before = (now - BACKDATE).into();
        params.not_after = end.min(self.root_ends).into();
        let serial = params.serial_number.take();
        params.serial_number = Some(serial.unwrap_or_else(random_serial));
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        Issuer::from_ca_cert_der(&self.root, &self.key)
            .and_then(|issuer| params.signed_by(key, &issuer))
            .map_err(sign_error)
    }

    pub(crate) fn root(&self) -> &CertificateDer<'static> {
        &self.root
    }

    pub(super) const fn root_ends(&self) -> SystemTime {
        self.root_ends
    }

    pub(super) const fn key(&self) -> &KeyPair {
        &self.key
    }
}

impl fmt::Debug for Ca {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ca")
            .field("root_pem", &self.root_pem)
            .finish_non_exhaustive()
    }
}

fn first_certificate(pem: &str) -> Option<&str> {
    const END: &str = "-----END CERTIFICATE-----";
    let text = pem.get(pem.find("-----BEGIN CERTIFICATE-----")?..)?;
    text.get(..text.find(END)? + END.len())
}

fn leaf_params(subject: &PeerIdentity) -> Result<CertificateParams, IssueError> {
    let node_id = subject.node_id.as_str();
    let cluster_id = subject.cluster.as_str();
    let mut params = CertificateParams::default();
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, cluster_id);
    name.push(DnType::OrganizationalUnitName, subject.role.unit());
    name.push(DnType::CommonName, node_id);
    params.distinguished_name = name;
    params.serial_number = subject.as_of.map(serial::with_index);
    params.subject_alt_names = vec![
        SanType::DnsName(server_name(node_id).try_into().map_err(sign_error)?),
        SanType::URI(
            spiffe_id(cluster_id, node_id)
                .try_into()
                .map_err(sign_error)?,
        ),
    ];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ClientAuth,
        ExtendedKeyUsagePurpose::ServerAuth,
    ];
    Ok(params)
}

/// Generates an unpredictable serial number that is positive and at most 20 bytes long, as RFC 5280
/// requires.
pub(super) fn random_serial() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    SerialNumber::from_slice(&bytes)
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "map_err requires this signature"
)]
pub(super) fn sign_error(error: rcgen::Error) -> IssueError {
    IssueError::Sign {
        reason: error.to_string(),
    }
}

/// Maximum size of a signing request, in bytes of PEM.
pub(super) const MAX_CSR: usize = 16 * 1024;

/// Verifies a signing request and returns the SHA-256 of its public key, as
/// [`super::NodeKey::digest`] does.
pub fn requested_key(csr_pem: &str) -> Result<[u8; 32], IssueError> {
    let request = read_request(csr_pem)?;
    Ok(sha256(&request.public_key.subject_public_key_info()))
}

/// Parses a signing request and verifies its proof of possession.
pub(super) fn read_request(csr_pem: &str) -> Result<CertificateSigningRequestParams, IssueError> {
    let unusable = |reason: String| IssueError::Request { reason };
    if csr_pem.len() > MAX_CSR {
        return Err(unusable(format!(
            "its size of {} bytes exceeds the limit of {MAX_CSR}",
            csr_pem.len()
        )));
    }
    let request = CertificateSigningRequestParams::from_pem(csr_pem)
        .map_err(|error| unusable(error.to_string()))?;
    let key = &request.public_key;
    // 0x04 and two coordinates of 32 bytes: an uncompressed point on P-256.
    let is_p256 = *key.algorithm() == PKCS_ECDSA_P256_SHA256
        && key.der_bytes().len() == 65
        && key.der_bytes()[0] == 4;
    if !is_p256 {
        return Err(unusable("its key is not a P-256 key".to_owned()));
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::super::NodeKey;
    use super::*;
    use crate::identity::root_ends;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn leaf(chain_pem: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(chain_pem.as_bytes()).unwrap()
    }

    fn issue(ca: &Ca, csr: &str) -> Result<String, IssueError> {
        ca.issue(csr, "node-1", Role::Worker, "c1", DAY, SystemTime::now())
    }

    #[test]
    fn root_round_trips_through_pem() {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let again = Ca::from_pem(ca.root_pem(), &ca.key_pem()).unwrap();
        assert_eq!(ca.digest(), again.digest());
        let other = Ca::create("c1", SystemTime::now()).unwrap();
        let bundle = format!("{}{}{}", ca.key_pem(), ca.root_pem(), other.root_pem());
        let alone = Ca::from_pem(&bundle, &ca.key_pem()).unwrap();
        assert_eq!(alone.root_pem(), ca.root_pem(), "neither key nor others");
        assert_eq!(
            Ca::from_pem(ca.root_pem(), &other.key_pem()).unwrap_err(),
            CaError::KeyOfAnother
        );
    }

    #[test]
    fn a_root_lasts_twenty_years_and_is_named_swarm_ca() {
        let now = SystemTime::now();
        let ca = Ca::create("c1", now).unwrap();
        let parsed = peer::parse(&ca.root).unwrap();
        let name = parsed.subject().iter_common_name().next().unwrap();
        assert_eq!(name.as_str().unwrap(), "swarm-ca");
        assert!(ca.root_ends > now + Duration::from_secs(7299 * 24 * 3600));
        assert!(parsed.is_ca());
    }

    #[test]
    fn identity_requested_in_the_csr_is_ignored() {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut requested_params =
            CertificateParams::new(vec!["manager-1.swarmr".to_owned()]).unwrap();
        requested_params
            .distinguished_name
            .push(DnType::CommonName, "manager-1");
        requested_params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, "swarm-manager");
        requested_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        requested_params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let csr = requested_params
            .serialize_request(&key)
            .unwrap()
            .pem()
            .unwrap();

        let certificate = leaf(&issue(&ca, &csr).unwrap());
        let parsed = peer::parse(&certificate).unwrap();
        assert!(!parsed.is_ca());
        assert!(!parsed.key_usage().unwrap().unwrap().value.key_cert_sign());
        assert_eq!(
            PeerIdentity::from_certificate(&parsed),
            Ok(PeerIdentity {
                node_id: "node-1".to_owned(),
                role: Role::Worker,
                cluster: "c1".to_owned(),
                as_of: None,
            })
        );
        assert!(!String::from_utf8_lossy(&certificate).contains("manager-1"));
    }

    #[test]
    fn a_request_signed_by_another_key_or_of_another_kind_is_refused() {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        assert!(matches!(
            issue(&ca, "nonsense"),
            Err(IssueError::Request { .. })
        ));
        assert!(matches!(
            issue(&ca, &"x".repeat(MAX_CSR + 1)),
            Err(IssueError::Request { .. })
        ));
        let p384 = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let csr = CertificateParams::default()
            .serialize_request(&p384)
            .unwrap();
        assert!(matches!(
            issue(&ca, &csr.pem().unwrap()),
            Err(IssueError::Request { .. })
        ));
    }

    #[test]
    fn ambiguous_ids_are_rejected() {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let csr = NodeKey::generate().unwrap().csr().unwrap();
        for bad in ["", "a.b", "a/b", "A"] {
            let got = ca.issue(&csr, bad, Role::Worker, "c1", DAY, SystemTime::now());
            assert!(matches!(got, Err(IssueError::Name(_))), "{bad:?}");
        }
        let error = Ca::create("a/b", SystemTime::now()).err().unwrap();
        assert!(matches!(error, CaError::Name(_)), "{error:?}");
    }

    #[test]
    fn a_certificate_never_outlives_its_root_and_serials_differ() {
        let now = SystemTime::now();
        let ca = Ca::create("c1", now).unwrap();
        let csr = NodeKey::generate().unwrap().csr().unwrap();
        let chain = ca
            .issue(&csr, "node-1", Role::Worker, "c1", Duration::MAX, now)
            .unwrap();
        let one = leaf(&chain);
        let two = leaf(&issue(&ca, &csr).unwrap());
        let one = peer::parse(&one).unwrap();
        let two = peer::parse(&two).unwrap();
        let ends: SystemTime = one.validity().not_after.to_datetime().into();
        assert_eq!(ends, ca.root_ends);
        assert_eq!(root_ends(ca.root_pem()), Some(ca.root_ends));
        assert_eq!(root_ends("none"), None);
        assert_ne!(one.raw_serial(), two.raw_serial());
    }
}
