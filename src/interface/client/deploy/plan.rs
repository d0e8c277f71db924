//! A release that the cluster plans and carries out. A preview prints the plan, and a deployment applies it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use swarmr_api_types::Service;
use swarmr_api_types::release::{ReleaseStatus, RollbackStatus, StackRelease};
use swarmr_api_types::release_plan::{
    DesiredStack, PlannedAction, ReleaseOptions, ReleasePlan, ReleaseRequest, Rotation,
    VariableChange,
};
use swarmr_compose::{Stack, advice_with_keys};
use swarmr_spec::ServiceSpec;
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::release::{MAX_INPUT_BYTES, MAX_SOURCE_BYTES, ReleaseSource};

use super::change::Verb;
use super::{
    ChangeLog, DeployError, DeployMode, DeployOptions, RollbackError, images, networks, prepare,
    specs_by_name,
};
use crate::{Client, ClientError};

const WITHOUT_FILES: &str = "the release is kept without its Compose files, because they exceed 512 KiB or their inline secrets cannot be removed";
const WITHOUT_INPUTS: &str =
    "the release is kept without its variables and env files, because they exceed 256 KiB";
/// The time between two plans while a node pulls an image. The manager waits too.
const PULL_POLL: Duration = Duration::from_millis(200);

/// The changes of a deployment or a rollback, with the request that applies exactly those.
#[derive(Debug)]
pub struct Plan {
    stack: String,
    request: ReleaseRequest,
    pub preview: ReleasePlan,
    /// The stack's newest release when the plan was made.
    pub newest: Option<StackRelease>,
}

impl Plan {
    /// Plans a deployment. It only reads, and waits for the images that the options have a node pull.
    pub async fn deployment(
        options: &DeployOptions<'_>,
        release_options: &ReleaseOptions,
        mut stack: Stack,
        mut source: ReleaseSource,
        change_log: &ChangeLog<'_>,
    ) -> Result<Self, DeployError> {
        let client = options.client;
        // Read first, so that a release that changes the images that are kept below makes this plan stale.
        let status = client.stack_status(&stack.name).await?;
        let existing = prepare(options, &mut stack, change_log).await?;
        let network_warnings = networks::check(client, &stack.networks).await?;
        let has_files = limit_source(&mut source);
        let inputs = stack
            .inputs
            .take()
            .filter(|_| has_files && status.keeps_inputs);
        let is_too_large = inputs
            .as_ref()
            .is_some_and(|it| JsonSize::of(it).bytes > MAX_INPUT_BYTES);
        let name = stack.name.clone();
        let logins = stack.services.iter().zip(&options.logins);
        let registry_auth = logins
            .filter_map(|(spec, login)| Some((spec.name.clone(), login.clone()?)))
            .collect();
        let desired = DesiredStack {
            registry_auth,
            sharing_services: sharing_services(&stack, &existing),
            inputs: inputs.filter(|_| !is_too_large),
            ..DesiredStack::of(stack, source)
        };
        let request = ReleaseRequest {
            stack: Some(desired),
            rollback: false,
            rotation: None,
            variables: None,
            options: ReleaseOptions {
                prune: options.prunes,
                ..release_options.clone()
            },
        };
        let plan = Self::request(client, name, request, status.newest).await?;
        let mut plan = Self::await_pulls(plan, client, change_log).await?;
        plan.preview.warnings.extend(network_warnings);
        if !has_files && plan.has_changes() {
            plan.preview.warnings.push(WITHOUT_FILES.to_owned());
        }
        if is_too_large && plan.has_changes() {
            plan.preview.warnings.push(WITHOUT_INPUTS.to_owned());
        }
        Ok(plan)
    }

    /// Plans a change of variables, which is rolled back if it fails. `None` unsets one. Like
    /// [`Self::deployment`], it only reads.
    pub async fn variables(
        client: &Client,
        stack: &str,
        values: &BTreeMap<String, Option<String>>,
        options: &ReleaseOptions,
        change_log: &ChangeLog<'_>,
    ) -> Result<Self, DeployError> {
        let status = client.stack_status(stack).await?;
        if status.newest.is_some() && !status.keeps_inputs {
            return Err(DeployError::NoInputs);
        }
        let request = |change: &VariableChange, pull_images| ReleaseRequest {
            variables: Some(change.clone()),
            options: ReleaseOptions {
                always_roll_back: true,
                pull_images,
                ..options.clone()
            },
            ..ReleaseRequest::default()
        };
        let mut change = VariableChange {
            values: values.clone(),
            images: BTreeMap::new(),
        };
        let unpinned = client.plan_release(stack, &request(&change, false)).await?;
        change.images = images::pin_each(client, &unpinned.new_images, change_log).await?;
        let pinned = request(&change, change_log.mode == DeployMode::Apply);
        let plan = Self::request(client, stack.to_owned(), pinned, status.newest).await?;
        Ok(Self::await_pulls(plan, client, change_log).await?)
    }

    async fn await_pulls(
        mut plan: Self,
        client: &Client,
        change_log: &ChangeLog<'_>,
    ) -> Result<Self, ClientError> {
        let mut announced = BTreeSet::new();
        while !plan.preview.pulling.is_empty() {
            for image in plan.preview.pulling {
                if announced.insert(image.clone()) {
                    change_log.note(&format!("pulling image {image}"));
                }
            }
            tokio::time::sleep(PULL_POLL).await;
            // Only applying it must fail if another release has begun meanwhile.
            plan.request.options.after = None;
            plan = Self::request(client, plan.stack, plan.request, plan.newest).await?;
        }
        Ok(plan)
    }

    /// Plans a rollback. It only reads.
    pub async fn rollback(
        client: &Client,
        stack: &str,
        options: &ReleaseOptions,
    ) -> Result<Self, RollbackError> {
        let newest = client.stack_status(stack).await?.newest;
        let request = ReleaseRequest {
            stack: None,
            rollback: true,
            rotation: None,
            variables: None,
            options: ReleaseOptions {
                supersede: true,
                ..options.clone()
            },
        };
        let plan = Self::request(client, stack.to_owned(), request, newest).await?;
        if plan.preview.problems.is_empty() {
            return Ok(plan);
        }
        Err(RollbackError::Impossible {
            stack: plan.stack,
            release: plan.preview.rollback_to.unwrap_or_default(),
            problems: plan.preview.problems,
        })
    }

    /// Plans the restore that `options.restore` selects. It only reads. [`Self::rollback`] and
    /// [`Self::deployment`] take that option too.
    pub async fn restore(
        client: &Client,
        stack: &str,
        options: &ReleaseOptions,
    ) -> Result<Self, ClientError> {
        let newest = client.stack_status(stack).await?.newest;
        let request = ReleaseRequest {
            options: ReleaseOptions {
                supersede: true,
                ..options.clone()
            },
            ..ReleaseRequest::default()
        };
        let mut plan = Self::request(client, stack.to_owned(), request, newest).await?;
        // A duration would select another snapshot later.
        let planned = plan.preview.restore.as_ref();
        if let Some(snapshot) = planned.and_then(|it| it.snapshot.as_ref())
            && let Some(restore) = &mut plan.request.options.restore
        {
            restore.id.clone_from(&snapshot.id);
            restore.time.clear();
        }
        Ok(plan)
    }

    /// Plans the rotation of a secret or config. It only reads.
    pub async fn rotation(
        client: &Client,
        stack: &str,
        rotation: Rotation,
    ) -> Result<Self, ClientError> {
        let newest = client.stack_status(stack).await?.newest;
        let request = ReleaseRequest {
            rotation: Some(rotation),
            ..ReleaseRequest::default()
        };
        Self::request(client, stack.to_owned(), request, newest).await
    }

    async fn request(
        client: &Client,
        stack: String,
        mut request: ReleaseRequest,
        newest: Option<StackRelease>,
    ) -> Result<Self, ClientError> {
        let mut preview = client.plan_release(&stack, &request).await;
        match &mut preview {
            Ok(preview) => {
                for warning in &mut preview.warnings {
                    *warning = advice_with_keys(warning);
                }
            }
            Err(ClientError::Refused { message, .. }) => *message = advice_with_keys(message),
            Err(_) => {}
        }
        let preview = preview?;
        request.options.after = Some(newest.as_ref().map_or(0, |it| it.release));
        request.options.require_snapshot = preview.takes_snapshot;
        request.options.plan_digest = Some(preview.digest.clone());
        Ok(Self {
            stack,
            request,
            preview,
            newest,
        })
    }

    pub fn has_services(&self) -> bool {
        self.request
            .stack
            .as_ref()
            .is_none_or(|it| !it.services.is_empty())
    }

    /// Returns the services of a deployment, with their pinned images.
    pub fn services(&self) -> &[ServiceSpec] {
        self.request
            .stack
            .as_ref()
            .map_or(&[][..], |it| it.services.as_slice())
    }

    /// Returns the registry credentials that a deployment sends for a service.
    pub fn login(&self, service: &str) -> Option<&str> {
        let logins = &self.request.stack.as_ref()?.registry_auth;
        logins.get(service).map(String::as_str)
    }

    pub fn has_changes(&self) -> bool {
        !self.preview.changes.is_empty()
    }

    /// Returns the release that must finish first. The plan is then made again.
    pub fn release_ahead(&self) -> Option<&StackRelease> {
        self.newest
            .as_ref()
            .filter(|it| it.blocks_deployments() && !self.request.options.supersede)
    }

    /// Returns whether the release replaces whatever has not finished.
    pub const fn supersedes(&self) -> bool {
        self.request.options.supersede
    }

    /// Returns the release that is already deploying the same specs, as after an interrupted command.
    pub fn identical_release(&self) -> Option<&StackRelease> {
        let is_same = !self.has_changes() && !self.request.options.always_roll_back;
        self.newest
            .as_ref()
            .filter(|it| is_same && it.in_progress && it.status == ReleaseStatus::Deploying)
    }

    /// Returns whether there is anything to apply or to wait for. Specs that work although their release has
    /// not succeeded get a new one, so that a rollback can return to them.
    pub fn needs_release(&self) -> bool {
        let is_unproven = |it: &StackRelease| {
            it.status != ReleaseStatus::Succeeded && it.rollback != Some(RollbackStatus::Completed)
        };
        self.has_changes()
            || !self.preview.unconverged.is_empty()
            || self.newest.as_ref().is_some_and(is_unproven)
    }

    pub fn report(&self, change_log: &mut ChangeLog<'_>) -> io::Result<()> {
        for warning in &self.preview.warnings {
            change_log.say(&format!("warning: {warning}"));
        }
        for change in &self.preview.changes {
            let verb = match change.action {
                PlannedAction::Create => Verb::Create,
                PlannedAction::Update => Verb::Update,
                PlannedAction::Remove => Verb::Remove,
            };
            change_log.begin(
                verb,
                &format!("{} {}", change.kind, change.name),
                &change.detail,
            )?;
        }
        for note in &self.preview.notes {
            change_log.note(note);
        }
        Ok(())
    }

    /// Begins the release, and returns its number. The error [is stale](ClientError::is_stale) if the plan is.
    pub async fn apply(&self, client: &Client) -> Result<u64, ClientError> {
        client.apply_release(&self.stack, &self.request).await
    }

    /// Like [`Self::apply`], for a plan that replaces data. Returns the ID of its operation.
    pub async fn begin_restore(&self, client: &Client) -> Result<u64, ClientError> {
        client.restore_stack(&self.stack, &self.request).await
    }
}

/// Returns the unselected services that have a volume or a path in common with a new one.
fn sharing_services(stack: &Stack, existing: &[Service]) -> Vec<String> {
    let existing = specs_by_name(existing);
    let is_new = |spec: &&ServiceSpec| !existing.contains_key(spec.name.as_str());
    let mounts = stack
        .services
        .iter()
        .filter(is_new)
        .flat_map(ServiceSpec::mounts);
    let sources = BTreeSet::from_iter(
        mounts
            .map(|mount| &mount.source)
            .filter(|it| !it.is_empty()),
    );
    let shares = |spec: &&ServiceSpec| {
        !is_new(spec) && spec.mounts().any(|mount| sources.contains(&&mount.source))
    };
    let sharing = stack.unselected.iter().filter(shares);
    sharing.map(|spec| spec.name.clone()).collect()
}

/// Drops the files if they are too large to be kept. Returns whether there are any.
fn limit_source(source: &mut ReleaseSource) -> bool {
    if JsonSize::of(source).bytes > MAX_SOURCE_BYTES {
        source.files.clear();
    }
    !source.files.is_empty()
}
