//! The releases of stacks: what each deployment ran, who deployed it, and whether it worked.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::file::FileKind;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::nullable::is_default;
use swarmr_spec::release::ReleaseSource;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use super::meta::Meta;
use super::release_progress::{ReleaseFailure, ReleaseProgress};
use super::service::Service;
use crate::State;

/// How many releases a stack keeps.
pub const KEPT_RELEASES: usize = 10;

/// The content of [`crate::Op::ChangeRelease`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReleaseChange {
    /// Records the stack's present objects as its next release.
    Create {
        stack: String,
        author: String,
        origin: ReleaseOrigin,
        /// A log index from before the deployment. A service that has rolled back automatically since
        /// then fails the release.
        since: u64,
    },
    /// Stores the status of a release for which a client has stopped waiting, if the tasks agree with
    /// what that client saw.
    Finish {
        stack: String,
        number: u64,
        converged: bool,
    },
    /// Turns the stack's maintenance page on or off. From format level 6.
    SetMaintenance { stack: String, is_on: bool },
}

impl ReleaseChange {
    pub fn stack(&self) -> &str {
        match self {
            Self::Create { stack, .. }
            | Self::Finish { stack, .. }
            | Self::SetMaintenance { stack, .. } => stack,
        }
    }

    pub const fn is_maintenance(&self) -> bool {
        matches!(self, Self::SetMaintenance { .. })
    }
}

/// The command that created a release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReleaseOrigin {
    Deploy(Arc<ReleaseSource>),
    /// The new release shares the source of release `to`.
    Rollback {
        to: u64,
    },
}

/// The releases of one stack.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StackHistory {
    pub stack: String,
    /// Oldest first, and never empty.
    pub releases: Vec<Arc<Release>>,
}

/// One deployment or rollback of a stack.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// Starts at 1.
    pub number: u64,
    /// Of its creation. From format level 6, `updated_at` is the time of the last verdict on it.
    pub meta: Meta,
    /// The caller's name, as in the audit log.
    pub author: String,
    /// The release that it returned to, if it is a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    pub source: Arc<ReleaseSource>,
    /// Ordered by name.
    pub services: Vec<ReleasedService>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selector_services: Vec<SelectorServiceSpec>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_policies: Vec<NetworkPolicySpec>,
    /// The names of the networks that the specs refer to, by ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub networks: BTreeMap<String, String>,
    /// The size of the source, the inputs and the specs, which counts towards the cluster's limit.
    pub bytes: u64,
    /// `None` while the tasks still decide it, which only happens to the newest release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<ReleaseOutcome>,
    /// Set until the cluster has finished the release. Releases that a client recorded have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Arc<ReleaseProgress>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<ReleaseFailure>,
    /// Whether the stack has returned to what it was before this release, which has failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_rolled_back: bool,
    /// Whether it has only replaced the content of a secret or config. From format level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rotation: bool,
    /// Whether a job that it runs has started. From format level 6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_started_job: bool,
    /// Whether a restore began it: a rollback then has the data of its target too. From format level 6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_restored_data: bool,
    /// The ID of the stack snapshot that was taken just before it. From format level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// The encoded [`swarmr_spec::release::ReleaseInputs`]. Viewers have none. From format level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<SecretPayload>,
}

/// A service as a release left it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReleasedService {
    pub id: ServiceId,
    pub revision: u64,
    /// The spec of that revision. The service may drop the revision, or be removed, before the release is.
    pub spec: Arc<ServiceSpec>,
    /// Whether it had exited with 0 by the time that the release succeeded, and was meant to. From format
    /// level 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_completed: bool,
}

/// Whether a release has worked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseStatus {
    #[default]
    Deploying,
    /// All of its services have converged.
    Succeeded,
    Failed,
    /// The stack was changed again before the release had succeeded or failed.
    Superseded,
}

impl ReleaseStatus {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Deploying => "deploying",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Superseded => "superseded",
        }
    }
}

/// A status with its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseOutcome {
    pub status: ReleaseStatus,
    /// Names the service that has failed or has not converged. After a success, it names those that do not
    /// run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: String,
}

/// Lets `Arc` compare by address first.
impl Eq for StackHistory {}

impl Release {
    pub fn has_succeeded(&self) -> bool {
        let status = self.outcome.as_ref().map(|it| it.status);
        status == Some(ReleaseStatus::Succeeded)
    }

    pub fn service(&self, name: &str) -> Option<&ReleasedService> {
        let position = self
            .services
            .binary_search_by_key(&name, |it| &it.spec.name);
        self.services.get(position.ok()?)
    }
}

impl StackHistory {
    pub fn last_success(&self) -> Option<&Arc<Release>> {
        self.releases.iter().rfind(|it| it.has_succeeded())
    }

    /// Returns the newest release that is no rotation.
    pub fn last_change(&self) -> Option<&Arc<Release>> {
        self.releases.iter().rfind(|it| !it.is_rotation)
    }

    /// Returns the release whose specs the stack was last given, and has not returned from.
    pub fn current(&self) -> Option<&Arc<Release>> {
        let mut is_undone = false;
        self.releases.iter().rfind(|release| {
            // A rollback also undoes the releases that the failed one has superseded.
            let status = release.outcome.as_ref().map(|it| it.status);
            is_undone =
                release.was_rolled_back || (is_undone && status == Some(ReleaseStatus::Superseded));
            !is_undone
        })
    }

    pub fn release(&self, number: u64) -> Option<&Arc<Release>> {
        self.releases.iter().find(|it| it.number == number)
    }

    /// Returns the number of the deployment whose specs a release has.
    pub fn deployment_of(&self, release: &Release) -> u64 {
        let mut number = release.number;
        // A rollback is always later than its target.
        while let Some(to) = self.release(number).and_then(|it| it.rollback_to) {
            number = to;
        }
        number
    }

    /// Returns the releases that the present data has been through, newest first. A restore undoes those
    /// after its snapshot's.
    pub fn data_lineage(&self) -> Vec<&Release> {
        let mut lineage: Vec<&Release> = Vec::new();
        let mut newest = u64::MAX;
        for release in self.releases.iter().rev() {
            if release.number > newest {
                continue;
            }
            lineage.push(release);
            if let Some(to) = release.rollback_to.filter(|_| release.has_restored_data) {
                newest = to;
            }
        }
        lineage
    }

    /// Returns when the release began that gave the present data its latest changes by a job.
    pub fn migrated_at(&self, job: &str) -> Option<Timestamp> {
        let runs = self.data_lineage().into_iter().filter(|release| {
            let previous = self.releases.iter().rfind(|it| it.number < release.number);
            let old = previous.and_then(|it| it.service(job)).map(|it| &it.spec);
            release.has_started_job && release.service(job).is_some_and(|it| old != Some(&it.spec))
        });
        // A rollback may have started only another job. Of equals, this takes the oldest.
        let latest = runs.max_by_key(|it| self.deployment_of(it))?;
        Some(latest.meta.created_at)
    }

    /// Returns whether a restore has undone a release, and no job of it or of a later deployment has run since.
    pub fn is_undone(&self, release: &Release) -> bool {
        let deployment = self.deployment_of(release);
        !self.data_lineage().into_iter().any(|it| {
            it.number == release.number
                || it.number == deployment
                || (it.has_started_job
                    && it.has_succeeded()
                    && self.deployment_of(it) >= deployment)
        })
    }
}

impl State {
    pub fn stack_history(&self, stack: &str) -> Option<&Arc<StackHistory>> {
        self.releases.get(stack)
    }

    /// Returns a service as the last successful release of its stack left it.
    pub fn last_released(&self, service: &Service) -> Option<&ReleasedService> {
        let history = self.stack_history(service.spec.stack()?)?;
        history.last_success()?.service(service.name())
    }

    /// Returns the histories of all stacks that have one, ordered by name.
    pub fn stack_histories(&self) -> impl Iterator<Item = &Arc<StackHistory>> {
        self.releases.values()
    }

    /// Returns the services with a stack's label and prefix, ordered by name. The prefix keeps out those of
    /// other namespaces.
    pub fn stack_services<'a>(&'a self, stack: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        let prefix = format!("{stack}_");
        self.service_names
            .range(prefix.clone()..)
            .take_while(move |(name, _)| name.starts_with(&prefix))
            .filter_map(|(_, id)| self.services.get(id))
            .filter(move |service| service.spec.stack() == Some(stack))
    }

    /// Returns the ID of the newest version of the secret or config with this name.
    pub fn newest_file_id(&self, kind: FileKind, name: &str) -> Option<String> {
        match kind {
            FileKind::Secret => self.secrets.names.get(name).map(ToString::to_string),
            FileKind::Config => self.configs.names.get(name).map(ToString::to_string),
        }
    }

    /// Returns a spec of a release as a deployment would send it today: with networks by name, and with the
    /// newest version of each secret and config, so that a rollback does not undo a rotation.
    pub fn restorable_spec(&self, release: &Release, spec: &ServiceSpec) -> ServiceSpec {
        let mut spec = spec.clone();
        for network in &mut spec.task_template.networks {
            if let Some(name) = release.networks.get(&network.target) {
                network.target.clone_from(name);
            }
        }
        // A rotation skips jobs, which it would run again. They keep the version that they have.
        let current = self.service_named(&spec.name);
        if current.is_some_and(|it| it.job.is_some() && it.spec.files().eq(spec.files())) {
            return spec;
        }
        for container in spec.container_specs_mut() {
            let secrets = container
                .secrets
                .iter_mut()
                .map(|it| (FileKind::Secret, it));
            let configs = container
                .configs
                .iter_mut()
                .map(|it| (FileKind::Config, it));
            for (kind, reference) in secrets.chain(configs) {
                let name = kind.name_in(reference);
                if let Some(id) = name.and_then(|name| self.newest_file_id(kind, name)) {
                    kind.set_id(reference, &id);
                }
            }
        }
        spec
    }
}
