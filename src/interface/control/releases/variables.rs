//! The inputs of releases, and the deployment that changes variables without the project.
//!
//! - A change converts the files of the stack's current release again, and is then planned like any
//!   deployment.
//! - An image whose name stays is that of the release. Nothing is built, and no tag is resolved again.
//! - It is refused if it would undo a later change to a service, other than scaling.
//! - The project remains the source of its values: its next deployment replaces them, and both plans say so.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::{
    DesiredStack, ImagePin, PlannedAction, ReleasePlan, VariableChange,
};
use swarmr_compose::{Deployed, Finding, KeptProject, Redeployment, Stack, same, summarize};
use swarmr_spec::kubernetes::NETWORK;
use swarmr_spec::release::{ReleaseInputs, ReleaseSource};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::objects::release::Release;
use swarmr_state::{Feature, State};

use super::Planner;
use crate::request::RequestError;

/// A release, ready to be converted again.
#[derive(Debug, Clone)]
pub struct KeptRelease {
    pub number: u64,
    /// Its inputs are empty unless [`Self::has_inputs`].
    pub project: KeptProject,
    pub deployed: Deployed,
}

impl KeptRelease {
    /// Returns `None` if the release's files were not kept.
    pub fn of(state: &State, stack: &str, release: &Release) -> Option<Self> {
        if release.source.files.is_empty() {
            return None;
        }
        let inputs = release
            .inputs
            .as_ref()
            .and_then(ReleaseInputs::from_payload);
        let has_inputs = inputs.is_some();
        let project = KeptProject {
            name: stack.to_owned(),
            source: ReleaseSource::clone(&release.source),
            inputs: inputs.unwrap_or_default(),
        };
        let namespace = state.namespace_of(&format!("{stack}_")).to_owned();
        let mut shared_networks = state
            .namespace(&namespace)
            .map_or_else(Vec::new, |it| it.spec.shared_networks.clone());
        shared_networks.push(NETWORK.to_owned());
        let services = release.services.iter();
        let deployed = Deployed {
            files: project.files(),
            variables: has_inputs.then(|| project.request().environment),
            was_rolled_back: release.was_rolled_back,
            services: services
                .map(|it| state.restorable_spec(release, &it.spec))
                .collect(),
            namespace,
            shared_networks,
        };
        Some(Self {
            number: release.number,
            project,
            deployed,
        })
    }

    /// Returns the stack's current release, if its variables can be changed.
    pub fn with_inputs(state: &State, stack: &str) -> Result<Self, RequestError> {
        let release = state.stack_history(stack).and_then(|it| it.current());
        let release = release.ok_or_else(|| {
            RequestError::NotFound(format!(
                "stack {stack} has no release that is deployed; \"swarmr stack ls\" lists the stacks"
            ))
        })?;
        let kept = Self::of(state, stack, release).filter(Self::has_inputs);
        kept.ok_or_else(|| {
            RequestError::Conflict(format!(
                "release {} of stack {stack} has not kept its variables; change them in the project and deploy \
                 that, or enter them under Redeploy in the web UI",
                release.number
            ))
        })
    }

    pub const fn has_inputs(&self) -> bool {
        self.deployed.variables.is_some()
    }
}

/// Refuses to write `specs` from the files of a release if that would undo a change to one of these
/// services since the stack's current release. Scaling, restarts and rotations do not count.
pub fn check_unchanged(state: &State, stack: &str, specs: &[ServiceSpec]) -> Result<(), String> {
    let Some(release) = release_of_files(state, stack) else {
        return Ok(());
    };
    let settings = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        spec.mode = Mode::default();
        // A rotation changes only the IDs.
        for (kind, reference) in spec
            .container_specs_mut()
            .flat_map(|it| it.written_files_mut())
        {
            kind.set_id(reference, "");
        }
        spec
    };
    for spec in specs.iter().filter(|it| !it.runs_on_copy()) {
        let Some(released) = release.service(&spec.name) else {
            continue;
        };
        let what = match state.service_named(&spec.name) {
            Some(it) if same(&settings(&it.spec), &settings(&released.spec)) => continue,
            Some(_) => "updated or rolled back",
            None => "removed",
        };
        return Err(format!(
            "service {} has been {what} since release {}, and the files of that release would undo this; \
             deploy the project, or return to a release with \"swarmr stack rollback --to\"",
            spec.name, release.number
        ));
    }
    Ok(())
}

/// Returns the release that has applied the current files. A rotation records the services as it finds them.
fn release_of_files<'a>(state: &'a State, stack: &str) -> Option<&'a Release> {
    let history = state.stack_history(stack)?;
    let current = history.current()?;
    let applied = history.releases.iter().rfind(|it| {
        it.number <= current.number
            && !it.is_rotation
            && !it.was_rolled_back
            && it.source == current.source
    });
    Some(applied.unwrap_or(current).as_ref())
}

/// The result of [`change_variables`].
#[derive(Debug)]
pub struct VariablesDeployment {
    pub desired: DesiredStack,
    /// Only its notes, warnings and new images are set.
    pub remarks: ReleasePlan,
}

/// Returns the deployment that changes a stack's variables. It writes nothing.
pub fn change_variables(
    state: &State,
    stack: &str,
    change: &VariableChange,
) -> Result<VariablesDeployment, RequestError> {
    let base = KeptRelease::with_inputs(state, stack)?;
    let mut project = base.project.clone();
    let changed = project.set(&change.values).map_err(RequestError::Invalid)?;
    let (before, _, known) = convert(&base.project, &base)?;
    check_unchanged(state, stack, &before.stack.services).map_err(RequestError::Conflict)?;
    let compared = without_assigned_secrets(&base, change);
    let (mut after, mut source, mut warnings) = convert(&project, &compared)?;
    check_unselected(&after.stack, &project, &base)?;
    check_added(&after.stack, change, &base)?;
    source.git.clone_from(&base.project.source.git);
    warnings.retain(|it| !known.contains(it));
    let mut remarks = ReleasePlan {
        warnings: summarize(&warnings),
        ..ReleasePlan::default()
    };
    let mut pins = released_images(&before.stack, &base);
    for (name, pin) in &change.images {
        pins.entry((String::new(), name.clone()))
            .or_insert_with(|| pin.clone());
    }
    let mut new_images = BTreeSet::new();
    for spec in &mut after.stack.services {
        new_images.extend(pin_images(spec, &pins));
    }
    remarks.new_images = Vec::from_iter(new_images);
    if !changed.is_empty() {
        remarks.notes.push(format!(
            "change {} in the project too: its next deployment brings its own values",
            changed.join(", ")
        ));
    }
    Ok(VariablesDeployment {
        desired: DesiredStack::of(after.stack, source),
        remarks,
    })
}

/// A variable that only this change has put into `.env` is pointless if the Compose files override it.
fn check_added(
    stack: &Stack,
    change: &VariableChange,
    base: &KeptRelease,
) -> Result<(), RequestError> {
    let (names, values) = (base.project.names(), base.project.variables());
    let containers = stack.services.iter().flat_map(ServiceSpec::container_specs);
    let assigned = BTreeSet::from_iter(containers.flat_map(|it| &it.env));
    for (name, value) in &change.values {
        if let Some(value) = value
            && !names.contains(name)
            && !values.contains_key(name)
            && !assigned.contains(&format!("{name}={value}"))
        {
            return Err(RequestError::Invalid(format!(
                "the Compose files give {name} a fixed value; write \"${{{name}}}\" there, and deploy that"
            )));
        }
    }
    Ok(())
}

/// Makes the secrets of the assigned variables count as changed. Their content is then compared with the
/// cluster's, which a rotation may have replaced since the release.
fn without_assigned_secrets(base: &KeptRelease, change: &VariableChange) -> KeptRelease {
    let mut compared = base.clone();
    for (name, variable) in base.project.variables() {
        if variable.is_secret
            && let Some(Some(value)) = change.values.get(&name)
            && variable.values.contains(value)
            && let Some(variables) = &mut compared.deployed.variables
        {
            variables.0.insert(name, format!("not {value}"));
        }
    }
    compared
}

fn convert(
    project: &KeptProject,
    base: &KeptRelease,
) -> Result<(Redeployment, ReleaseSource, Vec<Finding>), RequestError> {
    project.convert(&base.deployed).map_err(|findings| {
        let errors = findings.iter().filter(|it| it.is_error);
        let errors = Vec::from_iter(errors.map(ToString::to_string));
        RequestError::Invalid(format!(
            "cannot deploy the files of release {} again: {}",
            base.number,
            errors.join("; ")
        ))
    })
}

/// The services that a release has left out run from other files, which these must not replace.
fn check_unselected(
    selected: &Stack,
    project: &KeptProject,
    base: &KeptRelease,
) -> Result<(), RequestError> {
    if selected.unselected.is_empty() {
        return Ok(());
    }
    let (before, ..) = convert(&base.project.with_all_services(), base)?;
    let (after, ..) = convert(&project.with_all_services(), base)?;
    let mut changed = after
        .stack
        .services
        .iter()
        .filter(|it| !before.stack.services.contains(it));
    match changed.find(|spec| selected.unselected.iter().any(|it| it.name == spec.name)) {
        Some(spec) => Err(RequestError::Conflict(format!(
            "the change concerns service {}, which release {} has left out; deploy the whole project first",
            spec.name, base.number
        ))),
        None => Ok(()),
    }
}

/// Images by their service and their name in the files. An entry without a service is for any.
type Pins = BTreeMap<(String, String), ImagePin>;

/// Returns what the release has for each image of `written`.
fn released_images(written: &Stack, base: &KeptRelease) -> Pins {
    let mut pins = Pins::new();
    for spec in &written.services {
        let released = base
            .deployed
            .services
            .iter()
            .find(|it| it.name == spec.name);
        let Some(released) = released.filter(|it| it.images().count() == spec.images().count())
        else {
            continue;
        };
        for (name, reference) in spec.images().zip(released.images()) {
            let pin = ImagePin {
                reference: reference.to_owned(),
                platforms: released.task_template.placement().platforms,
            };
            pins.entry((spec.name.clone(), name.to_owned()))
                .or_insert(pin);
        }
    }
    pins
}

/// Returns the names of the images that have no pin.
fn pin_images(spec: &mut ServiceSpec, pins: &Pins) -> Vec<String> {
    let service = spec.name.clone();
    let mut unpinned = Vec::new();
    let mut platforms = Vec::new();
    for (position, image) in spec.images_mut().enumerate() {
        let own = pins.get(&(service.clone(), image.clone()));
        let Some(pin) = own.or_else(|| pins.get(&(String::new(), image.clone()))) else {
            unpinned.push(image.clone());
            continue;
        };
        image.clone_from(&pin.reference);
        if position == 0 {
            platforms.clone_from(&pin.platforms);
        }
    }
    if !platforms.is_empty() && spec.task_template.placement().platforms.is_empty() {
        spec.task_template
            .placement
            .get_or_insert_default()
            .platforms = platforms;
    }
    unpinned
}

impl Planner<'_> {
    /// Describes what becomes of the variables that are changed in the cluster. Returns what the release
    /// stores.
    pub(super) fn plan_inputs(
        &mut self,
        source: &ReleaseSource,
        inputs: Option<ReleaseInputs>,
        specs: &[ServiceSpec],
    ) -> Option<SecretPayload> {
        let state = self.state;
        let inputs = inputs.filter(|_| state.supports(Feature::ReleaseInputs));
        let stored = inputs.as_ref().map(ReleaseInputs::to_payload);
        // A viewer's state has no inputs, so a viewer's plan compares none.
        let Ok(current) = KeptRelease::with_inputs(state, self.stack) else {
            return stored;
        };
        let old = &current.project;
        let new = KeptProject {
            name: self.stack.to_owned(),
            source: source.clone(),
            inputs: inputs.unwrap_or_default(),
        };
        // Even if no spec changes, the next change of a variable must start from these files.
        self.has_new_sources = stored.is_some()
            && !new.source.files.is_empty()
            && !new.has_selection()
            && (!new.says_the_same_as(old) || check_unchanged(state, self.stack, specs).is_err());
        let edited = &old.inputs.edited | &new.inputs.edited;
        if edited.is_empty() {
            return stored;
        }
        let (before, after) = (old.variables(), new.variables());
        for name in &edited {
            let action = match (before.get(name), after.get(name)) {
                (Some(one), Some(other)) if one.values == other.values => continue,
                (None, None) => continue,
                (None, Some(_)) => PlannedAction::Create,
                (Some(_), Some(_)) => PlannedAction::Update,
                (Some(_), None) => PlannedAction::Remove,
            };
            self.describe(action, "variable", name, "");
            if !new.inputs.edited.contains(name) {
                self.preview.warnings.push(format!(
                    "the variable {name} was changed in the cluster, and this deployment undoes that; to keep \
                     the change, make it in the project too"
                ));
            }
        }
        stored
    }
}
