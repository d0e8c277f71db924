//! `swarmr route renew`.

use std::time::Duration;

use clap::Args;
use swarmr_api_types::http_route::CertificateRenewal;
use swarmr_client::api;
use swarmr_spec::Timestamp;
use tokio::time::{Instant, sleep};

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::safe_format;

const POLL_PERIOD: Duration = Duration::from_millis(300);
/// Longer than the leader's deadline for an ACME order.
const DEADLINE: Duration = Duration::from_secs(330);

#[derive(Debug, Args)]
#[command(
    after_help = "The old certificate is served until the new one has been issued. Let's Encrypt issues at most \
    5 certificates a week for one host."
)]
pub(crate) struct RenewArgs {
    /// Hosts of routes whose certificates come from an ACME server or from the cluster's CA
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<String>,
    /// Exit without waiting for the new certificates
    #[arg(short, long)]
    detach: bool,
}

pub(super) async fn run(context: &Context, args: &RenewArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for host in &args.hosts {
        failures.extend(renew(context, host, args.detach).await.err());
    }
    Failure::join(failures)
}

async fn renew(context: &Context, host: &str, detach: bool) -> Result<(), Failure> {
    let reply = context.client.call_bytes(api::routes::renew(host)).await?;
    let renewal: CertificateRenewal = serde_json::from_slice(&reply)
        .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))?;
    if !detach {
        wait(context, host, renewal.renew_at).await?;
    }
    context.print(&safe_format!("{}\n", host))
}

async fn wait(context: &Context, host: &str, requested_at: Timestamp) -> Result<(), Failure> {
    let deadline = Instant::now() + DEADLINE;
    while Instant::now() < deadline {
        let request = api::routes::list().query(&[("host", host)]);
        let routes = context.call(request).await?;
        let Some(certificate) = routes.into_iter().find_map(|route| route.certificate) else {
            return Err(Failure::new(
                Exit::NotFound,
                format!("the routes of {host} were removed"),
            ));
        };
        if let Some(error) = certificate.error {
            let failure =
                Failure::error(format!("cannot renew the certificate of {host}: {error}"));
            return Err(
                failure.next("The leader keeps trying. \"swarmr route ls\" shows its progress.")
            );
        }
        if certificate.renew_at.is_some_and(|at| at != requested_at) {
            return Ok(());
        }
        sleep(POLL_PERIOD).await;
    }
    let message = format!("the certificate of {host} has not been renewed yet");
    Err(Failure::new(Exit::TimedOut, message).next("\"swarmr route ls\" shows its progress."))
}
