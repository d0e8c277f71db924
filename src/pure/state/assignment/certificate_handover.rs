//! Keeps a host's own certificate until ACME has issued its replacement.

use swarmr_spec::routing::CertificateSource;

use crate::State;

impl State {
    /// Returns the secret that a host used before it changed to ACME, until the first order succeeds.
    pub(super) fn interim_certificate(&self, host: &str) -> Option<String> {
        let acme = CertificateSource::Acme;
        let stored = self.route_certificate(host);
        if stored.is_some_and(|it| it.source == acme && it.issued.is_some()) {
            return None;
        }
        self.routes_for_host(host)
            .into_iter()
            .filter(|(_, route)| route.certificate_source().as_ref() == Some(&acme))
            .filter_map(|(owner, _)| self.service(owner.id))
            .flat_map(|service| service.revisions.iter().rev())
            .flat_map(|revision| revision.spec.routes())
            .find_map(|route| match route.certificate_source()? {
                CertificateSource::Secret(name) if route.host() == host => Some(name),
                _ => None,
            })
    }

    pub(crate) fn is_interim_certificate(&self, secret: &str) -> bool {
        let hosts = self.certificate_hosts();
        hosts
            .keys()
            .any(|host| self.interim_certificate(host).as_deref() == Some(secret))
    }
}
