//! The state of a host's certificate, for the API, the status report and metrics. Performs no I/O.

use swarmr_api_types::http_route::{CertificateInfo, CertificateState};
use swarmr_spec::Timestamp;
use swarmr_spec::routing::CertificateSource;
use swarmr_state::State;

use super::schedule::Provider;
use super::validity::Validity;

/// Describes the certificate of `host`, whose routes need one from `source`. `now` is cluster time.
/// A certificate that cannot be renewed is `Failing` until it expires, and is served meanwhile.
pub fn describe(
    state: &State,
    host: &str,
    source: &CertificateSource,
    now: Timestamp,
) -> CertificateInfo {
    let not_after = served_validity(state, host, source).map(|it| it.not_after);
    let (error, renew_at, retry_at) = match source {
        CertificateSource::Secret(name) => {
            let error = format!("secret {name} holds no certificate");
            (not_after.is_none().then_some(error), None, None)
        }
        CertificateSource::KubernetesSecret(name) => {
            let error =
                format!("Secret {name} is missing, or has no certificate in tls.crt and tls.key");
            (not_after.is_none().then_some(error), None, None)
        }
        CertificateSource::Acme | CertificateSource::Cluster => {
            let provider = Provider::of_host(state, source, host);
            (
                provider.failure(state, host).map(|it| it.message.clone()),
                provider.renew_at(state, host),
                provider.retry_at(state, host),
            )
        }
    };
    CertificateInfo {
        source: source.to_string(),
        state: match not_after {
            Some(end) if end <= now => CertificateState::Expired,
            _ if error.is_some() => CertificateState::Failing,
            Some(_) => CertificateState::Valid,
            None => CertificateState::Pending,
        },
        not_after,
        renew_at,
        error,
        retry_at,
    }
}

/// Returns the validity of the certificate that the nodes serve for `host`, if there is one.
pub(crate) fn served_validity(
    state: &State,
    host: &str,
    source: &CertificateSource,
) -> Option<Validity> {
    if !source.is_issued() {
        return Validity::from_pem(state.supplied_certificate(source)?.expose());
    }
    let stored = state
        .route_certificate(host)
        .filter(|it| it.source == *source)?;
    stored.issued.as_ref().map(Validity::of)
}

#[cfg(test)]
mod tests {
    use swarmr_spec::routing::CertificateSource::{Acme, Cluster, Secret};

    use super::super::testing::{DAY, at, cluster, create_secret, fail, issue, pem_for};
    use super::*;

    #[test]
    fn a_certificate_is_pending_valid_failing_and_then_expired() {
        let mut state = cluster();
        let info = |state: &State, seconds| describe(state, "a.test", &Acme, at(seconds));
        assert_eq!(info(&state, 0).state, CertificateState::Pending);
        issue(&mut state, "a.test", Acme, 0..90);
        let valid = info(&state, 1);
        assert_eq!(valid.state, CertificateState::Valid);
        assert_eq!(
            (valid.renew_at, valid.not_after),
            (Some(at(60)), Some(at(90)))
        );
        let other = describe(&state, "a.test", &Cluster, at(1));
        assert_eq!(
            (other.state, other.not_after),
            (CertificateState::Pending, None)
        );

        fail(&mut state, "a.test", "no way", 60);
        let failing = info(&state, 61);
        assert_eq!(failing.state, CertificateState::Failing);
        assert_eq!(failing.error.as_deref(), Some("no way"));
        assert!(failing.retry_at > Some(at(60)));
        assert_eq!(info(&state, 90).state, CertificateState::Expired);
    }

    #[test]
    fn a_secret_has_an_expiry_but_no_renewal() {
        let mut state = cluster();
        create_secret(&mut state, "tls", &pem_for("a.test"));
        let info = describe(&state, "a.test", &Secret("tls".into()), at(0));
        assert_eq!(
            (&*info.source, info.state),
            ("secret:tls", CertificateState::Valid)
        );
        assert_eq!(
            (info.renew_at, info.not_after),
            (None, Some(at(90 * DAY - 3600)))
        );
    }
}
