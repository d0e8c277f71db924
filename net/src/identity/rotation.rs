//! Cross-signing for root rotation.
//!
//! The previous root signs the new one. A node that trusts only the previous root then accepts
//! certificates under the new one, as long as their chain includes the cross-signed certificate.

use std::time::{Duration, SystemTime};

use rcgen::string::{Ia5String, PrintableString};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer,
    KeyUsagePurpose,
};
use thiserror::Error;
use x509_parser::asn1_rs::Tag;
use x509_parser::x509::X509Name;

use super::ca::{Ca, IssueError, random_serial, sign_error};
use super::node::{IdentityError, NodeIdentity};
use super::{BACKDATE, NodeKey, Role, peer};

/// Lifetime of the trial certificate that tests a rotation before anything depends on it.
const TRIAL_VALIDITY: Duration = Duration::from_secs(3600);
/// Minimum remaining lifetime that a new root must have. No certificate outlives its root, so every
/// node would be locked out when the root expires.
const MIN_REMAINING_VALIDITY: Duration = Duration::from_secs(30 * 24 * 3600);

/// A root cannot replace another.
#[derive(Debug, Error)]
pub enum SuccessionError {
    #[error(
        "the new root does not allow intermediate CAs (pathlen:0), so it could never be rotated"
    )]
    NoSuccessor,
    #[error(
        "the new root expires within 30 days, and all node certificates with it: use a root with a longer validity"
    )]
    EndsSoon,
    #[error("cannot re-encode the new root's subject: {reason}")]
    Subject { reason: String },
    #[error(transparent)]
    Sign(#[from] IssueError),
    /// The trial certificate was rejected. Some roots have stricter constraints than others.
    #[error(
        "certificates issued by the new root would be rejected by nodes that trust {whom} root"
    )]
    Refused {
        whom: &'static str,
        #[source]
        source: IdentityError,
    },
}

impl Ca {
    /// Signs the root of `next` with this authority and returns the result in PEM. Before
    /// returning, verifies that a certificate from `next` is accepted under both roots.
    pub fn cross_sign(&self, next: &Self, now: SystemTime) -> Result<String, SuccessionError> {
        let root = peer::parse(next.root()).map_err(|error| SuccessionError::Subject {
            reason: error.to_string(),
        })?;
        let constraints = root.basic_constraints().ok().flatten();
        if constraints.is_some_and(|it| it.value.path_len_constraint == Some(0)) {
            return Err(SuccessionError::NoSuccessor);
        }
        if next.root_ends() < now + MIN_REMAINING_VALIDITY {
            return Err(SuccessionError::EndsSoon);
        }
        let mut params = CertificateParams::default();
        params.distinguished_name = name(root.subject())?;
        // Backdate twice, so that this certificate becomes valid before any certificate that the
        // new root issues, even on a manager whose clock is behind.
        params.not_before = (now - 2 * BACKDATE).into();
        params.not_after = self.root_ends().min(next.root_ends()).into();
        params.serial_number = Some(random_serial());
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let signed = Issuer::from_ca_cert_der(self.root(), self.key())
            .and_then(|issuer| params.signed_by(next.key(), &issuer))
            .map_err(sign_error)?
            .pem();
        self.verify_rotation(next, &signed, now)?;
        Ok(signed)
    }

    fn verify_rotation(
        &self,
        next: &Self,
        signed: &str,
        now: SystemTime,
    ) -> Result<(), SuccessionError> {
        let refused = |whom| move |source| SuccessionError::Refused { whom, source };
        let key = NodeKey::generate().map_err(|error| refused("the new")(error.into()))?;
        let csr = key
            .csr()
            .map_err(|error| refused("the new")(error.into()))?;
        let chain = next.issue(&csr, "trial", Role::Worker, "trial", TRIAL_VALIDITY, now)?;
        NodeIdentity::from_pem(&chain, key.clone(), next.root_pem()).map_err(refused("the new"))?;
        let chain = format!("{chain}{signed}");
        NodeIdentity::from_pem(&chain, key, self.root_pem()).map_err(refused("the current"))?;
        Ok(())
    }
}

/// Copies a name with the same values and string types, because names are compared byte by byte.
fn name(name: &X509Name<'_>) -> Result<DistinguishedName, SuccessionError> {
    let unusable = |reason: String| SuccessionError::Subject { reason };
    let mut copy = DistinguishedName::new();
    for attribute in name.iter_attributes() {
        let kind: Vec<u64> = attribute
            .attr_type()
            .iter()
            .map(Iterator::collect)
            .ok_or_else(|| unusable("an attribute has an invalid OID".to_owned()))?;
        let text = attribute
            .as_str()
            .map_err(|error| unusable(error.to_string()))?;
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => PrintableString::try_from(text).map(DnValue::PrintableString),
            Tag::Ia5String => Ia5String::try_from(text).map(DnValue::Ia5String),
            Tag::Utf8String => Ok(DnValue::Utf8String(text.to_owned())),
            other => {
                return Err(unusable(format!(
                    "{text:?} has the unsupported string type {other}"
                )));
            }
        };
        copy.push(
            DnType::from_oid(&kind),
            value.map_err(|error| unusable(error.to_string()))?,
        );
    }
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use rcgen::{KeyPair, PKCS_ECDSA_P384_SHA384};

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn authority() -> Ca {
        Ca::create("c1", SystemTime::now()).unwrap()
    }

    /// Creates a root as an external tool might.
    fn foreign(constraints: BasicConstraints, life: Duration) -> Ca {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap();
        let mut params = CertificateParams::default();
        let mut name = DistinguishedName::new();
        let country = PrintableString::try_from("DE").unwrap();
        name.push(DnType::CountryName, DnValue::PrintableString(country));
        name.push(DnType::OrganizationName, "Ünited Roots");
        params.distinguished_name = name;
        params.is_ca = IsCa::Ca(constraints);
        params.not_after = (SystemTime::now() + life).into();
        let root = params.self_signed(&key).unwrap();
        Ca::from_pem(&root.pem(), &key.serialize_pem()).unwrap()
    }

    #[test]
    fn old_root_validates_certificates_under_the_new_one() {
        let now = SystemTime::now();
        let previous = authority();
        let next = authority();
        let signed = previous.cross_sign(&next, now).unwrap();
        let key = NodeKey::generate().unwrap();
        let chain = next
            .issue(&key.csr().unwrap(), "n1", Role::Worker, "c1", DAY, now)
            .unwrap();
        let whole = format!("{chain}{signed}{}", previous.root_pem());
        for root in [&previous, &next] {
            let identity = NodeIdentity::from_pem(&whole, key.clone(), root.root_pem()).unwrap();
            assert_eq!(identity.node_id(), "n1");
        }
        let error = NodeIdentity::from_pem(&chain, key.clone(), previous.root_pem())
            .err()
            .unwrap();
        assert!(
            matches!(error, IdentityError::Untrusted { .. }),
            "without the signature: {error:?}"
        );
        let error = NodeIdentity::from_pem(&whole, key, authority().root_pem())
            .err()
            .unwrap();
        assert!(
            matches!(error, IdentityError::Untrusted { .. }),
            "{error:?}"
        );
    }

    #[test]
    fn external_root_can_take_over_and_be_replaced() {
        let now = SystemTime::now();
        let ours = authority();
        let theirs = foreign(BasicConstraints::Unconstrained, 365 * DAY);
        ours.cross_sign(&theirs, now).unwrap();
        theirs.cross_sign(&authority(), now).unwrap();
    }

    #[test]
    fn root_that_cannot_be_rotated_is_rejected() {
        let last = foreign(BasicConstraints::Constrained(0), 365 * DAY);
        let refused = authority().cross_sign(&last, SystemTime::now());
        assert!(matches!(refused, Err(SuccessionError::NoSuccessor)));
    }

    #[test]
    fn root_that_expires_soon_is_rejected() {
        let short = foreign(BasicConstraints::Unconstrained, 7 * DAY);
        let refused = authority().cross_sign(&short, SystemTime::now());
        assert!(matches!(refused, Err(SuccessionError::EndsSoon)));
    }
}
