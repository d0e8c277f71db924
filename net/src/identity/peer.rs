//! The identity that a certificate asserts.

use rustls::pki_types::CertificateDer;
use thiserror::Error;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};
use x509_parser::x509::AttributeTypeAndValue;

use super::name::{check, server_name, spiffe_id};
use super::role::Role;
use super::{serial, sha256};

/// The identity in a certificate. Parsing it proves nothing, so the certificate must have been
/// verified first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerIdentity {
    pub node_id: String,
    pub role: Role,
    /// The ID of the cluster whose root signed the certificate.
    pub cluster: String,
    /// The Raft log index at which the managers confirmed the node's ID and role, or `None` if the
    /// node was not a member yet when the certificate was issued.
    pub as_of: Option<u64>,
}

/// A certificate does not identify a node.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CertificateError {
    #[error("no certificate was presented")]
    Missing,
    #[error("cannot parse the certificate: {reason}")]
    Unreadable { reason: String },
    #[error("the certificate has no valid {field}")]
    Field { field: &'static str },
    #[error(
        "the certificate's subject is {subject}, but its alternative names do not match that node"
    )]
    Names { subject: String },
}

impl PeerIdentity {
    /// Parses the first certificate of `chain`. Its subject and alternative names must agree, so
    /// that different verifiers cannot see different nodes.
    pub fn from_chain(chain: &[CertificateDer<'_>]) -> Result<Self, CertificateError> {
        let leaf = chain.first().ok_or(CertificateError::Missing)?;
        Self::from_certificate(&parse(leaf)?)
    }

    pub(crate) fn from_certificate(
        certificate: &X509Certificate<'_>,
    ) -> Result<Self, CertificateError> {
        let subject = certificate.subject();
        let identity = Self {
            node_id: single_value(subject.iter_common_name(), "common name")?,
            role: Role::from_unit(&single_value(subject.iter_organizational_unit(), "role")?)
                .ok_or(CertificateError::Field { field: "role" })?,
            cluster: single_value(subject.iter_organization(), "cluster id")?,
            as_of: serial::as_of(certificate.raw_serial()),
        };
        let unusable = |field| move |_| CertificateError::Field { field };
        check("node id", &identity.node_id).map_err(unusable("common name"))?;
        check("cluster id", &identity.cluster).map_err(unusable("cluster id"))?;
        if !identity.is_named_by(certificate) {
            return Err(CertificateError::Names {
                subject: format_name(subject),
            });
        }
        Ok(identity)
    }

    fn is_named_by(&self, certificate: &X509Certificate<'_>) -> bool {
        let Ok(Some(names)) = certificate.subject_alternative_name() else {
            return false;
        };
        let dns = server_name(&self.node_id);
        let uri = spiffe_id(&self.cluster, &self.node_id);
        let names = &names.value.general_names;
        let expected = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(got) => *got == dns,
            GeneralName::URI(got) => *got == uri,
            _ => false,
        };
        names.len() == 2 && names.iter().all(expected)
    }
}

/// Returns the SHA-256 of the public key in a chain's first certificate, as
/// [`super::NodeKey::digest`] does.
pub(crate) fn leaf_key_digest(chain: &[CertificateDer<'_>]) -> Option<[u8; 32]> {
    let certificate = parse(chain.first()?).ok()?;
    Some(sha256(certificate.public_key().raw))
}

pub(crate) fn parse<'a>(
    der: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, CertificateError> {
    let (rest, certificate) =
        X509Certificate::from_der(der.as_ref()).map_err(|error| CertificateError::Unreadable {
            reason: error.to_string(),
        })?;
    if !rest.is_empty() {
        return Err(CertificateError::Unreadable {
            reason: format!("{} trailing bytes", rest.len()),
        });
    }
    Ok(certificate)
}

/// Returns the single value of a subject field. A repeated field is rejected as ambiguous.
fn single_value<'a>(
    mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
    field: &'static str,
) -> Result<String, CertificateError> {
    match (values.next(), values.next()) {
        (Some(value), None) => value
            .as_str()
            .map(str::to_owned)
            .map_err(|_| CertificateError::Field { field }),
        _ => Err(CertificateError::Field { field }),
    }
}

fn format_name(name: &X509Name<'_>) -> String {
    name.to_string().escape_debug().to_string()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use proptest::prelude::*;
    use rustls::pki_types::pem::PemObject;

    use super::super::{Ca, NodeKey};
    use super::*;

    fn certificate() -> CertificateDer<'static> {
        let now = SystemTime::now();
        let csr = NodeKey::generate().unwrap().csr().unwrap();
        let chain = Ca::create("c1", now)
            .unwrap()
            .issue(&csr, "n1", Role::Worker, "c1", Duration::from_secs(60), now)
            .unwrap();
        CertificateDer::from_pem_slice(chain.as_bytes()).unwrap()
    }

    #[test]
    fn certificate_identifies_its_holder() {
        let identity = PeerIdentity::from_chain(&[certificate()]).unwrap();
        assert_eq!(identity.node_id, "n1");
        assert_eq!(identity.role, Role::Worker);
        assert_eq!(identity.cluster, "c1");
        assert_eq!(
            PeerIdentity::from_chain(&[]),
            Err(CertificateError::Missing)
        );
    }

    #[test]
    fn subject_that_mismatches_its_sans_is_rejected() {
        let mut der = certificate().to_vec();
        let subject = der.windows(2).position(|pair| pair == b"n1").unwrap();
        der[subject..subject + 2].copy_from_slice(b"n2");
        assert_eq!(
            PeerIdentity::from_chain(&[der.into()]),
            Err(CertificateError::Names {
                subject: "O=c1, OU=swarm-worker, CN=n2".to_owned()
            })
        );
    }

    #[test]
    fn root_certificate_has_no_node_identity() {
        let ca = Ca::create("c1", SystemTime::now()).unwrap();
        let root = CertificateDer::from_pem_slice(ca.root_pem().as_bytes()).unwrap();
        assert_eq!(
            PeerIdentity::from_chain(&[root]),
            Err(CertificateError::Field { field: "role" })
        );
    }

    proptest! {
        #[test]
        fn damaged_certificates_never_make_the_reader_panic(
            at in 0_usize..400,
            byte: u8,
            cut in 0_usize..500,
        ) {
            let mut der = certificate().to_vec();
            let at = at % der.len();
            der[at] = byte;
            der.truncate(cut);
            let _ = PeerIdentity::from_chain(&[der.into()]);
        }
    }
}
