//! Plans a release: compares the desired objects with what the caller can see of the cluster, and returns the
//! operations together with their description. It writes nothing.

mod directories;
mod files;
mod gaps;
mod kinds;
mod network_moves;
mod networks;
mod protection;
mod prune;
mod quota;
mod rotation;
mod runs;
mod services;
mod slots;
pub(crate) mod snapshot;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use swarmr_api_types::NetworkCreate;
use swarmr_api_types::release::{self as wire, ReleaseSpecs};
use swarmr_api_types::release_plan::{PlannedAction, PlannedChange, ReleaseOptions, ReleasePlan};
use swarmr_compose::compare::changed_fields;
use swarmr_compose::references::resolve_all;
use swarmr_protocol::slot::Adoption;
use swarmr_spec::file::FileId;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::{ReleaseInputs, ReleaseSource};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::{Labels, STACK_LABEL};
use swarmr_spec::summary::Summary;
use swarmr_spec::{
    ConfigSpec, Mode, NetworkId, NodeId, SecretSpec, ServiceId, ServiceSpec, Timestamp,
};
use swarmr_state::command::ReleaseCommit;
use swarmr_state::objects::files::payload_digest;
use swarmr_state::objects::release::{Release, ReleaseOrigin};
use swarmr_state::objects::release_progress::StackObject;
use swarmr_state::{Feature, Op, RegistryAuth, State};

pub use self::directories::FoundDirectories;
pub use self::files::FileEntry;
pub use self::slots::{Predecessor, SlotChange, SlotFacts, keeps_slots};
pub use self::snapshot::ReleaseSnapshot;
pub use self::variables::{KeptRelease, VariablesDeployment, change_variables, check_unchanged};
use crate::references::resolve_selector_network;
use crate::request::{RequestContext, RequestError};

/// The objects that a stack is to have.
#[derive(Debug)]
pub struct Deployment {
    pub specs: ReleaseSpecs,
    pub networks: Vec<NetworkCreate>,
    pub secrets: Vec<FileEntry<SecretSpec>>,
    pub configs: Vec<FileEntry<ConfigSpec>>,
    /// The services that are not selected or whose profiles are inactive, which stay as they are.
    pub disabled_services: BTreeSet<String>,
    /// Those of them whose data a new service may write to.
    pub sharing_services: BTreeSet<String>,
    /// The registry credentials of services, by their names.
    pub logins: BTreeMap<String, RegistryAuth>,
    pub source: ReleaseSource,
    pub inputs: Option<ReleaseInputs>,
    /// Whether it is the current release with other variables.
    pub changes_variables: bool,
}

/// The checks of the front end's own endpoints, which a release must not get around.
pub trait Validator: Debug + Sync {
    /// Returns a spec in its stored form, and its warnings. `stored` is the spec that it replaces.
    fn service(
        &self,
        spec: &ServiceSpec,
        stored: Option<&ServiceSpec>,
    ) -> Result<(ServiceSpec, Vec<String>), RequestError>;

    /// Returns the operation that creates a network.
    fn network(&self, id: NetworkId, create: NetworkCreate) -> Result<Op, RequestError>;
}

#[derive(Debug)]
pub struct Planned {
    pub preview: ReleasePlan,
    pub commit: ReleaseCommit,
    /// What these nodes must have done before the commit is proposed.
    pub adoptions: Vec<(NodeId, Adoption)>,
    /// Whether it runs a job, or gives a new image to a service that writes to a volume.
    pub may_change_data: bool,
}

#[derive(Debug)]
pub struct Planner<'a> {
    api: &'a RequestContext,
    validator: &'a dyn Validator,
    state: &'a State,
    stack: &'a str,
    options: &'a ReleaseOptions,
    slot_facts: &'a SlotFacts,
    now: Timestamp,
    /// The names of the existing networks by ID.
    network_names: BTreeMap<String, String>,
    new_networks: BTreeMap<String, NetworkId>,
    /// Whether services whose specs stay are tried again if they have failed.
    retries: bool,
    /// The release that a rollback returns to.
    target: Option<&'a Release>,
    /// The services that get their specs without running.
    skipped: BTreeSet<ServiceId>,
    runs_job: bool,
    /// See [`Deployment::changes_variables`].
    changes_variables: bool,
    /// Whether the current release is out of date, even if no spec changes.
    has_new_sources: bool,
    /// See [`Deployment::disabled_services`].
    disabled: BTreeSet<String>,
    preview: ReleasePlan,
    service_warnings: Summary,
    effects: Vec<Op>,
    removals: Vec<StackObject>,
    adoptions: Vec<(NodeId, Adoption)>,
    /// The services that take over files of their running containers.
    adopting: Vec<String>,
    /// The names of old generations of the secrets and configs that get a new one.
    old_generations: BTreeMap<FileId, String>,
    /// The generations that may give way to new objects in a full quota, unless they are in use.
    evictable: BTreeSet<FileId>,
}

impl<'a> Planner<'a> {
    pub fn new(
        api: &'a RequestContext,
        validator: &'a dyn Validator,
        state: &'a State,
        stack: &'a str,
        options: &'a ReleaseOptions,
    ) -> Self {
        let overlays = state.networks().map(|it| (it.id, it.name()));
        let networks = overlays.chain(state.local_networks().map(|it| (it.id, it.name())));
        Self {
            api,
            validator,
            state,
            stack,
            options,
            slot_facts: &slots::NO_FACTS,
            now: api.control.cluster_time(state),
            network_names: networks
                .map(|(id, name)| (id.to_string(), name.to_owned()))
                .collect(),
            new_networks: BTreeMap::new(),
            retries: true,
            target: None,
            skipped: BTreeSet::new(),
            runs_job: false,
            changes_variables: false,
            has_new_sources: false,
            disabled: BTreeSet::new(),
            preview: ReleasePlan::default(),
            service_warnings: Summary::default(),
            effects: Vec::new(),
            removals: Vec::new(),
            adoptions: Vec::new(),
            adopting: Vec::new(),
            old_generations: BTreeMap::new(),
            evictable: BTreeSet::new(),
        }
    }

    pub fn with_slot_facts(self, slot_facts: &'a SlotFacts) -> Self {
        Self { slot_facts, ..self }
    }

    pub fn deployment(
        mut self,
        desired: Deployment,
        found: &FoundDirectories,
    ) -> Result<Planned, RequestError> {
        let mut specs = desired.specs;
        self.check_names(&specs)?;
        let inputs = self.plan_inputs(&desired.source, desired.inputs, &specs.services);
        self.disabled = desired.disabled_services;
        self.changes_variables = desired.changes_variables;
        if self.options.restore.is_none() {
            // Such a job would reset the passwords in the stack's own data.
            let jobs = specs.services.iter().filter(|it| it.runs_on_copy());
            self.disabled.extend(jobs.map(|it| it.name.clone()));
            specs.services.retain(|it| !it.runs_on_copy());
        }
        self.declare_kinds(&mut specs.services);
        self.check_renames(&specs.services, &desired.sharing_services)?;
        self.bind_directories(&mut specs.services, found)?;
        self.plan_networks(desired.networks)?;
        let secrets = self.plan_files(desired.secrets, &specs.services)?;
        let configs = self.plan_files(desired.configs, &specs.services)?;
        for spec in &mut specs.services {
            resolve_all(spec, &secrets, &configs);
        }
        for route in specs
            .selector_services
            .iter_mut()
            .flat_map(|it| &mut it.routes)
        {
            route.rename_secrets(|name| secrets.get(name).map(|file| file.name.clone()));
        }
        self.plan_slots(&mut specs.services, false)?;
        self.plan_specs(&mut specs, &desired.logins)?;
        self.check_undone_volumes()?;
        self.check_adopted_data()?;
        self.retire_shipped_files::<SecretSpec>(&secrets);
        self.retire_shipped_files::<ConfigSpec>(&configs);
        if self.options.prune {
            self.prune_specs(&specs, "");
            self.prune_files(&specs, &secrets, &configs);
        } else if !self.old_generations.is_empty() {
            self.prune_generations(self.used_files(&specs, &secrets, &configs));
        }
        self.fit_file_quotas(&specs, &secrets, &configs);
        if self.has_new_sources && self.preview.changes.is_empty() {
            let detail = "the files that \"swarmr stack set\" starts from";
            self.describe(PlannedAction::Update, "stack", self.stack, detail);
        }
        let mut planned = self.finish(ReleaseOrigin::Deploy(Arc::new(desired.source)));
        planned.commit.inputs = inputs;
        Ok(planned)
    }

    pub fn rollback(mut self, target: &'a Release) -> Result<Planned, RequestError> {
        self.target = Some(target);
        self.preview.rollback_to = Some(target.number);
        self.plan_restore(target)?;
        self.check_undone_volumes()?;
        self.note_rotated_secrets(target);
        Ok(self.finish(ReleaseOrigin::Rollback { to: target.number }))
    }

    /// Returns whether the stack's specs are no longer those of a release.
    pub fn differs_from(mut self, release: &Release) -> bool {
        self.retries = false;
        self.plan_restore(release).is_err() || !self.preview.changes.is_empty()
    }

    fn plan_restore(&mut self, target: &Release) -> Result<(), RequestError> {
        let mut specs = wire::specs(self.state, target);
        let history = self.state.stack_history(self.stack);
        let newest = history.and_then(|it| it.releases.iter().rfind(|it| !it.was_rolled_back));
        for spec in &mut specs.services {
            // A service that was scaled since the newest release in effect keeps its replicas.
            if let Some(released) = newest.and_then(|it| it.service(&spec.name))
                && let Some(service) = self.state.service(released.id)
                && let (Mode::Replicated(current), Mode::Replicated(restored)) =
                    (&service.spec.mode, &mut spec.mode)
                && service.spec.mode != released.spec.mode
            {
                restored.replicas = current.replicas;
            }
            spec.task_template
                .networks
                .sort_by(|left, right| left.target.cmp(&right.target));
        }
        self.plan_slots(&mut specs.services, true)?;
        self.keep_directory_bindings(&mut specs.services);
        self.plan_specs(&mut specs, &BTreeMap::new())?;
        // A release leaves out a service that has only the stack's label, and not its prefix.
        self.prune_specs(&specs, &format!("{}_", self.stack));
        Ok(())
    }

    fn check_names(&self, specs: &ReleaseSpecs) -> Result<(), RequestError> {
        let stack = self.stack;
        let mut names = BTreeSet::new();
        for spec in &specs.services {
            if !spec.name.starts_with(&format!("{stack}_"))
                || !self.has_label(&spec.labels)
                || !names.insert(&spec.name)
            {
                return Err(RequestError::Invalid(format!(
                    "invalid service {}: it needs a unique name that starts with {stack}_, and the label {STACK_LABEL}={stack}",
                    spec.name
                )));
            }
        }
        Ok(())
    }

    fn plan_specs(
        &mut self,
        specs: &mut ReleaseSpecs,
        logins: &BTreeMap<String, RegistryAuth>,
    ) -> Result<(), RequestError> {
        for spec in &specs.network_policies {
            self.plan_policy(spec);
        }
        self.plan_services(&mut specs.services, logins)?;
        specs
            .selector_services
            .iter()
            .try_for_each(|spec| self.plan_selector(spec))
    }

    fn plan_policy(&mut self, spec: &NetworkPolicySpec) {
        let stored = self
            .state
            .network_policy(&spec.name)
            .filter(|it| self.has_label(&it.spec.labels));
        if self.describe_write(
            "network policy",
            &spec.name,
            stored.map(|it| &it.spec),
            spec,
        ) {
            self.effects.push(Op::WriteNetworkPolicy {
                version: stored.map(|it| it.meta.version),
                spec: Box::new(spec.clone()),
            });
        }
    }

    fn plan_selector(&mut self, spec: &SelectorServiceSpec) -> Result<(), RequestError> {
        let mut spec = spec.clone();
        match self.new_networks.get(&spec.network) {
            Some(id) => spec.network = id.to_string(),
            None => drop(resolve_selector_network(&mut spec, self.state)?),
        }
        let stored = self
            .state
            .selector_service(&spec.name)
            .filter(|it| self.has_label(&it.spec.labels));
        if self.describe_write(
            "selector service",
            &spec.name,
            stored.map(|it| &it.spec),
            &spec,
        ) {
            self.effects.push(Op::WriteSelectorService {
                version: stored.map(|it| it.meta.version),
                spec: Box::new(spec),
            });
        }
        Ok(())
    }

    /// Returns whether there is anything to write.
    fn describe_write<S: PartialEq + serde::Serialize>(
        &mut self,
        kind: &str,
        name: &str,
        old: Option<&S>,
        new: &S,
    ) -> bool {
        match old {
            Some(old) if old == new => return false,
            Some(old) => {
                self.describe(PlannedAction::Update, kind, name, &changed_fields(old, new))
            }
            None => self.describe(PlannedAction::Create, kind, name, ""),
        }
        true
    }

    fn describe(&mut self, action: PlannedAction, kind: &str, name: &str, detail: &str) {
        self.preview.changes.push(PlannedChange {
            action,
            kind: kind.to_owned(),
            name: name.to_owned(),
            detail: detail.to_owned(),
        });
    }

    fn has_label(&self, labels: &Labels) -> bool {
        labels.get(STACK_LABEL).is_some_and(|it| it == self.stack)
    }

    fn finish(mut self, origin: ReleaseOrigin) -> Planned {
        self.plan_running_migrations();
        self.preview.warnings.extend(self.service_warnings.lines());
        // What gives up a name, a port or room in a quota goes before what may need it.
        self.effects.sort_by_key(|op| match op {
            Op::DeleteTask { .. } => 0,
            Op::RemoveService { .. }
            | Op::RemoveSecret { .. }
            | Op::RemoveConfig { .. }
            | Op::RemoveSelectorService { .. }
            | Op::RemoveNetworkPolicy { .. } => 1,
            Op::CreateService { .. }
            | Op::UpdateService { .. }
            | Op::SteerService { .. }
            | Op::RunJob { .. } => 3,
            _ => 2,
        });
        let described = serde_json::to_vec(&(&self.preview.changes, self.preview.rollback_to));
        self.preview.digest = payload_digest(&described.unwrap_or_default()).hex();
        let baseline = self.baseline();
        let may_change_data = self.runs_job || self.replaces_writer();
        let skips_migrations =
            !self.skipped.is_empty() && !self.state.supports(Feature::ServiceKinds);
        if skips_migrations {
            self.skipped.clear();
        }
        let mut planned = Planned {
            preview: self.preview,
            adoptions: self.adoptions,
            may_change_data,
            commit: ReleaseCommit {
                stack: self.stack.to_owned(),
                author: self.api.caller.name(),
                origin,
                seen: self.state.index(),
                effects: self.effects,
                removals: self.removals,
                skips_migrations,
                skipped: self.skipped,
                baseline,
                always_rolls_back: self.options.always_roll_back,
                timeout: self.options.timeout,
                is_rotation: false,
                snapshot: None,
                inputs: None,
            },
        };
        planned.announce_gaps(self.state, self.now);
        planned
    }
}
