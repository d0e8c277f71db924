//! The leader's loop, which asks the provider about everyone who is signed in.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use swarmr_spec::{OperationId, Timestamp};
use swarmr_state::command::{OidcChange, SessionEnd};
use swarmr_state::objects::oidc::{OidcProvider, OidcSession};
use swarmr_state::{Origin, State};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::provider::Discovered;
use super::{OidcError, VALIDITY_MAX};
use crate::daemon::{Control, is_leader};

/// While sessions exist they are polled, because neither the leadership nor the wall clock can be watched.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);
const PROPOSAL_DEADLINE: Duration = Duration::from_secs(20);
const CONCURRENT_REQUESTS: usize = 16;

const ACTIVITY: &str = "confirming sign-ins with the OpenID Connect provider";
const CONSEQUENCE: &str = "sessions end within 5 minutes, but swarmr ui on a manager still works";

/// Renews and ends sessions while this manager is the leader, until the server shuts down.
pub(crate) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(run(&*control)).await;
}

async fn run(control: &dyn Control) {
    let mut states = control.watch_state();
    loop {
        let state = states.borrow_and_update().clone();
        let now = control.now();
        let has_sessions = state.oidc_sessions().len() > 0;
        let has_work = state.oidc_sessions().any(|it| is_due(it, now))
            && is_leader(&control.consensus(), &control.standing());
        drop(state);
        let outcome = if has_work {
            Box::pin(pass(control)).await
        } else {
            Ok(())
        };
        let error = outcome.err().map(|error| format!("{error:#}"));
        let explained = error
            .as_ref()
            .map(|error| format!("{CONSEQUENCE}: {error}"));
        control
            .conditions()
            .record_attempt(ACTIVITY, explained.as_deref());
        if let Some(error) = error {
            tracing::warn!(%error, "cannot confirm sign-ins with the OpenID Connect provider");
            sleep(RETRY_DELAY).await;
        }
        if !has_sessions && states.changed().await.is_err() {
            return;
        }
        sleep(PASS_INTERVAL).await;
    }
}

fn is_due(session: &OidcSession, now: Timestamp) -> bool {
    let has_clock_gone_back = session.ends_at() - now > VALIDITY_MAX;
    session.confirmation.renew_at.min(session.ends_at()) <= now || has_clock_gone_back
}

async fn pass(control: &dyn Control) -> anyhow::Result<()> {
    // A stale state could have refresh tokens that another leader has used.
    let state: Arc<State> = timeout(PROPOSAL_DEADLINE, control.read()).await??;
    let now = control.now();
    let due = state.oidc_sessions().filter(|it| is_due(it, now)).cloned();
    let (expired, mut due): (Vec<_>, Vec<_>) = due.partition(|it| it.ends_at() <= now);
    for session in expired {
        end(control, &session, SessionEnd::Expired).await?;
    }
    let Some(provider) = state.oidc_provider().filter(|_| !due.is_empty()) else {
        return Ok(());
    };
    let discovered = Discovered::new(provider).await?;
    due.sort_by_key(|it| it.ends_at());
    let mut renewals = Vec::new();
    for session in &due {
        renewals.push(renew(control, provider, &discovered, session));
    }
    let outcomes = stream::iter(renewals).buffer_unordered(CONCURRENT_REQUESTS);
    let outcomes: Vec<anyhow::Result<()>> = outcomes.collect().await;
    outcomes.into_iter().collect()
}

async fn renew(
    control: &dyn Control,
    provider: &OidcProvider,
    discovered: &Discovered,
    session: &OidcSession,
) -> anyhow::Result<()> {
    let mut refresh_token = session.refresh_token.clone();
    let answer = discovered.refresh(&mut refresh_token, &session.subject, control.now());
    let answer = answer.await.map(|person| person.confirmation);
    let is_revoked = match &answer {
        Ok(confirmation) => !session.is_justified(&provider.spec, &confirmation.groups),
        Err(error) => matches!(error, OidcError::Refused(_)),
    };
    if is_revoked {
        return end(control, session, SessionEnd::Revoked).await;
    }
    if answer.is_ok() || refresh_token != session.refresh_token {
        let change = OidcChange::Refresh {
            id: session.id.clone(),
            refresh_token,
            confirmation: answer.as_ref().ok().cloned(),
        };
        propose(control, change, None).await?;
    }
    answer.map(drop).map_err(anyhow::Error::from)
}

async fn end(
    control: &dyn Control,
    session: &OidcSession,
    cause: SessionEnd,
) -> anyhow::Result<()> {
    let (manager, _) = control.member().context("this node has left the cluster")?;
    let origin = Origin {
        operation: OperationId::fresh(control.now(), control.fresh_id()),
        digest: 0,
        by: "oidc".to_owned(),
        from: "leader".to_owned(),
        manager,
    };
    let id = session.id.clone();
    propose(control, OidcChange::End { id, cause }, Some(origin)).await
}

async fn propose(
    control: &dyn Control,
    change: OidcChange,
    origin: Option<Origin>,
) -> anyhow::Result<()> {
    timeout(PROPOSAL_DEADLINE, control.propose(change.into(), origin)).await??;
    Ok(())
}
