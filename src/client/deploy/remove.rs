//! Takes away what a stack has no more: whoever depends on others goes first.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::{Node, Service, Task};

use super::DeployError;
use super::change::{Journal, Verb};
use crate::{Client, ClientError, target};

const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Removes one secret, config or network; one that is gone already is no failure.
pub async fn remove_object(
    client: &Client,
    kind: &str,
    id: &str,
    name: &str,
    journal: &mut Journal<'_>,
) -> Result<(), DeployError> {
    if journal.begin(
        Verb::Remove,
        &format!("{} {name}", kind.trim_end_matches('s')),
        "",
    )? {
        gone(client.delete(&target(&[kind, id], &[])).await)?;
    }
    Ok(())
}

fn gone(answer: Result<(), ClientError>) -> Result<(), DeployError> {
    match answer {
        Err(ClientError::Refused { status, .. }) if status.as_u16() == 404 => Ok(()),
        answer => Ok(answer?),
    }
}

/// Removes services, those that others depend on last, and waits in between and at the end until their
/// tasks are gone; with no `patience` it does not wait.
pub async fn remove_services(
    client: &Client,
    mut services: Vec<Service>,
    patience: Option<Duration>,
    journal: &mut Journal<'_>,
) -> Result<(), DeployError> {
    while !services.is_empty() {
        let (now, later) = first_to_go(services);
        services = later;
        let mut removed = BTreeSet::new();
        for service in now {
            let id = service.id.to_string();
            if journal.begin(Verb::Remove, &format!("service {}", service.spec.name), "")? {
                gone(client.delete(&target(&["services", &id], &[])).await)?;
                removed.insert(id);
            }
        }
        if let Some(patience) = patience {
            wait_for_tasks(client, &removed, patience).await?;
        }
    }
    Ok(())
}

/// Those on which none of the others depends, and the others.
fn first_to_go(services: Vec<Service>) -> (Vec<Service>, Vec<Service>) {
    let needed: BTreeSet<String> = services
        .iter()
        .filter_map(|service| service.spec.swarmr.as_ref())
        .flat_map(|extension| extension.depends_on.iter().map(|it| it.service.clone()))
        .collect();
    let is_needed = |service: &Service| needed.contains(&service.spec.name);
    if services.iter().all(is_needed) {
        // The daemon refuses circles; were there one, nobody would ever go.
        return (services, Vec::new());
    }
    services
        .into_iter()
        .partition(|service| !is_needed(service))
}

async fn wait_for_tasks(
    client: &Client,
    services: &BTreeSet<String>,
    patience: Duration,
) -> Result<(), DeployError> {
    let started = tokio::time::Instant::now();
    while !services.is_empty() {
        // There is no filter for services that are gone.
        let tasks: Vec<Task> = client.get(&target(&["tasks"], &[])).await?;
        // A node that is down removes its containers when it returns, which may be never.
        let nodes: Vec<Node> = client.get(&target(&["nodes"], &[])).await?;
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
        if started.elapsed() >= patience {
            return Err(DeployError::Slow { left });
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
    fn who_depends_on_others_goes_first() {
        let mut left = vec![
            service("db", &[]),
            service("api", &["db"]),
            service("web", &["api", "db"]),
        ];
        let mut order = Vec::new();
        while !left.is_empty() {
            let (now, later) = first_to_go(left);
            order.extend(now.iter().map(|service| service.spec.name.clone()));
            left = later;
        }
        assert_eq!(order, ["web", "api", "db"]);
        let circle = vec![service("a", &["b"]), service("b", &["a"])];
        assert_eq!(first_to_go(circle).0.len(), 2);
    }
}
