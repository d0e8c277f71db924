//! One attempt to issue a host's certificate, and the recording of its result.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use swarmr_api_types::format::escape_controls;
use swarmr_spec::routing::CertificateSource;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::routing::{CertificateChange, IssuedCertificate, RenewalReason};
use swarmr_state::{Op, Reply, State};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::schedule::Provider;
use super::{acme, authority};
use crate::daemon::Control;

/// Deadline for a read or a proposal.
const MANAGER_DEADLINE: Duration = Duration::from_secs(20);
/// Initial and maximum delay between attempts to store a result.
const STORE_RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

pub(super) struct Job {
    pub(super) control: Arc<dyn Control>,
    /// Prevents concurrent jobs from registering an ACME account each.
    pub(super) account_lock: Arc<Mutex<()>>,
    pub(super) host: String,
    pub(super) provider: Provider,
}

/// The reason why a job has no certificate.
pub(super) enum IssueError {
    Failed {
        message: String,
        /// The delay that the ACME server requested.
        retry_after: Option<Nanos>,
    },
    /// The attempt is no longer due, because another manager has made one or the settings changed.
    Superseded,
}

impl From<anyhow::Error> for IssueError {
    fn from(error: anyhow::Error) -> Self {
        error.to_string().into()
    }
}

impl From<String> for IssueError {
    fn from(message: String) -> Self {
        Self::Failed {
            message,
            retry_after: None,
        }
    }
}

impl Job {
    pub(super) async fn run(self) {
        let host = self.host.clone();
        let source = self.provider.source.clone();
        let before = self.control.local_state();
        match self.issue().await {
            Ok(certificate) => {
                let expires = certificate.not_after;
                tracing::info!(host, %source, %expires, "issued a certificate");
                let change = CertificateChange::Issued {
                    host,
                    source,
                    certificate,
                };
                self.store(change, expires).await;
                self.revoke_if_compromised(&before).await;
            }
            Err(IssueError::Failed {
                message,
                retry_after,
            }) => {
                let state = self.control.local_state();
                let now = self.now();
                if !self.is_due(&state) {
                    return;
                }
                let message = escape_controls(&message);
                let failure = self
                    .provider
                    .next_failure(&state, &host, &message, retry_after, now);
                let error = &failure.message;
                let retry_at = failure.retry_at;
                tracing::warn!(host, %source, error, %retry_at, "cannot issue a certificate");
                let change = CertificateChange::Failed {
                    host,
                    source,
                    failure,
                };
                self.store(change, retry_at).await;
            }
            Err(IssueError::Superseded) => {}
        }
    }

    /// Revokes the certificate that the host had in the state `before`, if its key may have been
    /// stolen and it has been replaced.
    async fn revoke_if_compromised(&self, before: &State) {
        let Some(previous) = before.route_certificate(&self.host) else {
            return;
        };
        let is_compromised = previous
            .renewal
            .is_some_and(|it| it.reason == RenewalReason::Compromised);
        let state = self.control.local_state();
        let is_replaced = state
            .route_certificate(&self.host)
            .is_some_and(|it| it.issued != previous.issued);
        if let Some((certificate, cluster)) = previous.issued.as_ref().zip(state.cluster())
            && is_compromised
            && is_replaced
            && certificate.issuer == cluster.spec.routing().acme_directory()
        {
            acme::revoke(self, cluster.spec.routing(), certificate).await;
        }
    }

    async fn issue(&self) -> Result<IssuedCertificate, IssueError> {
        let state = self.confirm().await?;
        let cluster = state.cluster().ok_or(IssueError::Superseded)?;
        if self.provider.source == CertificateSource::Acme {
            return acme::obtain(self, cluster.spec.routing()).await;
        }
        let failed = |error| format!("the cluster's CA cannot sign: {error}");
        let mut created = Ok(0);
        if self.control.local_state().route_authority().is_none() {
            let root = authority::create(&cluster.id.to_string(), self.now()).map_err(failed)?;
            // Rejected if a concurrent job was faster, whose CA is then used.
            created = self.commit(CertificateChange::SetAuthority(root)).await;
        }
        let state = self.control.local_state();
        let Some(root) = state.route_authority() else {
            return Err(created
                .err()
                .map_or(IssueError::Superseded, IssueError::from));
        };
        Ok(authority::issue(root, &self.host, self.now()).map_err(failed)?)
    }

    /// Checks that the attempt is still due, with a linearizable read. A new leader may not yet have
    /// applied the last certificate of its predecessor.
    pub(super) async fn confirm(&self) -> Result<Arc<State>, IssueError> {
        let state = match timeout(MANAGER_DEADLINE, self.control.read()).await {
            Ok(Ok(state)) => state,
            Ok(Err(error)) => {
                return Err(format!("cannot read the cluster's state: {error}").into());
            }
            Err(_) => return Err(timed_out().into()),
        };
        self.is_due(&state)
            .then_some(state)
            .ok_or(IssueError::Superseded)
    }

    fn is_due(&self, state: &State) -> bool {
        Provider::of_host(state, &self.provider.source, &self.host) == self.provider
            && self
                .provider
                .next_attempt_at(state, &self.host, self.now())
                .is_none()
    }

    pub(super) fn now(&self) -> Timestamp {
        self.control.cluster_time(&self.control.local_state())
    }

    pub(super) async fn commit(&self, change: CertificateChange) -> anyhow::Result<u64> {
        commit(&*self.control, change).await
    }

    /// Commits a result, with retries until `until` or until another result is stored. While the
    /// job lasts, no other is started for its host, so an outage of the managers causes no orders.
    async fn store(&self, change: CertificateChange, until: Timestamp) {
        let mut pause = STORE_RETRY.0;
        while let Err(error) = self.commit(change.clone()).await {
            tracing::warn!(
                host = self.host,
                error = format!("{error:#}"),
                "cannot record an attempt to issue a certificate"
            );
            sleep(pause).await;
            pause = (pause * 2).min(STORE_RETRY.1);
            let state = self.control.local_state();
            if self.now() >= until || !self.is_due(&state) {
                return;
            }
        }
    }
}

/// Commits a change, and returns its log index.
pub(super) async fn commit(
    control: &dyn Control,
    change: CertificateChange,
) -> anyhow::Result<u64> {
    let proposal = control.propose(Op::ChangeCertificates(Box::new(change)), None);
    let error = match timeout(MANAGER_DEADLINE, proposal).await {
        Ok(Ok(Reply::Written { version })) => return Ok(version),
        Ok(Ok(Reply::Rejected(rejected))) => rejected.to_string(),
        Ok(Ok(_)) => return Ok(control.local_state().index()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => timed_out(),
    };
    Err(anyhow!("cannot write to the cluster's state: {error}"))
}

fn timed_out() -> String {
    format!(
        "the managers did not respond within {} s",
        MANAGER_DEADLINE.as_secs()
    )
}
