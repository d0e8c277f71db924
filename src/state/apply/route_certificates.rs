//! Stores what the issuer of the routes' certificates reports.

use std::sync::Arc;

use super::Applied;
use crate::command::Reply;
use crate::objects::rejected::Rejected;
use crate::objects::routing::{
    CertificateChange, Challenge, RouteCertificate, RouteCertificates, SECRET_RESOURCE,
};
use crate::{DocumentKey, State};

impl State {
    pub(super) fn change_certificates(&mut self, index: u64, change: CertificateChange) -> Applied {
        self.certificates.change(change)?;
        self.touched.everything(index);
        Ok(Reply::Written { version: index })
    }

    /// Passes a Secret that was written or removed to the routes that take a certificate from it.
    pub(super) fn route_document_written(&mut self, index: u64, key: &DocumentKey) {
        if key.resource == SECRET_RESOURCE
            && self.has_routes()
            && self.index_route_secret(&format!("{}/{}", key.namespace, key.name))
        {
            self.touched.everything(index);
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
            CertificateChange::SetAccount(account) => self.account = Some(Arc::new(account)),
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
            })?,
            CertificateChange::Failed {
                host,
                source,
                failure,
            } => {
                let former = self.by_host.get(&host).filter(|it| it.source == source);
                let issued = former.and_then(|it| it.issued.clone());
                self.put(RouteCertificate {
                    host,
                    source,
                    issued,
                    failure: Some(failure),
                })?;
            }
            CertificateChange::Remove { host } => {
                self.challenges.remove(&host);
                self.by_host.remove(&host);
            }
        }
        Ok(())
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

fn invalid(problem: &str) -> Rejected {
    Rejected::Invalid {
        field: "certificate".to_owned(),
        problem: problem.to_owned(),
    }
}
