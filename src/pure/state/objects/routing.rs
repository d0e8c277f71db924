//! The certificates of HTTP routes, and what is needed to issue them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::extension::ValueRef;
use swarmr_spec::file::FileKind;
use swarmr_spec::routing::CertificateSource;
use swarmr_spec::secret::SecretPayload;

use crate::{DocumentKey, State, Table};

/// Maximum size of a certificate chain with its key, which every node keeps in memory.
const MAX_PEM_BYTES: usize = 64 << 10;
pub(crate) const SECRET_RESOURCE: &str = "secrets";

/// The certificate that the cluster obtains for a host. It outlives the host's routes until the
/// issuer removes it, so that deploying a service again orders no new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteCertificate {
    pub host: String,
    /// Never a secret, because those certificates are not issued.
    pub source: CertificateSource,
    pub issued: Option<IssuedCertificate>,
    /// Set if the last attempt to issue or renew it failed.
    pub failure: Option<IssueFailure>,
    /// Replaces the usual time of renewal, until the next certificate is issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal: Option<Renewal>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub at: Timestamp,
    pub reason: RenewalReason,
}

/// Ordered by urgency. A renewal never replaces a more urgent one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RenewalReason {
    /// The ACME server's renewal information (RFC 9773).
    Suggested,
    /// An admin's request.
    Requested,
    /// An emergency rotation. The old certificate is revoked once it has been replaced.
    Compromised,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// The certificate and its intermediates, as PEM.
    pub chain: String,
    /// The private key, as PEM.
    pub key: SecretPayload,
    /// The URL of the ACME directory, or empty for the cluster's CA.
    pub issuer: String,
    /// The validity is signed, so it does not move when the clock jumps.
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueFailure {
    pub message: String,
    /// The number of consecutive failures.
    pub attempts: u32,
    /// The time of the next attempt, which moves when the clock jumps.
    pub retry_at: Timestamp,
    /// A digest of the ACME settings with which it failed. Other settings are tried without delay.
    pub settings: String,
}

/// The cluster's account with an ACME server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    pub directory: String,
    pub email: Option<String>,
    pub credentials: SecretPayload,
}

/// The CA for private host names. It is separate from the nodes' CA, so that a browser that trusts
/// it is unaffected by a root rotation, and none of its certificates identifies a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteAuthority {
    /// The root certificate, as PEM.
    pub certificate: String,
    pub key: SecretPayload,
}

/// A pending HTTP-01 challenge, which every node answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub host: String,
    pub token: String,
    pub answer: String,
}

/// A write of the certificate issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateChange {
    /// Rejected if the cluster has another CA for routes, which clients may already trust.
    SetAuthority(RouteAuthority),
    SetAccount(AcmeAccount),
    /// Replaces the host's challenge. Each of the following changes removes it.
    SetChallenge {
        host: String,
        token: String,
        answer: String,
    },
    Issued {
        host: String,
        source: CertificateSource,
        certificate: IssuedCertificate,
    },
    /// Keeps the host's certificate if it is from the same source.
    Failed {
        host: String,
        source: CertificateSource,
        failure: IssueFailure,
    },
    Remove {
        host: String,
    },
    /// Sets when the host's certificate is renewed. A request also ends the backoff after failures.
    Renew {
        host: String,
        renewal: Renewal,
    },
}

/// Everything that the issuer has stored.
#[derive(Debug, Clone, Default)]
pub(crate) struct RouteCertificates {
    pub(crate) authority: Option<Arc<RouteAuthority>>,
    pub(crate) account: Option<Arc<AcmeAccount>>,
    /// Whether `account` predates an emergency rotation.
    pub(crate) is_account_compromised: bool,
    pub(crate) by_host: Table<String, RouteCertificate>,
    /// Keyed by host.
    pub(crate) challenges: Table<String, Challenge>,
}

impl CertificateChange {
    /// Returns the host if this is an admin's request for a renewal, and not the issuer's write.
    pub fn requested_host(&self) -> Option<&str> {
        match self {
            Self::Renew { host, renewal } if renewal.reason == RenewalReason::Requested => {
                Some(host)
            }
            _ => None,
        }
    }
}

impl IssuedCertificate {
    /// Returns the chain followed by the key.
    pub fn pem(&self) -> SecretPayload {
        let chain = self.chain.trim_end().as_bytes();
        SecretPayload::new([chain, b"\n", self.key.expose()].concat())
    }
}

impl State {
    pub fn route_certificate(&self, host: &str) -> Option<&Arc<RouteCertificate>> {
        self.certificates.by_host.get(host)
    }

    /// Returns the certificates ordered by host, including those whose routes were removed.
    pub fn route_certificates(&self) -> impl Iterator<Item = &Arc<RouteCertificate>> {
        self.certificates.by_host.values()
    }

    pub fn route_authority(&self) -> Option<&RouteAuthority> {
        self.certificates.authority.as_deref()
    }

    pub fn acme_account(&self) -> Option<&AcmeAccount> {
        self.certificates.account.as_deref()
    }

    /// Returns whether the ACME account must be deactivated and replaced before its next use.
    pub const fn is_acme_account_compromised(&self) -> bool {
        self.certificates.is_account_compromised
    }

    pub fn route_challenge(&self, host: &str) -> Option<&Challenge> {
        self.certificates.challenges.get(host).map(Arc::as_ref)
    }

    /// Returns the hosts that have a pending challenge.
    pub fn challenge_hosts(&self) -> impl Iterator<Item = &str> {
        self.certificates.challenges.keys().map(String::as_str)
    }

    /// Returns the newest value of the secret with this name. Routes and webhooks refer to secrets
    /// by name.
    pub fn route_secret(&self, name: &str) -> Option<&SecretPayload> {
        let secret = self.secret(*self.secrets.names.get(name)?)?;
        Some(&secret.spec.data)
    }

    /// Returns the chain and the key that a route takes from a secret. `source` must come from
    /// [`Self::certificate_hosts`] or [`Self::routes_for_host`].
    pub fn supplied_certificate(&self, source: &CertificateSource) -> Option<&SecretPayload> {
        match source {
            CertificateSource::Secret(name) => self.route_secret(name),
            CertificateSource::KubernetesSecret(key) => self.route_index.secrets.get(key),
            CertificateSource::Acme | CertificateSource::Cluster => None,
        }
    }

    /// Returns the chain and the key in a Kubernetes Secret, without its other values.
    pub(crate) fn certificate_in_document(
        &self,
        namespace: &str,
        name: &str,
    ) -> Option<SecretPayload> {
        let document = self.document(&DocumentKey::new(SECRET_RESOURCE, namespace, name))?;
        let reference = ValueRef {
            kind: FileKind::Secret,
            kubernetes: true,
            ..ValueRef::default()
        };
        let values = reference.extract_all(document.content.body.expose()).ok()?;
        let value = |key: &str| Some(values.iter().find(|it| it.0 == key)?.1.as_slice());
        let pem = [value("tls.crt")?, b"\n", value("tls.key")?].concat();
        (pem.len() <= MAX_PEM_BYTES).then(|| SecretPayload::new(pem))
    }
}
