//! Deploying an unchanged service again tries again what has failed.

use swarmr_api_types::Service;
use swarmr_api_types::job::RunState;
use swarmr_api_types::service::{HoldReason, Settled};

use super::DeployError;
use super::change::{ChangeLog, Verb};
use super::services::DeployedService;
use crate::{Client, target};

/// Runs a failed job or run-once service again, or resumes an update that a failure has paused. Makes the
/// caller wait for that, and for a job that is still running.
pub(super) async fn retry_if_failed(
    client: &Client,
    deployed: &mut DeployedService,
    journal: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    let id = deployed.id.as_str();
    let service: Service = client
        .get(&target(&["services", id], &[("settled", "true")]))
        .await?;
    let action = |verb| target(&["swarmr", "v1", "services", id, verb], &[]);
    let is_paused = service
        .update_status
        .as_ref()
        .is_some_and(|it| it.state.is_paused())
        && !matches!(
            service.swarmr.hold,
            Some(HoldReason::User | HoldReason::Promotion)
        );
    let (request, detail) = if service.swarmr.stopped {
        let name = &deployed.name;
        journal.say(&format!(
            "warning: service {name} is stopped: start it with \"swarmr service start {name}\""
        ));
        return Ok(());
    } else if service.spec.schedule().is_some() {
        return Ok(());
    } else if let Some(status) = &service.job_status {
        let current = Some(status.job_iteration.index);
        match status
            .runs
            .iter()
            .find(|it| it.run == current)
            .map(|it| it.state)
        {
            Some(RunState::Failed) => (
                target(&["services", id, "run"], &[]),
                "its last run failed, so it runs again",
            ),
            state => {
                deployed.is_converged = state != Some(RunState::Running);
                return Ok(());
            }
        }
    } else if service.swarmr.settled == Some(Settled::Failed) {
        deployed.before = Some(service.update_status);
        (action("restart"), "it has failed, so it runs again")
    } else if is_paused {
        deployed.before = None;
        (
            action("resume"),
            "its update has failed, so it is tried again",
        )
    } else {
        return Ok(());
    };
    deployed.is_converged = false;
    if journal.begin(Verb::Update, &format!("service {}", deployed.name), detail)? {
        client.post_empty(&request).await?;
    }
    Ok(())
}
