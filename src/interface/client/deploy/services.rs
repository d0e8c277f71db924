//! Creates a single service, or updates it if it differs from its spec.

use std::collections::BTreeMap;

use swarmr_api_types::Service;
use swarmr_api_types::format::word;
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::service::UpdateStatus;
use swarmr_compose::compare::{comparable, summarize_changes};
use swarmr_compose::same;
use swarmr_spec::extension::ContainerRef;
use swarmr_spec::namespace::{DEFAULT, has_prefix};
use swarmr_spec::{ServiceSpec, validate};

use super::DeployError;
use super::change::{ChangeLog, Verb};

use super::objects::list;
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

/// Returns whether the service has converged. An unchanged job counts as converged.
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
