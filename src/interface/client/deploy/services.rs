//! Creates the services of a stack, or updates those that differ from the Compose files.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::Service;
use swarmr_api_types::format::word;
use swarmr_api_types::job::RunState;
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::service::{HoldReason, Settled, UpdateStatus};
use swarmr_compose::compare::{comparable, summarize_changes, with_network_names};
use swarmr_compose::same;
use swarmr_spec::extension::ContainerRef;
use swarmr_spec::namespace::{DEFAULT, has_prefix};
use swarmr_spec::{ServiceSpec, validate};

use super::DeployError;
use super::change::{ChangeLog, DeployMode, Verb};

use super::objects::list;
use super::remove::remove_services;
use super::routes::{Handover, remove_routes};
use crate::{Client, Edit, api};

/// A deployed service whose convergence the caller can wait for.
#[derive(Debug)]
pub struct DeployedService {
    pub id: String,
    pub name: String,
    /// The update status from before the deployment, which the caller ignores while waiting. `None`
    /// if no status is to be ignored.
    pub before: Option<Option<UpdateStatus>>,
    /// The service had already converged and was not changed, so there is nothing to wait for.
    pub is_converged: bool,
}

/// Creates or updates services, each through its own client, in an order in which routes and ports can move
/// between them. `existing` holds the deployed services. Those in `obsolete` are about to be
/// removed, so they give up routes too. One that holds a port that is needed is removed at once. `networks` maps network IDs to names.
pub async fn deploy_services(
    pending: Vec<(ServiceSpec, &Client)>,
    existing: &[Service],
    obsolete: &[Service],
    networks: &BTreeMap<String, String>,
    change_log: &mut ChangeLog<'_>,
) -> Result<Vec<DeployedService>, DeployError> {
    deploy_all(
        pending,
        existing,
        obsolete,
        networks,
        Unchanged::Keep,
        change_log,
    )
    .await
}

/// What happens to a service whose spec does not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unchanged {
    Keep,
    RetryIfFailed,
}

/// Like [`deploy_services`].
pub(super) async fn deploy_all(
    mut pending: Vec<(ServiceSpec, &Client)>,
    existing: &[Service],
    obsolete: &[Service],
    networks: &BTreeMap<String, String>,
    unchanged: Unchanged,
    change_log: &mut ChangeLog<'_>,
) -> Result<Vec<DeployedService>, DeployError> {
    let by_name = |service: &Service| (service.spec.name.clone(), service.clone());
    let mut current: BTreeMap<String, Service> = existing.iter().map(by_name).collect();
    let desired = pending.iter().map(|(spec, _)| spec);
    let mut handover = Handover::new(desired, existing, obsolete);
    let mut deployed = Vec::new();
    while !pending.is_empty() {
        let names: BTreeSet<&str> = pending.iter().map(|(spec, _)| spec.name.as_str()).collect();
        let is_ready = |spec: &ServiceSpec| !depends_on_pending(spec, &names, &current);
        let next = pending.iter().position(|(spec, _)| {
            is_ready(spec)
                && handover.has_no_conflicts(spec)
                && !needs_port_of_pending(spec, &names, &current)
        });
        let next = next.or_else(|| pending.iter().position(|(spec, _)| is_ready(spec)));
        let (spec, client) = pending.remove(next.unwrap_or(0));
        let port_holders = obsolete.iter().filter(|it| shares_a_port(&it.spec, &spec));
        let port_holders = port_holders.filter_map(|it| current.remove(&it.spec.name));
        remove_services(client, port_holders.collect(), None, change_log).await?;
        for (name, conflicting) in handover.take_for(&spec) {
            let Some(holder) = current.get_mut(&name) else {
                continue;
            };
            let mut without = with_network_names(&holder.spec, networks);
            remove_routes(&mut without, &conflicting);
            let updated =
                place(client, without.clone(), Some(holder), networks, change_log).await?;
            match change_log.mode {
                DeployMode::DryRun => holder.spec = without.into(),
                DeployMode::Apply => {
                    let service_status = holder.service_status;
                    *holder = client.call(api::services::inspect(&updated.id)).await?;
                    holder.service_status = service_status;
                }
            }
        }
        let previous = current.get(&spec.name);
        let changes = change_log.changes;
        let mut deployed_service = place(client, spec, previous, networks, change_log).await?;
        if unchanged == Unchanged::RetryIfFailed && change_log.changes == changes {
            retry_if_failed(client, &mut deployed_service, change_log).await?;
        }
        deployed.push(deployed_service);
    }
    Ok(deployed)
}

/// Returns whether a service must be written after one of `pending`. Otherwise it would find the previous
/// release of that dependency, or none, and go ahead. A first deployment needs no order.
fn depends_on_pending(
    spec: &ServiceSpec,
    pending: &BTreeSet<&str>,
    existing: &BTreeMap<String, Service>,
) -> bool {
    let mut dependencies = spec.swarmr.iter().flat_map(|it| &it.depends_on);
    dependencies.any(|it| {
        pending.contains(it.service.as_str())
            && (existing.contains_key(&it.service) || existing.contains_key(&spec.name))
    })
}

/// Returns whether a service takes over a port that one of `pending` has yet to give up.
fn needs_port_of_pending(
    spec: &ServiceSpec,
    pending: &BTreeSet<&str>,
    existing: &BTreeMap<String, Service>,
) -> bool {
    let mut others = pending.iter().filter(|name| **name != spec.name);
    !spec.ports().is_empty()
        && others.any(|name| {
            existing
                .get(*name)
                .is_some_and(|it| shares_a_port(&it.spec, spec))
        })
}

/// Returns whether two services publish the same port, as after a rename.
pub(super) fn shares_a_port(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let mut published = one.ports().iter().filter(|it| it.published_port != 0);
    published.any(|port| {
        let mut others = other.ports().iter();
        others.any(|it| it.published_port == port.published_port && it.protocol == port.protocol)
    })
}

/// Creates or updates one service. `networks` maps network IDs to names.
pub async fn place(
    client: &Client,
    spec: ServiceSpec,
    existing: Option<&Service>,
    networks: &BTreeMap<String, String>,
    change_log: &mut ChangeLog<'_>,
) -> Result<DeployedService, DeployError> {
    let name = spec.name.clone();
    let what = format!("service {name}");
    let Some(existing) = existing else {
        let mut id = String::new();
        if change_log.begin(Verb::Create, &what, "")? {
            let created = client.call(api::services::create().json(&spec)).await?;
            warn(change_log, &spec, &created.warnings);
            id = created.id;
        }
        return Ok(DeployedService {
            id,
            name,
            before: None,
            is_converged: false,
        });
    };
    let mut deployed = DeployedService {
        id: existing.id.to_string(),
        name: name.clone(),
        before: Some(existing.update_status.clone()),
        is_converged: false,
    };
    let mut edit = Edit::new(&deployed.id, existing.clone());
    for attempt in 1.. {
        let (old, mut new) = comparable(&spec, &edit.current.spec, networks);
        let resources = |container: ContainerRef<'_>| {
            (
                container.limits().cloned(),
                container.reservations().cloned(),
            )
        };
        if !old
            .containers()
            .map(resources)
            .eq(new.containers().map(resources))
        {
            apply_namespace_defaults(client, &mut new).await?;
        }
        if same(&old, &new) {
            // If an update is in progress, another client started it. The caller must still wait
            // for its outcome.
            deployed.before = deployed
                .before
                .filter(|before| !is_in_progress(before.as_ref()));
            deployed.is_converged = is_converged(existing);
            return Ok(deployed);
        }
        if attempt == 1 && !change_log.begin(Verb::Update, &what, &summarize_changes(&old, &new))? {
            break;
        }
        if let Some(updated) = edit.try_write(client, &new, &[]).await? {
            warn(change_log, &spec, &updated.warnings.unwrap_or_default());
            break;
        }
    }
    Ok(deployed)
}

/// Fills in the default resources that the daemon would add, so that they do not count as a change.
async fn apply_namespace_defaults(
    client: &Client,
    spec: &mut ServiceSpec,
) -> Result<(), DeployError> {
    let all: Vec<Namespace> = list(client, ObjectKind::Namespace).await?;
    let matching = all.iter().find(|it| has_prefix(&it.spec.name, &spec.name));
    if let Some(namespace) = matching.or_else(|| all.iter().find(|it| it.spec.name == DEFAULT)) {
        namespace.spec.apply_defaults(spec);
    }
    Ok(())
}

fn is_in_progress(update: Option<&UpdateStatus>) -> bool {
    update.is_some_and(|update| !word(&update.state).ends_with("completed"))
}

/// Returns whether the service has converged. An unchanged job counts as converged, unless
/// [`retry_if_failed`] finds that it is running or has failed.
fn is_converged(service: &Service) -> bool {
    let status = service.service_status.unwrap_or_default();
    let all_run = status.running_tasks >= status.expected_tasks();
    service.spec.mode.is_job() || (all_run && !is_in_progress(service.update_status.as_ref()))
}

fn warn(change_log: &ChangeLog<'_>, spec: &ServiceSpec, warnings: &[String]) {
    // Skip validation warnings, which the Compose loader has already reported with their file and
    // line.
    let known: Vec<String> = validate::warnings(spec)
        .iter()
        .map(ToString::to_string)
        .collect();
    for warning in warnings.iter().filter(|it| !known.contains(it)) {
        change_log.say(&format!("warning: {}: {warning}", spec.name));
    }
}

/// Runs a failed job or run-once service again, or resumes an update that a failure has paused. Makes the
/// caller wait for that, and for a job that is still running.
pub(super) async fn retry_if_failed(
    client: &Client,
    deployed: &mut DeployedService,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    let id = deployed.id.as_str();
    let inspect = api::services::inspect(id).query(&[("settled", "true")]);
    let service = client.call(inspect).await?;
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
        change_log.say(&format!(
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
                api::services::run(id).decode_as::<()>(),
                "its last run failed, so it runs again",
            ),
            state => {
                deployed.is_converged = state != Some(RunState::Running);
                return Ok(());
            }
        }
    } else if service.swarmr.settled == Some(Settled::Failed) {
        deployed.before = Some(service.update_status);
        (
            api::services::restart(id),
            "it has failed, so it runs again",
        )
    } else if is_paused {
        deployed.before = None;
        (
            api::services::resume(id),
            "its update has failed, so it is tried again",
        )
    } else {
        return Ok(());
    };
    deployed.is_converged = false;
    if change_log.begin(Verb::Update, &format!("service {}", deployed.name), detail)? {
        client.execute(request).await?;
    }
    Ok(())
}
