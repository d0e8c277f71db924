//! The releases of a stack: `/swarmr/v1/stacks/NAME/releases`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::{GitCommit, ReleaseSource};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::State;
use swarmr_state::judge::convergence::{Phase, held_service};
use swarmr_state::objects::release::Release;
pub use swarmr_state::objects::release::ReleaseStatus;
pub use swarmr_state::objects::release_progress::{ReleaseFailure, ReleaseFailureKind};

use crate::service::HoldReason;

/// One deployment or rollback of a stack.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackRelease {
    /// Its number, which starts at 1.
    pub release: u64,
    pub created_at: Timestamp,
    /// Who deployed it, as in the audit log.
    pub author: String,
    /// The release that it returned to, if it is a rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// Whether it has only replaced the content of a secret or config.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rotation: bool,
    pub status: ReleaseStatus,
    /// Why it has not succeeded.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<GitCommit>,
    pub services: Vec<ReleasedService>,
    /// Present only when a single release is requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<ReleaseSource>,
    /// Present only when a single release is requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub specs: Option<ReleaseSpecs>,
    /// Whether the cluster is still deploying it or rolling it back.
    pub in_progress: bool,
    /// The services that it waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<PendingService>,
    /// Set if it waits only for a user to promote or resume an update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<HoldReason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ReleaseFailure>,
    /// Set if its failure returns the stack to what it was before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackStatus>,
}

/// A service that has not converged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PendingService {
    pub name: String,
    pub reason: String,
    /// Whether no node can run one of its tasks.
    pub unschedulable: bool,
}

/// The state of the rollback of a failed release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RollbackStatus {
    InProgress,
    Completed,
}

/// A service as a release left it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleasedService {
    pub name: String,
    pub revision: u64,
    /// The image of its main container, with the digest if it was resolved.
    pub image: String,
    /// `None` unless the service is replicated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
}

/// The specs that restore a release. They refer to networks by name, and to the newest version of each
/// secret and config.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseSpecs {
    pub services: Vec<ServiceSpec>,
    pub selector_services: Vec<SelectorServiceSpec>,
    pub network_policies: Vec<NetworkPolicySpec>,
}

/// A request to record the stack's present objects as its next release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseCreate {
    /// What was deployed. A rollback has none, and takes that of its target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<ReleaseSource>,
    /// The release that was restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// The highest `Version.Index` of the stack's services before the deployment. A service that has rolled
    /// back automatically since then fails the release.
    pub since: u64,
}

/// The response to a [`ReleaseCreate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseCreated {
    pub release: u64,
}

/// The result of checking whether the caller can restore a release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseCheck {
    /// What prevents it, each with its remedy.
    pub problems: Vec<String>,
}

impl StackRelease {
    /// Returns whether the next deployment waits for it. One that waits for a user could do so forever.
    pub const fn blocks_deployments(&self) -> bool {
        self.in_progress && self.hold.is_none()
    }

    /// Returns the message, preceded by what became of the stack.
    pub fn explanation(&self) -> String {
        match self.rollback {
            Some(RollbackStatus::InProgress) => format!("rolling back: {}", self.message),
            Some(RollbackStatus::Completed) => format!("rolled back: {}", self.message),
            None => self.message.clone(),
        }
    }

    /// Returns `deploy`, `rotation`, or `rollback to N`.
    pub fn cause(&self) -> String {
        match self.rollback_to {
            Some(to) => format!("rollback to {to}"),
            None if self.rotation => "rotation".to_owned(),
            None => "deploy".to_owned(),
        }
    }
}

/// Returns the kept releases of a stack, newest first.
pub fn list(state: &State, stack: &str, now: Timestamp) -> Vec<StackRelease> {
    let history = state.stack_history(stack).into_iter();
    let releases = history.flat_map(|it| it.releases.iter().rev());
    releases.map(|it| summary(state, it, now)).collect()
}

/// Returns a release with its files and specs.
pub fn one(state: &State, release: &Release, now: Timestamp) -> StackRelease {
    StackRelease {
        source: Some(ReleaseSource::clone(&release.source)),
        specs: Some(specs(state, release)),
        ..summary(state, release, now)
    }
}

pub fn specs(state: &State, release: &Release) -> ReleaseSpecs {
    let services = release.services.iter();
    let mut selector_services = release.selector_services.clone();
    for selector in &mut selector_services {
        if let Some(name) = release.networks.get(&selector.network) {
            selector.network.clone_from(name);
        }
    }
    ReleaseSpecs {
        services: services
            .map(|it| state.restorable_spec(release, &it.spec))
            .collect(),
        selector_services,
        network_policies: release.network_policies.clone(),
    }
}

/// Returns a release without its files and specs.
pub fn summary(state: &State, release: &Release, now: Timestamp) -> StackRelease {
    let outcome = state.release_outcome(release, now);
    let services = release.services.iter().map(|service| ReleasedService {
        name: service.spec.name.clone(),
        revision: service.revision,
        image: service.spec.task_template.container_spec.image.clone(),
        replicas: match &service.spec.mode {
            swarmr_spec::Mode::Replicated(replicated) => replicated.replicas,
            _ => None,
        },
    });
    let active = state.as_active(release);
    let convergence = active
        .map(|it| state.release_convergence(it, now))
        .unwrap_or_default();
    let pending = convergence
        .iter()
        .filter(|it| !it.is_converged())
        .map(|it| PendingService {
            name: it.service.name().to_owned(),
            reason: it.detail.clone(),
            unschedulable: it.is_unschedulable(),
        });
    let is_rolling_back = active.is_some_and(|it| it.is_rolling_back());
    StackRelease {
        release: release.number,
        created_at: release.meta.created_at,
        author: release.author.clone(),
        rollback_to: release.rollback_to,
        rotation: release.is_rotation,
        status: outcome.status,
        message: outcome.message,
        git: release.source.git.clone(),
        services: services.collect(),
        source: None,
        specs: None,
        in_progress: active.is_some(),
        pending: pending.collect(),
        hold: held_service(&convergence).map(|it| match it.phase {
            Phase::AwaitingPromotion => HoldReason::Promotion,
            _ => HoldReason::User,
        }),
        failure: release.failure.clone(),
        rollback: if is_rolling_back {
            Some(RollbackStatus::InProgress)
        } else {
            release.was_rolled_back.then_some(RollbackStatus::Completed)
        },
    }
}
