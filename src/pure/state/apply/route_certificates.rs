//! Stores what the issuer of the routes' certificates reports.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use super::Applied;
use crate::command::Reply;
use crate::objects::rejected::Rejected;
use crate::objects::routing::{
    CertificateChange, Challenge, Renewal, RenewalReason, RouteCertificate, RouteCertificates,
    SECRET_RESOURCE,
};
use crate::{DocumentKey, State};

impl State {
    pub(super) fn change_certificates(&mut self, index: u64, change: CertificateChange) -> Applied {
        self.certificates.change(change)?;
        self.touched.mark_all_assignments(index);
        Ok(Reply::Written { version: index })
    }

    /// Passes a Secret that was written or removed to the routes that take a certificate from it.
    pub(super) fn route_document_written(&mut self, index: u64, key: &DocumentKey) {
        if key.resource == SECRET_RESOURCE
            && self.has_routes()
            && self.index_route_secret(&format!("{}/{}", key.namespace, key.name))
        {
            self.touched.mark_all_assignments(index);
        }
    }
}

impl RouteCertificates {
    fn change(&mut self, change: CertificateChange) -> Result<(), Rejected> {
        match change {
            CertificateChange::SetAuthority(authority) => {
                if self.authority.as_deref().is_some_and(|it| *it != authority) {
                    return Err(invalid("the cluster already has a CA for routes"));
                }
                self.authority = Some(Arc::new(authority));
            }
            CertificateChange::SetAccount(account) => {
                self.account = Some(Arc::new(account));
                self.is_account_compromised = false;
            }
            CertificateChange::SetChallenge {
                host,
                token,
                answer,
            } => {
                let challenge = Challenge {
                    host: host.clone(),
                    token,
                    answer,
                };
                self.challenges.insert(host, Arc::new(challenge));
            }
            CertificateChange::Issued {
                host,
                source,
                certificate,
            } => self.put(RouteCertificate {
                host,
                source,
                issued: Some(certificate),
                failure: None,
                renewal: None,
            })?,
            CertificateChange::Failed {
                host,
                source,
                failure,
            } => {
                let previous = self.by_host.get(&host).filter(|it| it.source == source);
                let issued = previous.and_then(|it| it.issued.clone());
                let renewal = previous.and_then(|it| it.renewal);
                self.put(RouteCertificate {
                    host,
                    source,
                    issued,
                    failure: Some(failure),
                    renewal,
                })?;
            }
            CertificateChange::Remove { host } => {
                self.challenges.remove(&host);
                self.by_host.remove(&host);
            }
            CertificateChange::Renew { host, renewal } => {
                let certificate = self.by_host.get_mut(&host);
                let certificate =
                    certificate.ok_or_else(|| invalid("the host has none to renew"))?;
                Arc::make_mut(certificate).schedule(renewal);
            }
        }
        Ok(())
    }

    /// Has every key replaced. The old certificates are served until their successors exist.
    pub(super) fn mark_compromised(&mut self, at: Timestamp) {
        self.authority = None;
        self.is_account_compromised = self.account.is_some();
        let hosts = Vec::from_iter(self.by_host.keys().cloned());
        for host in hosts {
            if let Some(certificate) = self.by_host.get_mut(&host) {
                let reason = RenewalReason::Compromised;
                Arc::make_mut(certificate).schedule(Renewal { at, reason });
            }
        }
    }

    fn put(&mut self, certificate: RouteCertificate) -> Result<(), Rejected> {
        if !certificate.source.is_issued() {
            return Err(invalid("a certificate from a secret is not issued"));
        }
        self.challenges.remove(&certificate.host);
        let host = certificate.host.clone();
        self.by_host.insert(host, Arc::new(certificate));
        Ok(())
    }
}

impl RouteCertificate {
    fn schedule(&mut self, renewal: Renewal) {
        let reason = self
            .renewal
            .map_or(renewal.reason, |it| it.reason.max(renewal.reason));
        if renewal.reason > RenewalReason::Suggested {
            self.failure = None;
        } else if reason > RenewalReason::Suggested {
            return;
        }
        self.renewal = Some(Renewal { reason, ..renewal });
    }
}

fn invalid(problem: &str) -> Rejected {
    Rejected::Invalid {
        field: "certificate".to_owned(),
        problem: problem.to_owned(),
    }
}
