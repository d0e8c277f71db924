//! Records a deployment as a release, and rolls a stack back to an earlier one.

use std::io;

use swarmr_api_types::Service;
use swarmr_api_types::release::{ReleaseCreate, ReleaseSpecs, ReleaseStatus, StackRelease};
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::release::{MAX_SOURCE_BYTES, ReleaseSource};
use swarmr_spec::{Mode, ServiceSpec};

use super::restore::restore;
use super::{
    ChangeLog, DeployError, DeployMode, DeployedService, Deployment, Reporter, stack_services,
};
use crate::{Client, ClientError};

/// The reason why a stack was not rolled back.
#[derive(Debug, thiserror::Error)]
pub enum RollbackError {
    #[error(transparent)]
    Deploy(#[from] DeployError),
    #[error("stack {stack} has no releases")]
    NoHistory { stack: String },
    #[error("stack {stack} has no earlier release that succeeded")]
    NoTarget { stack: String },
    #[error(
        "cannot roll back stack {stack} to release {release}, so nothing was changed: {}",
        problems.join("; ")
    )]
    Impossible {
        stack: String,
        release: u64,
        problems: Vec<String>,
    },
}

impl From<ClientError> for RollbackError {
    fn from(error: ClientError) -> Self {
        Self::Deploy(error.into())
    }
}

/// The result of a rollback.
#[derive(Debug)]
pub struct Rollback {
    /// The release that was restored.
    pub to: u64,
    /// The new release. `None` if none was recorded, as when nothing had to change.
    pub release: Option<u64>,
    /// The restored specs.
    pub specs: Vec<ServiceSpec>,
    pub services: Vec<DeployedService>,
}

/// Records a deployment that has changed something, and returns the number of its release. The deployment
/// has happened by then, so a failure is only a warning.
pub async fn record_release(
    client: &Client,
    stack: &str,
    mut source: ReleaseSource,
    deployment: &Deployment,
    change_log: &ChangeLog<'_>,
) -> Option<u64> {
    if deployment.services.is_empty() {
        return None;
    }
    let has_files = limit_source(&mut source);
    let create = ReleaseCreate {
        source: Some(source),
        rollback_to: None,
        since: highest_version(&deployment.previous),
    };
    let number = record(client, stack, &create, change_log).await?;
    if !has_files {
        change_log.say(&format!("warning: release {number} is {WITHOUT_FILES}"));
    }
    Some(number)
}

pub(super) const WITHOUT_FILES: &str = "kept without its Compose files, because they exceed 512 KiB or their inline secrets cannot be removed";

/// Drops the files if they are too large to be kept. Returns whether there are any.
pub(super) fn limit_source(source: &mut ReleaseSource) -> bool {
    if JsonSize::of(source).bytes > MAX_SOURCE_BYTES {
        source.files.clear();
    }
    !source.files.is_empty()
}

async fn record(
    client: &Client,
    stack: &str,
    create: &ReleaseCreate,
    change_log: &ChangeLog<'_>,
) -> Option<u64> {
    if change_log.mode == DeployMode::DryRun || change_log.changes == 0 {
        return None;
    }
    let reason = match client.create_release(stack, create).await {
        Ok(number) => return Some(number),
        Err(error) if is_unknown_endpoint(&error) => "the daemon is too old; upgrade it".to_owned(),
        Err(error) => error.to_string(),
    };
    change_log.say(&format!(
        "warning: no history is kept of this change to stack {stack}: {reason}"
    ));
    None
}

/// Returns whether a daemon has answered that it does not know the endpoints for releases.
pub fn is_unknown_endpoint(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { message, .. } if message.starts_with("page not found"))
}

fn highest_version(services: &[Service]) -> u64 {
    let versions = services.iter().map(|it| it.meta.version.index);
    versions.max().unwrap_or_default()
}

/// Restores release `to`, or by default the previous one that succeeded, and records that as a new release.
/// Changes nothing unless the daemon finds that all of it can be restored.
pub async fn roll_back(
    client: &Client,
    stack: &str,
    to: Option<u64>,
    change_log: &mut ChangeLog<'_>,
) -> Result<Rollback, RollbackError> {
    let releases = client.stack_releases(stack).await?;
    let newest = releases.first().ok_or_else(|| RollbackError::NoHistory {
        stack: stack.to_owned(),
    })?;
    let history = History {
        client,
        stack,
        newest,
        current: stack_services(client, stack).await?,
    };
    let to = match to {
        Some(to) => to,
        None if history.has_left_newest().await? => newest.release,
        None => {
            let mut earlier = releases.iter().skip(1);
            let target = earlier.find(|it| it.status == ReleaseStatus::Succeeded);
            let target = target.ok_or_else(|| RollbackError::NoTarget {
                stack: stack.to_owned(),
            })?;
            target.release
        }
    };
    let specs = history.specs_of(to).await?;
    let problems = client.check_release(stack, to).await?;
    if !problems.is_empty() {
        return Err(RollbackError::Impossible {
            stack: stack.to_owned(),
            release: to,
            problems,
        });
    }
    let services = restore(client, stack, &specs, change_log).await?;
    let create = ReleaseCreate {
        source: None,
        rollback_to: Some(to),
        since: highest_version(&history.current),
    };
    Ok(Rollback {
        to,
        release: record(client, stack, &create, change_log).await,
        specs: specs.services,
        services,
    })
}

/// A stack's newest release, and its services as they are now.
struct History<'a> {
    client: &'a Client,
    stack: &'a str,
    newest: &'a StackRelease,
    current: Vec<Service>,
}

impl History<'_> {
    /// Returns whether the newest release worked, and something that recorded none has changed the stack
    /// since, such as `service update` or a deployment that was refused halfway.
    async fn has_left_newest(&self) -> Result<bool, RollbackError> {
        if self.newest.status != ReleaseStatus::Succeeded {
            return Ok(false);
        }
        let specs = self.specs_of(self.newest.release).await?;
        let mut dry_run = ChangeLog::new(&Silent, DeployMode::DryRun, true);
        restore(self.client, self.stack, &specs, &mut dry_run).await?;
        Ok(dry_run.changes > 0)
    }

    /// Returns the specs of a release. A service that was scaled since the newest one keeps its replicas.
    async fn specs_of(&self, number: u64) -> Result<ReleaseSpecs, ClientError> {
        let release = self.client.stack_release(self.stack, number).await?;
        let mut specs = release.specs.unwrap_or_default();
        for spec in &mut specs.services {
            let current = self.current.iter().find(|it| it.spec.name == spec.name);
            let released = self.newest.services.iter().find(|it| it.name == spec.name);
            if let Some((current, released)) = current.zip(released)
                && let Mode::Replicated(current) = &current.spec.mode
                && let Mode::Replicated(restored) = &mut spec.mode
                && current.replicas != released.replicas
            {
                restored.replicas = current.replicas;
            }
        }
        Ok(specs)
    }
}

#[derive(Debug)]
struct Silent;

impl Reporter for Silent {
    fn report_change(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn say(&self, _: &str) {}
}
