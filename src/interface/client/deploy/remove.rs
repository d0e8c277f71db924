//! Removes a stack's objects. Dependent services are removed before their dependencies.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::Service;

use super::change::{ChangeLog, Verb};
use super::files::{Kind, ListedFile};
use super::objects::{StackObjects, remove_stack_objects};
use super::{DeployError, label_of, stack_services};
use crate::watch::PollTimer;
use crate::{Client, ClientError, api, filters};

/// The default time for the tasks of a removed stack to stop. It exceeds any common grace period.
pub const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The result of removing a stack.
#[derive(Debug)]
pub struct Removed {
    pub services: Vec<Service>,
    /// One for each other object that remains.
    pub errors: Vec<DeployError>,
}

/// Removes a stack's services, and its other objects once the tasks have stopped. Volumes stay. Without a
/// `timeout`, it waits only if the stack has policies.
pub async fn remove_stack(
    client: &Client,
    stack: &str,
    timeout: Option<Duration>,
    keeps_volumes: bool,
    change_log: &mut ChangeLog<'_>,
) -> Result<Removed, DeployError> {
    let services = stack_services(client, stack).await?;
    let filters = filters(&[label_of(stack)]).unwrap_or_default();
    let query = [("filters", filters.as_str())];
    let networks = client.call(api::networks::list().query(&query)).await?;
    let request = api::secrets::list().query(&query).decode_as();
    let mut secrets: Vec<ListedFile> = client.call(request).await?;
    if keeps_volumes && !secrets.is_empty() {
        let kept = irreplaceable_secrets(client, stack, &query).await?;
        secrets.retain(|secret| !kept.contains(&secret.spec.name));
        for name in kept {
            change_log.say(&format!(
                "Keeping secret {name}: it was rotated, and the stack's volumes may need it"
            ));
        }
    }
    let request = api::configs::list().query(&query).decode_as();
    let configs: Vec<ListedFile> = client.call(request).await?;
    // Policies must outlast the tasks that they protect, even with `--detach`.
    let has_policies = StackObjects::of(client, stack).await?.has_policies();
    let timeout = timeout.or(has_policies.then_some(REMOVAL_TIMEOUT));
    // One-off commands would keep the stack's networks and volumes in use.
    let mut one_offs = client.call(api::services::list()).await?;
    one_offs.retain(|job| job.spec.is_one_off() && job.spec.original_stack() == Some(stack));
    remove_services(client, one_offs, timeout, change_log).await?;
    remove_services(client, services.clone(), timeout, change_log).await?;
    let mut errors = Vec::new();
    if let Err(error) = remove_stack_objects(client, stack, change_log).await {
        errors.push(error);
    }
    let mut objects = Vec::new();
    for (kind, files) in [(Kind::Secret, secrets), (Kind::Config, configs)] {
        objects.extend(
            files
                .into_iter()
                .map(|it| (kind.path(), it.id, it.spec.name)),
        );
    }
    objects.extend(
        networks
            .into_iter()
            .filter(|it| it.scope == "swarm")
            .map(|it| ("networks", it.id, it.name)),
    );
    for (kind, id, name) in objects {
        if let Err(error) = remove_object(client, kind, &id, &name, change_log).await {
            errors.push(error);
        }
    }
    Ok(Removed { services, errors })
}

/// Returns the rotated secrets among those that `query` lists, if the stack has volumes. No file of the
/// project has their values.
async fn irreplaceable_secrets(
    client: &Client,
    stack: &str,
    query: &[(&str, &str)],
) -> Result<Vec<String>, ClientError> {
    let mut secrets = client.call(api::secrets::list().query(query)).await?;
    secrets.retain(|secret| secret.swarmr.is_some());
    if !secrets.is_empty() {
        let list = client.call(api::volumes::list()).await?;
        let prefix = format!("{stack}_");
        if !list
            .volumes
            .iter()
            .any(|volume| volume.name.starts_with(&prefix))
        {
            secrets.clear();
        }
    }
    Ok(secrets.into_iter().map(|secret| secret.spec.name).collect())
}

/// Removes one secret, config or network. Succeeds if it no longer exists.
async fn remove_object(
    client: &Client,
    kind: &str,
    id: &str,
    name: &str,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    if change_log.begin(
        Verb::Remove,
        &format!("{} {name}", kind.trim_end_matches('s')),
        "",
    )? {
        ignore_not_found(client.execute(api::collections::remove(kind, id)).await)?;
    }
    Ok(())
}

pub(super) fn ignore_not_found(reply: Result<(), ClientError>) -> Result<(), DeployError> {
    match reply {
        Err(ClientError::Refused { status, .. }) if status.as_u16() == 404 => Ok(()),
        reply => Ok(reply?),
    }
}

/// Removes services in reverse dependency order. After each group, waits up to `timeout` for its tasks
/// to be removed. Does not wait if `timeout` is `None`.
async fn remove_services(
    client: &Client,
    mut services: Vec<Service>,
    timeout: Option<Duration>,
    change_log: &mut ChangeLog<'_>,
) -> Result<(), DeployError> {
    while !services.is_empty() {
        let (now, later) = split_removable(services);
        services = later;
        let mut removed = BTreeSet::new();
        for service in now {
            let id = service.id.to_string();
            if change_log.begin(Verb::Remove, &format!("service {}", service.spec.name), "")? {
                ignore_not_found(client.execute(api::services::remove(&id)).await)?;
                removed.insert(id);
            }
        }
        if let Some(timeout) = timeout {
            wait_for_tasks(client, &removed, timeout).await?;
        }
    }
    Ok(())
}

/// Splits services into those that no other service depends on, and the rest.
fn split_removable(services: Vec<Service>) -> (Vec<Service>, Vec<Service>) {
    let needed: BTreeSet<String> = services
        .iter()
        .filter_map(|service| service.spec.swarmr.as_ref())
        .flat_map(|extension| extension.depends_on.iter().map(|it| it.service.clone()))
        .collect();
    let is_needed = |service: &Service| needed.contains(&service.spec.name);
    if services.iter().all(is_needed) {
        // The daemon rejects dependency cycles. If one exists anyway, remove all services to avoid looping forever.
        return (services, Vec::new());
    }
    services
        .into_iter()
        .partition(|service| !is_needed(service))
}

async fn wait_for_tasks(
    client: &Client,
    services: &BTreeSet<String>,
    timeout: Duration,
) -> Result<(), DeployError> {
    let timer = PollTimer::start();
    let started = tokio::time::Instant::now();
    while !services.is_empty() {
        // The API cannot filter by a removed service.
        let tasks = client.call(api::tasks::list()).await?;
        // Do not wait for tasks on a node that is down: it removes its containers only when it
        // comes back, which may never happen.
        let nodes = client.call(api::nodes::list()).await?;
        let down = nodes.iter().filter(|node| node.is_down());
        let down: BTreeSet<_> = down.map(|node| node.id).collect();
        let left = tasks
            .iter()
            .filter(|task| services.contains(&task.service_id.to_string()))
            .filter(|task| task.node_id.is_none_or(|node| !down.contains(&node)))
            .count();
        if left == 0 {
            break;
        }
        if started.elapsed() >= timeout {
            return Err(DeployError::TimedOut { left });
        }
        timer.tick().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(name: &str, needs: &[&str]) -> Service {
        let needs: Vec<_> = needs.iter().map(|name| json!({"Service": name})).collect();
        serde_json::from_value(json!({
            "ID": "c9p59oes2f3wjhdmms15ynh99", "Version": {"Index": 1},
            "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
            "Spec": {"Name": name, "Swarmr": {"DependsOn": needs}}
        }))
        .unwrap()
    }

    #[test]
    fn dependents_are_removed_first() {
        let mut left = vec![
            service("db", &[]),
            service("api", &["db"]),
            service("web", &["api", "db"]),
        ];
        let mut order = Vec::new();
        while !left.is_empty() {
            let (now, later) = split_removable(left);
            order.extend(now.iter().map(|service| service.spec.name.clone()));
            left = later;
        }
        assert_eq!(order, ["web", "api", "db"]);
        let cycle = vec![service("a", &["b"]), service("b", &["a"])];
        assert_eq!(split_removable(cycle).0.len(), 2);
    }
}
