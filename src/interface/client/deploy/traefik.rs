//! Warns about Traefik labels that nothing reads.

use swarmr_compose::Stack;
use swarmr_compose::traefik::{equivalent_routes, runs_traefik};

use super::ChangeLog;
use crate::{Client, ClientError, api};

/// Prints the equivalent routes, unless a service that the client can see runs Traefik.
pub(super) async fn warn_about_labels(
    client: &Client,
    stack: &Stack,
    change_log: &ChangeLog<'_>,
) -> Result<(), ClientError> {
    let lines = equivalent_routes(stack);
    if lines.is_empty() || stack.services.iter().any(runs_traefik) {
        return Ok(());
    }
    let services = client.call(api::services::list()).await?;
    if services.iter().any(|it| runs_traefik(&it.spec)) {
        return Ok(());
    }
    change_log.say(
        "warning: the Traefik labels make no routes, and no service that runs Traefik was found. \
         To serve these hosts without Traefik, add this to the Compose file:",
    );
    for line in &lines {
        change_log.say(line);
    }
    Ok(())
}
