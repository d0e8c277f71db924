//! Services: the current spec, the older specs that tasks still run, the endpoint and the rollout.

mod policy;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::extension::Autoscale;
use swarmr_spec::service::PortConfig;
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec, TaskId, Timestamp};

use super::job::Job;
use super::meta::Meta;
use super::registry_auth::RegistryAuths;
use super::revision::Revision;
use super::scaling::Scaling;
use super::task::Slot;
use crate::encoding::messages::names_dependency;
pub(crate) use policy::redeploys;
use stored::Stored;

/// One service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(into = "Stored", try_from = "Stored")]
pub struct Service {
    pub id: ServiceId,
    pub meta: Meta,
    pub spec: Arc<ServiceSpec>,
    /// The version of the current spec. It changes only when the task template or the endpoint
    /// changes. A task's `spec_version` is compared with it to find outdated tasks.
    pub spec_version: u64,
    /// The object version at which the spec was last written. A client that read this version or a
    /// later one has seen the current spec, whatever happened to the tasks since.
    pub spec_written: u64,
    /// The spec before the last update: what a rollback returns to.
    pub previous: Option<Previous>,
    /// Specs that tasks still refer to, by version; the current one is among them.
    pub specs: BTreeMap<u64, Arc<ServiceSpec>>,
    /// The spec history, oldest first. The last entry is the current spec.
    pub revisions: Vec<Revision>,
    pub endpoint: Endpoint,
    pub rollout: Option<Rollout>,
    /// Whether the service is stopped. It then has no tasks until it is started again, but keeps
    /// its spec, ports and addresses.
    pub stopped: bool,
    /// The manager that has stopped the service for a backup or restore of one of its volumes.
    pub suspended_by: Option<swarmr_spec::NodeId>,
    /// When the service was last started after a stop. Tasks that were created before then do not
    /// prevent their slots from getting new tasks.
    pub started_at: Option<Timestamp>,
    /// The spec version of the last restart, which was requested or made the tasks join the network
    /// of their routes. Tasks of earlier versions are replaced even if their specs are equivalent.
    pub renewed: u64,
    /// The run history. Only jobs have one.
    pub job: Option<Job>,
    /// Whether a rebalance has been requested and has not finished.
    #[serde(default)]
    pub rebalance: bool,
    /// Credentials for the registries of its images.
    #[serde(default)]
    pub logins: RegistryAuths,
    /// The autoscaling history.
    #[serde(default)]
    pub scaling: Scaling,
    /// The spec version of a migration that a rollback has restored without running it.
    pub skipped_version: Option<u64>,
}

// With `Eq`, an `Arc` compares pointers first, so comparing two states skips unchanged services.
impl Eq for Service {}

impl Service {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Returns the object versions since the spec last changed. An update that names any of them is
    /// accepted.
    pub const fn current_versions(&self) -> RangeInclusive<u64> {
        self.spec_written..=self.meta.version
    }

    /// Returns whether the current spec counts as completed without having run.
    pub fn is_skipped(&self) -> bool {
        self.skipped_version == Some(self.spec_version)
    }

    /// Returns whether the service has anti-affinity rules.
    pub fn keeps_apart(&self) -> bool {
        let extension = self.spec.swarmr.as_ref();
        extension.is_some_and(|extension| !extension.anti_affinities.is_empty())
    }

    /// Returns whether the service has affinity rules.
    pub fn keeps_near(&self) -> bool {
        let extension = self.spec.swarmr.as_ref();
        extension.is_some_and(|extension| !extension.affinities.is_empty())
    }

    /// Returns whether the service can scale to zero, and starts again when it is needed.
    pub(crate) fn wakes(&self) -> bool {
        !self.stopped && self.spec.autoscale().is_some_and(Autoscale::sleeps)
    }

    /// Returns the autoscaling settings while the service is down to one task, which is paused when
    /// it is idle.
    pub(crate) fn pause_policy(&self) -> Option<&Autoscale> {
        let is_last_task = self.wakes() && self.spec.replicas() == Some(1);
        self.spec
            .autoscale()
            .filter(|it| it.pauses() && is_last_task)
    }

    /// Returns the current spec, the specs of existing tasks and all rollback targets, possibly
    /// with duplicates.
    pub fn all_specs(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        let previous = self.previous.iter().map(|previous| &previous.spec);
        let revisions = self.revisions.iter().map(|revision| &revision.spec);
        self.specs.values().chain(previous).chain(revisions)
    }

    /// Returns the spec of that version if a rollout is replacing its tasks.
    pub(crate) fn outgoing_spec(&self, version: u64) -> Option<&Arc<ServiceSpec>> {
        let is_rolling = self.rollout.as_ref().is_some_and(Rollout::is_unfinished);
        self.spec_at(version)
            .filter(|_| is_rolling && version != self.spec_version)
    }

    /// The spec that a task of that version runs.
    pub fn spec_at(&self, version: u64) -> Option<&Arc<ServiceSpec>> {
        self.specs.get(&version)
    }
}

/// The target of a rollback.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Previous {
    pub spec: Arc<ServiceSpec>,
    /// The spec version that tasks of this spec carry. A rollback restores this version, so that
    /// tasks that were never replaced are left alone.
    pub spec_version: u64,
}

/// The ports and virtual IPs allocated to a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Endpoint {
    /// The spec's ports, with the dynamically allocated published ports filled in.
    pub ports: Vec<PortConfig>,
    pub virtual_addresses: BTreeMap<NetworkId, Ipv4Addr>,
    /// The overlays of the tasks that a rollout is moving to other networks. The service keeps its
    /// names and virtual IPs there, and the routing mesh can still use the first one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outgoing_networks: Vec<NetworkId>,
    /// The virtual IPs of the services that it has replaced, oldest first. They lead to its tasks, but
    /// DNS does not return them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited_addresses: Vec<(NetworkId, Ipv4Addr)>,
}

impl Endpoint {
    /// Returns the inherited virtual IPs, and then the service's own.
    pub(crate) fn all_addresses(&self) -> impl Iterator<Item = (NetworkId, Ipv4Addr)> {
        let own = self
            .virtual_addresses
            .iter()
            .map(|(network, address)| (*network, *address));
        self.inherited_addresses.iter().copied().chain(own)
    }
}

/// An update or rollback in progress, or the outcome of the last one. All of its state is here, so
/// that a new leader continues where the old one stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub state: RolloutState,
    /// The target spec version.
    pub target: u64,
    pub started_at: Timestamp,
    pub completed_at: Option<Timestamp>,
    pub message: String,
    /// Number of slots that needed replacement at the start: the denominator of the failure ratio.
    pub slots: u64,
    /// New tasks that failed before they had run for the monitor time.
    pub failures: u64,
    /// Tasks that failed before this time are already counted in `failures`.
    pub counted_until: Timestamp,
    /// When all slots of the current step began to run the target spec. The monitor period starts
    /// at this time.
    pub settled_at: Option<Timestamp>,
    /// The reason why the rollout is not progressing.
    #[serde(default)]
    pub hold: Option<Hold>,
    /// Number of update steps that the rollout has completed.
    #[serde(default)]
    pub step: u64,
    /// Slots whose new task did not run before the progress deadline: they count as failed and
    /// are not waited for any more.
    #[serde(default)]
    pub overdue: BTreeSet<Slot>,
    /// When the rollout was last resumed. Progress deadlines are measured from this time at the
    /// earliest.
    #[serde(default)]
    pub resumed_at: Option<Timestamp>,
    /// Whether it is a restart, which replaces tasks with equivalent ones.
    #[serde(default)]
    pub restart: bool,
    /// Whether it waits for another service. Recorded from format level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unmet_dependency: bool,
}

/// The reason why a rollout is not progressing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// A step is complete, and the next one waits for promotion. The rollout is still active, so
    /// failures are counted.
    Promotion,
    /// A user paused it.
    User,
    /// Too many new tasks failed. Contains the ID of the last one, if its failure was recent.
    Failure(Option<TaskId>),
    /// This new task missed the progress deadline, and with that failure the rollout exceeded its
    /// failure limit.
    Deadline(TaskId),
}

/// Docker's states of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

impl RolloutState {
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Updating | Self::RollbackStarted)
    }

    pub const fn is_rollback(self) -> bool {
        matches!(
            self,
            Self::RollbackStarted | Self::RollbackPaused | Self::RollbackCompleted
        )
    }

    pub const fn is_paused(self) -> bool {
        matches!(self, Self::Paused | Self::RollbackPaused)
    }
}

impl Rollout {
    /// A rollout that has just begun.
    pub fn started(state: RolloutState, target: u64, at: Timestamp, message: &str) -> Self {
        Self {
            state,
            target,
            started_at: at,
            completed_at: None,
            message: message.to_owned(),
            slots: 0,
            failures: 0,
            counted_until: at,
            settled_at: None,
            hold: None,
            step: 0,
            overdue: BTreeSet::new(),
            resumed_at: None,
            restart: false,
            has_unmet_dependency: false,
        }
    }

    /// Carries over the overdue slots of the previous rollout, so that they are updated like any
    /// other slot instead of counting as in flight.
    pub fn follows(self, previous: Option<&Self>) -> Self {
        Self {
            overdue: previous.map_or_else(BTreeSet::new, |previous| previous.overdue.clone()),
            ..self
        }
    }

    /// Returns the state that Docker's clients see, in which waiting for promotion is shown as
    /// paused.
    pub fn shown_state(&self) -> RolloutState {
        match (self.hold, self.state) {
            (Some(Hold::Promotion), RolloutState::Updating) => RolloutState::Paused,
            (_, state) => state,
        }
    }

    /// Returns whether the rollout is active or paused.
    pub fn is_unfinished(&self) -> bool {
        self.state.is_active() || self.state.is_paused()
    }

    /// Returns whether this is an unfinished update, and so neither a rollback nor a restart.
    pub fn is_update(&self) -> bool {
        self.is_unfinished() && !self.restart && !self.state.is_rollback()
    }

    /// Returns whether the planner holds it back for another service.
    pub fn awaits_dependency(&self) -> bool {
        self.has_unmet_dependency || names_dependency(&self.message, self.noun())
    }

    /// Returns the kind of rollout, for messages.
    pub const fn noun(&self) -> &'static str {
        if self.restart {
            "restart"
        } else if self.state.is_rollback() {
            "rollback"
        } else {
            "update"
        }
    }
}
