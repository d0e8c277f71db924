//! Waits for the certificates of routes.

use std::time::Duration;

use swarmr_api_types::http_route::{CertificateInfo, CertificateState, RouteInfo};
use swarmr_client::api;
use tokio::time::{Instant, sleep};

use super::certificate;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

const POLL_PERIOD: Duration = Duration::from_millis(500);

/// Returns once every route of these services has its certificate.
pub(crate) async fn wait_for_certificates(
    context: &Context,
    services: &[&str],
    deadline: Instant,
    quiet: bool,
) -> Result<(), Failure> {
    if services.is_empty() {
        return Ok(());
    }
    let mut reported = String::new();
    loop {
        let reason = match context.call(api::routes::list()).await {
            Ok(routes) => match first_pending(context, &routes, services, deadline)? {
                Some(reason) => reason,
                None => return Ok(()),
            },
            // A leader election may be in progress.
            Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut) => {
                failure.message.to_string()
            }
            Err(failure) => return Err(failure),
        };
        if Instant::now() >= deadline {
            return Err(Failure::new(Exit::TimedOut, format!("timed out: {reason}")));
        }
        if !quiet && reason != reported {
            context.say(&reason);
            reported = reason;
        }
        tokio::select! {
            () = sleep(POLL_PERIOD) => {}
            _ = tokio::signal::ctrl_c() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
        }
    }
}

fn first_pending(
    context: &Context,
    routes: &[RouteInfo],
    services: &[&str],
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    for route in routes {
        let mut targets = route.targets.iter();
        if targets.any(|target| services.contains(&target.service_name.as_str()))
            && let Some(reason) = pending_certificate(context, route, deadline)?
        {
            return Ok(Some(format!("{}: {reason}", route.url)));
        }
    }
    Ok(None)
}

/// Describes the certificate that a route is waiting for, if any. Fails if the next attempt to
/// obtain it is after `deadline`.
pub(crate) fn pending_certificate(
    context: &Context,
    route: &RouteInfo,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let Some(pending) = route.certificate.as_ref().filter(|it| !is_usable(it)) else {
        return Ok(None);
    };
    let reason = format!(
        "waiting for the certificate, which is {}",
        certificate(pending)
    );
    let Some(error) = &pending.error else {
        return Ok(Some(reason));
    };
    let left = deadline.saturating_duration_since(Instant::now());
    let retry = pending.retry_at.map(|at| (at - context.now()).to_std());
    if retry.is_some_and(|retry| retry > left) {
        return Err(Failure::error(format!(
            "cannot get a certificate for {}, and will try again later: {error}",
            route.host
        )));
    }
    Ok(Some(format!("{reason}: {error}")))
}

/// A certificate whose renewal is failing stays in use until it expires.
fn is_usable(certificate: &CertificateInfo) -> bool {
    match certificate.state {
        CertificateState::Valid => true,
        CertificateState::Failing => certificate.not_after.is_some(),
        CertificateState::Pending | CertificateState::Expired => false,
    }
}
