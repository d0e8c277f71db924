//! Decides which certificates to issue or remove, and when. Performs no I/O.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use sha2::{Digest as _, Sha256};
use swarmr_spec::routing::{CertificateSource, Routing};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::routing::{IssueFailure, IssuedCertificate, RouteCertificate};

use super::validity::Validity;

/// The delay after the first failure. Each further failure multiplies it by four, so the first hour
/// has five attempts, which is Let's Encrypt's limit on failed validations of a host.
const FIRST_DELAY: Nanos = Nanos::from_secs(15);
const DELAY_MAX: Nanos = Nanos::from_secs(3600);
/// After about a day of failures, nobody is likely to be waiting for the next attempt.
const LATE_DELAY: (u32, Nanos) = (28, Nanos::from_secs(6 * 3600));
/// Bounds the delay that a server can request. Let's Encrypt's longest limits last a week.
const RETRY_AFTER_MAX: Nanos = Nanos::from_secs(7 * 24 * 3600);
/// Maximum number of certificates that are kept although no route uses them.
const UNUSED_MAX: usize = 1_000;
/// All managers store a failure's message, and part of it comes from the ACME server.
const MESSAGE_BYTES_MAX: usize = 600;

/// Where a host's certificate should come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Provider {
    pub(super) source: CertificateSource,
    /// The ACME directory's URL, or empty.
    pub(super) issuer: String,
    /// A digest of the settings that can make issuing fail. A failure with other settings is
    /// retried at once.
    pub(super) settings: String,
    /// Whether the challenge is DNS-01.
    pub(super) uses_dns: bool,
}

impl Provider {
    pub(super) fn new(state: &State, source: &CertificateSource) -> Self {
        let default = Routing::default();
        Self::with_settings(
            state.cluster().map_or(&default, |it| it.spec.routing()),
            source,
        )
    }

    /// Like [`Self::new`], with the challenge that the host's routes need.
    pub(super) fn of_host(state: &State, source: &CertificateSource, host: &str) -> Self {
        Self::new(state, source).for_host(state, host)
    }

    fn for_host(self, state: &State, host: &str) -> Self {
        if self.source != CertificateSource::Acme || !state.uses_dns_challenge(host) {
            return self;
        }
        let mut digest = Sha256::new();
        digest.update(&self.settings);
        let cluster = state.cluster();
        if let Some(dns) = cluster.and_then(|it| it.spec.routing().acme_dns.as_ref()) {
            for part in dns.resolvers.iter().chain([&dns.provider]) {
                digest.update(part);
                digest.update([0]);
            }
            let secret = dns.secret.as_deref().and_then(|it| state.route_secret(it));
            if let Some(secret) = secret {
                digest.update(secret.expose());
            }
        }
        Self {
            settings: STANDARD_NO_PAD.encode(&digest.finalize()[..12]),
            uses_dns: true,
            ..self
        }
    }

    fn with_settings(routing: &Routing, source: &CertificateSource) -> Self {
        let mut issuer = String::new();
        let mut settings = String::new();
        if *source == CertificateSource::Acme {
            issuer.push_str(routing.acme_directory());
            let mut digest = Sha256::new();
            digest.update(routing.http_port().to_be_bytes());
            for part in [
                Some(&issuer),
                routing.acme_email.as_ref(),
                routing.acme_root.as_ref(),
            ] {
                digest.update(part.map_or("", String::as_str));
                digest.update([0]);
            }
            settings = STANDARD_NO_PAD.encode(&digest.finalize()[..12]);
        }
        Self {
            source: source.clone(),
            issuer,
            settings,
            uses_dns: false,
        }
    }

    fn stored<'a>(&self, state: &'a State, host: &str) -> Option<&'a RouteCertificate> {
        let stored = state.route_certificate(host)?;
        (stored.source == self.source).then_some(&**stored)
    }

    /// Returns the host's certificate if it has this source. It may be from another directory.
    fn issued<'a>(&self, state: &'a State, host: &str) -> Option<&'a IssuedCertificate> {
        self.stored(state, host)?.issued.as_ref()
    }

    /// Returns the host's last failure, unless the source or the settings have changed since.
    pub(super) fn failure<'a>(&self, state: &'a State, host: &str) -> Option<&'a IssueFailure> {
        let failure = self.stored(state, host)?.failure.as_ref();
        failure.filter(|it| it.settings == self.settings)
    }

    /// Returns when to renew the host's certificate, or `None` if this provider has issued none.
    pub(super) fn renew_at(&self, state: &State, host: &str) -> Option<Timestamp> {
        let issued = self
            .issued(state, host)
            .filter(|it| it.issuer == self.issuer)?;
        let renewal = self.stored(state, host)?.renewal;
        Some(renewal.map_or_else(|| Validity::of(issued).renew_at(), |it| it.at))
    }

    /// Returns the end of the host's backoff.
    pub(super) fn retry_at(&self, state: &State, host: &str) -> Option<Timestamp> {
        Some(self.failure(state, host)?.retry_at)
    }

    /// Returns the time of the next attempt if that is in the future, and `None` if it is due.
    pub(super) fn next_attempt_at(
        &self,
        state: &State,
        host: &str,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let next = self.renew_at(state, host).max(self.retry_at(state, host));
        next.filter(|at| *at > now)
    }

    /// Returns the record of another failed attempt. `retry_after` is the delay that the server
    /// requested.
    pub(super) fn next_failure(
        &self,
        state: &State,
        host: &str,
        message: &str,
        retry_after: Option<Nanos>,
        now: Timestamp,
    ) -> IssueFailure {
        let earlier = self.failure(state, host).map_or(0, |it| it.attempts);
        // A certificate that lasts only minutes would expire during the usual delays.
        let first = self.issued(state, host).map_or(FIRST_DELAY, |it| {
            Nanos(Validity::of(it).lifetime().0 / 20).clamp(Nanos::from_secs(1), FIRST_DELAY)
        });
        let delay = if earlier < LATE_DELAY.0 {
            Nanos(first.0.saturating_mul(4_i64.saturating_pow(earlier))).min(DELAY_MAX)
        } else {
            LATE_DELAY.1
        };
        let delay = delay.max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
        IssueFailure {
            message: message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned(),
            attempts: earlier.saturating_add(1),
            retry_at: now + delay,
            settings: self.settings.clone(),
        }
    }
}

/// The hosts whose certificates the leader must provide.
pub(super) type DesiredCertificates = BTreeMap<String, Provider>;

pub(super) fn desired(state: &State) -> DesiredCertificates {
    let providers = [CertificateSource::Acme, CertificateSource::Cluster];
    let providers = providers.map(|source| Provider::new(state, &source));
    let hosts = state.certificate_hosts().into_iter();
    let hosts = hosts.filter_map(|(host, source)| {
        let provider = providers.iter().find(|it| it.source == source)?;
        let provider = provider.clone().for_host(state, &host);
        Some((host, provider))
    });
    hosts.collect()
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// The hosts that need a certificate now. Those with fewer failures come first, so that failing
    /// hosts cannot delay the others.
    pub(super) issue: Vec<String>,
    pub(super) remove: Vec<String>,
    /// When more work is due.
    pub(super) next: Option<Timestamp>,
}

pub(super) fn decide(state: &State, desired: &DesiredCertificates, now: Timestamp) -> Schedule {
    let mut issue = Vec::new();
    let mut later = Vec::new();
    for (host, provider) in desired {
        match provider.next_attempt_at(state, host, now) {
            Some(at) => later.push(at),
            None => issue.push((provider.failure(state, host).map(|it| it.attempts), host)),
        }
    }
    issue.sort();

    // An unused certificate is kept until it is due, so that redeploying a service orders nothing.
    let unused = state.route_certificates();
    let unused = unused.filter(|it| !desired.contains_key(&it.host));
    let unused = unused.map(|it| {
        let default_renew_at = it.issued.as_ref().map(|it| Validity::of(it).renew_at());
        let due = it.renewal.map(|it| it.at).or(default_renew_at);
        (due.unwrap_or(now), it.host.as_str())
    });
    let mut unused: Vec<_> = unused.collect();
    unused.sort_unstable();
    let due = unused.partition_point(|(at, _)| *at <= now);
    let (remove, kept) = unused.split_at(due.max(unused.len().saturating_sub(UNUSED_MAX)));
    later.extend(kept.first().map(|(at, _)| *at));
    let abandoned = state.challenge_hosts();
    let abandoned = abandoned
        .filter(|host| !desired.contains_key(*host) && state.route_certificate(host).is_none());
    let remove = remove.iter().map(|(_, host)| *host).chain(abandoned);
    Schedule {
        issue: issue.into_iter().map(|(_, host)| host.clone()).collect(),
        remove: remove.map(str::to_owned).collect(),
        next: later.into_iter().min(),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::routing::CertificateSource::{Acme, Cluster};
    use swarmr_state::objects::routing::{CertificateChange, Renewal, RenewalReason};

    use super::super::testing::{DAY, at, change, cluster, issue, set_routes, set_routing};
    use super::*;

    const HOST: &str = "a.test";

    fn routed() -> State {
        let mut state = cluster();
        set_routes(&mut state, &["a.test=80,tls=acme"]);
        state
    }

    fn schedule(state: &State, seconds: i64) -> Schedule {
        decide(state, &desired(state), at(seconds))
    }

    fn idle_until(seconds: i64) -> Schedule {
        Schedule {
            next: Some(at(seconds)),
            ..Schedule::default()
        }
    }

    /// Records a failure, and returns the time of the next attempt.
    fn fail(state: &mut State, seconds: i64, retry_after: Option<i64>) -> i64 {
        let retry_after = retry_after.map(Nanos::from_secs);
        let failure =
            Provider::new(state, &Acme).next_failure(state, HOST, "no", retry_after, at(seconds));
        let next = (failure.retry_at - at(0)).0 / 1_000_000_000;
        let host = HOST.to_owned();
        let source = Acme;
        change(
            state,
            CertificateChange::Failed {
                host,
                source,
                failure,
            },
        );
        next
    }

    #[test]
    fn a_certificate_is_issued_at_once_and_renewed_after_two_thirds() {
        for lifetime in [30, 90 * DAY] {
            let mut state = routed();
            assert_eq!(schedule(&state, 0).issue, [HOST]);
            issue(&mut state, HOST, Acme, 0..lifetime);
            let due = lifetime / 3 * 2;
            assert_eq!(schedule(&state, due - 1), idle_until(due));
            assert_eq!(schedule(&state, due).issue, [HOST]);
        }
    }

    #[test]
    fn nothing_is_scheduled_without_routes_that_need_it() {
        let mut state = cluster();
        assert_eq!(schedule(&state, 0), Schedule::default());
        set_routes(&mut state, &["a.test=80,tls=off"]);
        assert_eq!(schedule(&state, 0), Schedule::default());
    }

    #[test]
    fn failures_back_off_to_five_attempts_in_the_first_hour() {
        let mut state = routed();
        let mut times = vec![0];
        for attempt in 0..100 {
            let next = fail(&mut state, times[attempt], None);
            assert_eq!(schedule(&state, next - 1), idle_until(next));
            assert_eq!(schedule(&state, next).issue, [HOST]);
            times.push(next);
        }
        assert_eq!(times[..7], [0, 15, 75, 315, 1275, 4875, 8475]);
        assert_eq!(times[100] - times[99], 6 * 3600);
    }

    #[test]
    fn retry_after_extends_the_delay_up_to_a_week() {
        for (requested, delay) in [(1, 15), (2 * DAY, 2 * DAY), (900 * DAY, 7 * DAY)] {
            assert_eq!(fail(&mut routed(), 0, Some(requested)), delay);
        }
    }

    #[test]
    fn a_short_lived_certificate_is_retried_before_it_expires() {
        let mut state = routed();
        issue(&mut state, HOST, Acme, 0..60);
        assert_eq!(fail(&mut state, 40, None), 43);
        assert_eq!(fail(&mut state, 43, None), 55);
    }

    #[test]
    fn new_settings_or_another_source_end_the_backoff() {
        let edits: [fn(&mut State); 4] = [
            |it| set_routing(it, |it| it.acme_directory = Some("https://b.test/".into())),
            |it| set_routing(it, |it| it.acme_root = Some("root".into())),
            |it| set_routing(it, |it| it.http_port = Some(8080)),
            |it| set_routes(it, &["a.test=80,tls=cluster"]),
        ];
        for edit in edits {
            let mut state = routed();
            fail(&mut state, 0, Some(DAY));
            set_routing(&mut state, |it| it.access_log = true);
            assert_eq!(schedule(&state, 1), idle_until(DAY));
            edit(&mut state);
            assert_eq!(schedule(&state, 1).issue, [HOST]);
        }
    }

    #[test]
    fn only_another_directory_replaces_a_valid_certificate() {
        let mut state = routed();
        issue(&mut state, HOST, Acme, 0..90);
        set_routing(&mut state, |it| it.acme_email = Some("a@a.test".into()));
        assert_eq!(schedule(&state, 1), idle_until(60));
        set_routing(&mut state, |it| {
            it.acme_directory = Some("https://b.test/".into())
        });
        assert_eq!(schedule(&state, 1).issue, [HOST]);
    }

    #[test]
    fn requested_renewal_ends_backoff_and_overrides_suggested_time() {
        let mut state = routed();
        issue(&mut state, HOST, Acme, 0..90 * DAY);
        let renew = |state: &mut State, seconds, reason| {
            let renewal = Renewal {
                at: at(seconds),
                reason,
            };
            change(
                state,
                CertificateChange::Renew {
                    host: HOST.into(),
                    renewal,
                },
            );
        };
        renew(&mut state, 10 * DAY, RenewalReason::Suggested);
        assert_eq!(schedule(&state, 1), idle_until(10 * DAY));
        fail(&mut state, 1, Some(DAY));
        renew(&mut state, 2, RenewalReason::Requested);
        renew(&mut state, 20 * DAY, RenewalReason::Suggested);
        assert_eq!(schedule(&state, 2).issue, [HOST]);
        issue(&mut state, HOST, Acme, 0..90 * DAY);
        assert_eq!(schedule(&state, 3), idle_until(60 * DAY));
    }

    #[test]
    fn failing_hosts_come_last() {
        let mut state = cluster();
        set_routes(&mut state, &["a.test=80,tls=acme", "b.test=80,tls=acme"]);
        let next = fail(&mut state, 0, None);
        assert_eq!(schedule(&state, next).issue, ["b.test", HOST]);
    }

    #[test]
    fn an_unused_certificate_is_kept_until_it_is_due() {
        let mut state = routed();
        issue(&mut state, HOST, Acme, 0..90);
        set_routes(&mut state, &[]);
        assert_eq!(schedule(&state, 59), idle_until(60));
        assert_eq!(schedule(&state, 60).remove, [HOST]);
        set_routes(&mut state, &["a.test=80,tls=acme"]);
        assert_eq!(schedule(&state, 59), idle_until(60));
    }

    #[test]
    fn failures_and_challenges_are_removed_with_their_routes() {
        let mut state = routed();
        fail(&mut state, 0, None);
        let host = "b.test".into();
        let token = "t".into();
        let answer = "t.a".into();
        change(
            &mut state,
            CertificateChange::SetChallenge {
                host,
                token,
                answer,
            },
        );
        set_routes(&mut state, &[]);
        assert_eq!(schedule(&state, 1).remove, [HOST, "b.test"]);
    }

    #[test]
    fn the_oldest_of_too_many_unused_certificates_is_removed() {
        let mut state = cluster();
        for (start, number) in (0..).zip(0..=UNUSED_MAX) {
            issue(
                &mut state,
                &format!("h{number}.test"),
                Cluster,
                start..90 * DAY,
            );
        }
        assert_eq!(schedule(&state, 2_000).remove, ["h0.test"]);
    }
}
