//! The steps of a release that the cluster carries out, from format level 5.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, OperationId, ServiceId, ServiceSpec};

use super::{Op, ServiceChange};
use crate::encoding::codec::{self, EncodeError};
use crate::objects::release::ReleaseOrigin;
use crate::objects::release_progress::{Baseline, ReleaseFailure, RouteResults, StackObject};
use crate::objects::volume::OperationRelease;

/// The content of [`Op::AdvanceRelease`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReleaseStep {
    Commit(ReleaseCommit),
    /// Stores one part of an encoded [`ReleaseCommit`].
    Stage {
        id: OperationId,
        number: u64,
        part: SecretPayload,
    },
    /// Applies the commit whose parts were staged. The other fields are for the audit log.
    CommitStaged {
        id: OperationId,
        stack: String,
        is_rollback: bool,
    },
    /// The leader's verdict on the deployment or rollback that began at log index `index`.
    Finish {
        stack: String,
        index: u64,
        verdict: ReleaseVerdict,
    },
    /// How a server answered before the deployment that began at log index `index`. From format level 6.
    RecordRoutes {
        stack: String,
        index: u64,
        service: ServiceId,
        results: RouteResults,
    },
}

/// All changes of a release. They take effect together or not at all, and supersede an unfinished
/// release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReleaseCommit {
    pub stack: String,
    pub author: String,
    pub origin: ReleaseOrigin,
    /// The log index of the state that it was planned and authorized against. The stack must not have
    /// changed since.
    pub seen: u64,
    pub effects: Vec<Op>,
    /// What is removed once the release has succeeded.
    pub removals: Vec<StackObject>,
    /// Whether the migrations that format level 5 recognizes get their specs without running.
    pub skips_migrations: bool,
    /// The services that get their specs without running. From format level 6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skipped: BTreeSet<ServiceId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub baseline: Baseline,
    /// Whether any failure rolls the release back, whatever its services' policies are.
    pub always_rolls_back: bool,
    pub timeout: Option<Nanos>,
    /// Whether it only replaces the content of a secret or config. A secret's former value is revoked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rotation: bool,
    /// The ID of the stack snapshot that was taken just before it. From format level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// The encoded [`swarmr_spec::release::ReleaseInputs`]. A rollback takes its target's. From format level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<SecretPayload>,
}

/// The result of a deployment, or of its rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseVerdict {
    /// The end of a rollback. At format level 5, also that of a deployment.
    Converged,
    Failed {
        failure: ReleaseFailure,
        message: String,
        rolls_back: bool,
        /// Whether the failure's task is stopped, because it is a migration past its deadline.
        stops_task: bool,
        /// The names of the services that the rollback does not run. From format level 6.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        skipped: Option<BTreeSet<String>>,
    },
    Succeeded {
        /// The services that have exited with 0, and were meant to.
        completed: BTreeSet<ServiceId>,
        /// Names the services that do not run although the release has succeeded.
        message: String,
    },
}

impl From<ReleaseStep> for Op {
    fn from(step: ReleaseStep) -> Self {
        Self::AdvanceRelease(Box::new(step))
    }
}

impl StackObject {
    /// Returns the operation that removes it.
    pub fn removal(&self) -> Op {
        match self.clone() {
            Self::Service(id) => Op::RemoveService { id },
            Self::SelectorService(name) => Op::RemoveSelectorService { name },
            Self::NetworkPolicy(name) => Op::RemoveNetworkPolicy { name },
            Self::Secret(id) => Op::RemoveSecret { id },
            Self::Config(id) => Op::RemoveConfig { id },
        }
    }
}

impl Op {
    /// Returns the service that it creates or updates, with the new spec.
    pub fn written_service(&self) -> Option<(ServiceId, &ServiceSpec)> {
        match self {
            Self::CreateService { id, spec, .. } => Some((*id, spec)),
            Self::UpdateService { id, change, .. } => match &**change {
                ServiceChange::Spec(spec) => Some((*id, spec)),
                ServiceChange::RollBack => None,
            },
            _ => None,
        }
    }
}

impl ReleaseCommit {
    pub fn written_services(&self) -> impl Iterator<Item = (ServiceId, &ServiceSpec)> {
        self.effects.iter().filter_map(Op::written_service)
    }
}

impl OperationRelease {
    pub fn new(commit: &ReleaseCommit, rerun: BTreeSet<ServiceId>) -> Result<Self, EncodeError> {
        let encoded = SecretPayload::new(codec::encode(commit)?);
        Ok(Self { encoded, rerun })
    }

    /// `apply` records no release for which this is `None`.
    pub fn commit(&self) -> Option<ReleaseCommit> {
        codec::decode(self.encoded.expose()).ok()
    }
}
