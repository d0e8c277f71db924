//! Loading certificates, and choosing one for each handshake.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use crate::table::Table;

/// Checks that `pem` holds a key and its certificate for `host`. The error quotes nothing from the key.
pub fn check_certificate(pem: &str, host: &str) -> Result<(), String> {
    Identity::load(pem, host).map(drop)
}

/// Blocks until the random number generator is seeded. For a process's first random number, AWS-LC
/// measures CPU jitter, which takes seconds on a slow and busy host.
pub(crate) fn seed_random_generator() {
    // Setting up a TLS listener reports a failure.
    let _ = aws_lc_rs::default_provider().secure_random.fill(&mut [0]);
}

/// A certificate chain and its key.
#[derive(Clone)]
pub(crate) struct Identity {
    key: Arc<CertifiedKey>,
    digest: [u8; 32],
    /// The host, if it is an IP address.
    pub(crate) address: Option<IpAddr>,
}

impl Identity {
    pub(crate) fn load(pem: &str, host: &str) -> Result<Self, String> {
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes())
            .collect::<Result<Vec<_>, _>>()
            .map_err(|_| "it is not valid PEM")?;
        if certificates.is_empty() {
            return Err(
                "it has no certificate; put the chain and the key in it, as PEM".to_owned(),
            );
        }
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(
            |_| "it has no unencrypted private key; append the key to the chain, as PEM",
        )?;
        let key = aws_lc_rs::sign::any_supported_type(&key).map_err(
            |_| "its private key is not supported; use ECDSA, Ed25519, or RSA with at least 2048 bits",
        )?;

        let mut rest = Vec::new();
        for der in &certificates {
            let (_, parsed) = x509_parser::parse_x509_certificate(der)
                .map_err(|_| "one of its certificates is not valid X.509")?;
            rest.push((der, parsed));
        }
        let public_key = key.public_key();
        let public_key = public_key.as_ref().map(|key| key.as_ref());
        let leaf = rest
            .iter()
            .position(|(_, parsed)| public_key == Some(parsed.public_key().raw))
            .ok_or("its private key belongs to none of its certificates")?;
        let address = host.trim_matches(['[', ']']).parse().ok();
        if !covers(&rest[leaf].1, host, address) {
            return Err(format!(
                "its certificate is not for {host}; that name must be among its subject alternative names"
            ));
        }

        // Clients expect the leaf first, and each certificate before its issuer's.
        let mut chain = Vec::new();
        let mut next = Some(leaf);
        while let Some(index) = next {
            let (der, parsed) = rest.remove(index);
            chain.push(der.clone());
            let issuer = parsed.issuer().as_raw();
            next = rest
                .iter()
                .position(|(_, other)| other.subject().as_raw() == issuer);
        }
        chain.extend(rest.into_iter().map(|(der, _)| der.clone()));
        Ok(Self {
            key: Arc::new(CertifiedKey::new(chain, Arc::clone(&key))),
            digest: Sha256::digest(pem).into(),
            address,
        })
    }

    pub(crate) fn was_loaded_from(&self, pem: &str) -> bool {
        self.digest == <[u8; 32]>::from(Sha256::digest(pem))
    }
}

fn covers(certificate: &X509Certificate<'_>, host: &str, address: Option<IpAddr>) -> bool {
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return false;
    };
    let parent = host.split_once('.').map(|(_, parent)| parent);
    let mut names = names.value.general_names.iter();
    names.any(|name| match (name, address) {
        (GeneralName::DNSName(name), None) => match (name.strip_prefix("*."), parent) {
            (Some(domain), Some(parent)) => domain.eq_ignore_ascii_case(parent),
            _ => name.eq_ignore_ascii_case(host),
        },
        (GeneralName::IPAddress(bytes), Some(IpAddr::V4(address))) => *bytes == address.octets(),
        (GeneralName::IPAddress(bytes), Some(IpAddr::V6(address))) => *bytes == address.octets(),
        _ => false,
    })
}

/// The settings of one TLS listener. They outlive changes of certificates, and so do its sessions.
pub(crate) struct Settings {
    config: Arc<ServerConfig>,
    table: Arc<ArcSwap<Table>>,
}

impl Settings {
    pub(crate) fn new(table: &Arc<ArcSwap<Table>>) -> Result<Self, rustls::Error> {
        let resolver = Resolver {
            table: Arc::clone(table),
            local: None,
        };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(resolver));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        config.ticketer = aws_lc_rs::Ticketer::new()?;
        Ok(Self {
            config: Arc::new(config),
            table: Arc::clone(table),
        })
    }

    /// `local` tells the address that the client connected to. It is asked only if that matters.
    pub(crate) fn for_connection(
        &self,
        local: impl FnOnce() -> Option<IpAddr>,
    ) -> Arc<ServerConfig> {
        if self.table.load().address_identities.len() < 2 {
            return Arc::clone(&self.config);
        }
        let mut config = ServerConfig::clone(&self.config);
        config.cert_resolver = Arc::new(Resolver {
            table: Arc::clone(&self.table),
            local: local(),
        });
        Arc::new(config)
    }
}

struct Resolver {
    table: Arc<ArcSwap<Table>>,
    local: Option<IpAddr>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let table = self.table.load();
        let identity = if let Some(name) = hello.server_name() {
            table.identities.matching(name.trim_end_matches('.')).next()
        } else {
            // Clients send no name for an IP address. Behind NAT, that address is not the local one.
            let all = &table.address_identities;
            let local = all.iter().find(|identity| identity.address == self.local);
            local.or(all.first())
        };
        identity.map(|identity| Arc::clone(&identity.key))
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}
