//! Removes a stack's objects. Dependent services are removed before their dependencies.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::Service;

use super::DeployError;
use super::change::{ChangeLog, Verb};
use crate::{Client, ClientError, api};

const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Removes one secret, config or network. Succeeds if it no longer exists.
pub async fn remove_object(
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
pub async fn remove_services(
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
        tokio::time::sleep(POLL_PERIOD).await;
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
