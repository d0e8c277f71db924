//! Follows the ACME server's renewal information (RFC 9773), by which it spreads its load and has
//! certificates replaced before it revokes them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use instant_acme::{Account, Error};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::routing::{
    CertificateChange, IssuedCertificate, Renewal, RenewalReason, RouteCertificate,
};
use tokio::time::{Instant, sleep};

use super::acme_http::AcmeHttp;
use super::validity::Validity;
use super::{acme, job};
use crate::daemon::{Control, is_leader};

/// Interval between searches for certificates whose information is due.
const PASS_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds on the delay that a server can request between two queries.
const DELAY_MIN: Duration = Duration::from_secs(60);
const DELAY_MAX: Duration = Duration::from_secs(24 * 3600);
/// The delay after a failure, and for servers without renewal information.
const DEFAULT_DELAY: Duration = Duration::from_secs(6 * 3600);

/// Queries the server about each certificate while this manager is the leader.
pub(super) async fn follow(control: Arc<dyn Control>) {
    let mut states = control.watch_state();
    // By host and by the start of the certificate's validity.
    let mut next_queries: BTreeMap<(String, Timestamp), Instant> = BTreeMap::new();
    while states
        .wait_for(|state| acme_certificates(state).next().is_some())
        .await
        .is_ok()
    {
        sleep(PASS_INTERVAL).await;
        if !is_leader(&control.consensus(), &control.standing()) {
            continue;
        }
        let state = control.local_state();
        let mut previous = std::mem::take(&mut next_queries);
        for (stored, issued) in acme_certificates(&state) {
            let key = (stored.host.clone(), issued.not_before);
            let next = match previous.remove(&key).filter(|at| *at > Instant::now()) {
                Some(at) => at,
                None => Instant::now() + update(&*control, &state, stored, issued).await,
            };
            next_queries.insert(key, next);
        }
    }
}

/// Returns the certificates from the directory of the cluster's account.
fn acme_certificates(
    state: &State,
) -> impl Iterator<Item = (&RouteCertificate, &IssuedCertificate)> {
    state.acme_account().into_iter().flat_map(|account| {
        state.route_certificates().filter_map(|stored| {
            let issued = stored
                .issued
                .as_ref()
                .filter(|it| it.issuer == account.directory)?;
            Some((&**stored, issued))
        })
    })
}

/// Stores the time that the server suggests, and returns the delay until the next query.
async fn update(
    control: &dyn Control,
    state: &State,
    stored: &RouteCertificate,
    issued: &IssuedCertificate,
) -> Duration {
    let host = stored.host.clone();
    let (window, delay) = match query(state, issued).await {
        Ok(reply) => reply,
        Err(Error::Unsupported(_)) => return DEFAULT_DELAY,
        Err(error) => {
            tracing::warn!(host, %error, "cannot get the renewal information of a certificate");
            return DEFAULT_DELAY;
        }
    };
    let renewal = Renewal {
        at: choose_time(&window, issued),
        reason: RenewalReason::Suggested,
    };
    let latest = control.local_state();
    let is_current = latest
        .route_certificate(&host)
        .is_some_and(|it| it.issued == stored.issued);
    if is_current && stored.renewal != Some(renewal) {
        let committed = job::commit(control, CertificateChange::Renew { host, renewal }).await;
        if let Err(error) = committed {
            tracing::warn!(
                host = stored.host,
                error = format!("{error:#}"),
                "cannot store a certificate's renewal time"
            );
            return DELAY_MIN;
        }
    }
    delay.clamp(DELAY_MIN, DELAY_MAX)
}

async fn query(
    state: &State,
    issued: &IssuedCertificate,
) -> Result<(Range<Timestamp>, Duration), Error> {
    let (cluster, account) = state
        .cluster()
        .zip(state.acme_account())
        .ok_or("the cluster has no account")?;
    let identifier = acme::identifier(issued)
        .ok_or(Error::Unsupported("a certificate without a key identifier"))?;
    let http =
        AcmeHttp::new(cluster.spec.routing()).map_err(|reason| Error::Other(reason.into()))?;
    let credentials = serde_json::from_slice(account.credentials.expose())?;
    let account = Account::builder_with_http(Box::new(http))
        .from_credentials(credentials)
        .await?;
    let (info, delay) = account.renewal_info(&identifier).await?;
    let window = info.suggested_window;
    let [start, end] = [window.start, window.end]
        .map(|it| Timestamp(it.unix_timestamp().saturating_mul(Nanos::from_secs(1).0)));
    if start >= end {
        return Err("the suggested window is empty".into());
    }
    Ok((start..end, delay))
}

/// Picks a time in the window. It follows from the certificate, so that each query picks the same.
fn choose_time(window: &Range<Timestamp>, issued: &IssuedCertificate) -> Timestamp {
    let mut hasher = DefaultHasher::new();
    issued.chain.hash(&mut hasher);
    let offset = hasher.finish() % window.end.0.abs_diff(window.start.0);
    let chosen = Timestamp(window.start.0.saturating_add_unsigned(offset));
    // A server must not be able to delay the renewal until the certificate expires.
    chosen.min(Validity::of(issued).warn_at())
}

#[cfg(test)]
mod tests {
    use super::super::authority;
    use super::super::testing::{DAY, at};
    use super::*;

    #[test]
    fn chosen_time_is_stable_within_the_window_and_before_the_expiry_warning() {
        let root = authority::create("c", at(0)).unwrap();
        let issued = authority::issue(&root, "a.test", at(0)).unwrap();
        let window = at(10 * DAY)..at(12 * DAY);
        assert!(window.contains(&choose_time(&window, &issued)));
        assert_eq!(choose_time(&window, &issued), choose_time(&window, &issued));
        let late = at(100 * DAY)..Timestamp(i64::MAX);
        assert_eq!(choose_time(&late, &issued), Validity::of(&issued).warn_at());
    }
}
