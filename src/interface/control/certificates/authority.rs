//! The cluster's CA for private host names. It is separate from the nodes' CA, because users add it
//! to their browsers' trusted roots.

use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::routing::{IssuedCertificate, RouteAuthority};

const DAY: i64 = 24 * 3600;
/// Long, because a new root would have to be installed on every client.
const ROOT_LIFETIME: Nanos = Nanos::from_secs(25 * 365 * DAY);
/// The same as Let's Encrypt's default. Some browsers refuse long lifetimes even from a private CA.
const LEAF_LIFETIME: Nanos = Nanos::from_secs(90 * DAY);
/// Certificates start in the past, for clients whose clocks are behind.
const BACKDATE: Nanos = Nanos::from_secs(-3600);
/// The limit of RFC 5280.
const COMMON_NAME_MAX: usize = 64;

/// Creates the CA. Its name includes the cluster's ID, so that a client can trust several clusters.
pub(crate) fn create(cluster: &str, now: Timestamp) -> Result<RouteAuthority, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(&format!("swarmr routes CA {cluster}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, now, ROOT_LIFETIME);
    let key = KeyPair::generate()?;
    Ok(RouteAuthority {
        certificate: params.self_signed(&key)?.pem(),
        key: SecretPayload::new(key.serialize_pem()),
    })
}

/// Issues a server certificate for a host name, a wildcard or an IP address.
pub(crate) fn issue(
    authority: &RouteAuthority,
    host: &str,
    now: Timestamp,
) -> Result<IssuedCertificate, rcgen::Error> {
    let signer = KeyPair::from_pem(&String::from_utf8_lossy(authority.key.expose()))?;
    let signer = Issuer::from_ca_cert_pem(&authority.certificate, signer)?;
    let host = host.trim_matches(['[', ']']);
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.distinguished_name = name(host);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let (not_before, not_after) = set_validity(&mut params, now, LEAF_LIFETIME);
    let key = KeyPair::generate()?;
    Ok(IssuedCertificate {
        chain: params.signed_by(&key, &signer)?.pem(),
        key: SecretPayload::new(key.serialize_pem()),
        issuer: String::new(),
        not_before,
        not_after,
    })
}

fn name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "swarmr");
    if common_name.len() <= COMMON_NAME_MAX {
        name.push(DnType::CommonName, common_name);
    }
    name
}

fn set_validity(
    params: &mut CertificateParams,
    now: Timestamp,
    lifetime: Nanos,
) -> (Timestamp, Timestamp) {
    let start = now.whole_seconds() + BACKDATE;
    let end = start + lifetime;
    let system_time = |at: Timestamp| SystemTime::UNIX_EPOCH + Nanos(at.0).to_std();
    params.not_before = system_time(start).into();
    params.not_after = system_time(end).into();
    (start, end)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::crypto::aws_lc_rs::default_provider;
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

    use super::super::testing::at;
    use super::*;

    #[test]
    fn a_client_that_trusts_the_ca_accepts_names_wildcards_and_addresses() {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let authority = create("c1", at(0)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(der(&authority.certificate)).unwrap();
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), default_provider().into());
        let verifier = verifier.build().unwrap();
        let long = format!("{}.{}.test", "a".repeat(60), "b".repeat(60));
        for (host, requested) in [
            ("web.localhost", "web.localhost"),
            ("*.apps.test", "shop.apps.test"),
            ("192.0.2.1", "192.0.2.1"),
            ("[2001:db8::1]", "2001:db8::1"),
            (long.as_str(), long.as_str()),
        ] {
            let leaf = issue(&authority, host, at(0)).unwrap();
            let accepts = |name: &str, seconds| {
                let name = ServerName::try_from(name).unwrap();
                let now = UnixTime::since_unix_epoch(Nanos(at(seconds).0).to_std());
                let verified = verifier.verify_server_cert(&der(&leaf.chain), &[], &name, &[], now);
                verified.is_ok()
            };
            assert!(accepts(requested, -600), "{host}");
            assert!(accepts(requested, 89 * DAY), "{host}");
            assert!(!accepts(requested, 90 * DAY), "{host}");
            assert!(!accepts("other.test", 0), "{host}");
        }
    }
}
