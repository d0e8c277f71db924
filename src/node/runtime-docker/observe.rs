//! Converts the engine's responses to the agent's types.

use std::collections::BTreeMap;

use bollard::models::{
    ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, ContainerSummary,
    ContainerSummaryStateEnum, EventMessage, GenericResourcesInner, HealthStatusEnum, SystemInfo,
};
use swarmr_runtime::{
    ContainerSetup, ContainerView, EngineVolume, EventKind, Health, LABEL_TASK, ListedContainer,
    Phase, RuntimeEvent,
};
use swarmr_spec::Timestamp;
use swarmr_spec::generic::GenericResource;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;

/// The number of consecutive failures after which the engine reports a container as unhealthy.
const DEFAULT_HEALTH_RETRIES: i64 = 3;

pub(crate) fn view(found: ContainerInspectResponse) -> ContainerView {
    let setup = Box::new(setup(&found));
    let state = found.state.unwrap_or_default();
    let networks = found
        .network_settings
        .and_then(|settings| settings.networks)
        .unwrap_or_default();
    let addresses = networks
        .into_iter()
        .filter_map(|(name, endpoint)| {
            let requested = endpoint.ipam_config.and_then(|ipam| ipam.ipv4_address);
            // A container that is not running has only its requested address.
            let address = endpoint.ip_address.filter(|address| !address.is_empty());
            Some((name, address.or(requested)?.parse().ok()?))
        })
        .collect();
    let check = found.config.as_ref().and_then(|it| it.healthcheck.as_ref());
    let retries = check.and_then(|check| check.retries).filter(|it| *it > 0);
    ContainerView {
        id: found.id.unwrap_or_default(),
        name: bare_name(found.name.unwrap_or_default()),
        labels: found
            .config
            .and_then(|config| config.labels)
            .unwrap_or_default()
            .into_iter()
            .collect(),
        pid: state.pid.unwrap_or_default(),
        phase: phase(state, retries.unwrap_or(DEFAULT_HEALTH_RETRIES)),
        addresses,
        setup,
    }
}

fn setup(found: &ContainerInspectResponse) -> ContainerSetup {
    let config = found.config.as_ref();
    let requested = found.host_config.iter().flat_map(|it| &it.mounts).flatten();
    let named: Vec<&String> = requested.flat_map(|mount| &mount.source).collect();
    let anonymous = found.mounts.iter().flatten().filter_map(|mount| {
        let name = mount.name.as_ref().filter(|name| !named.contains(name))?;
        let path = mount.destination.clone()?;
        let volume = EngineVolume::local(name);
        volume.is_anonymous().then_some((path, volume.name))
    });
    let started_at = found.state.as_ref().and_then(|it| it.started_at.as_deref());
    let time = |text: Option<&str>| -> Timestamp {
        text.and_then(|it| it.parse().ok()).unwrap_or_default()
    };
    ContainerSetup {
        hostname: config
            .and_then(|it| it.hostname.clone())
            .unwrap_or_default(),
        image_volumes: config.and_then(|it| it.volumes.clone()).unwrap_or_default(),
        anonymous_volumes: anonymous.collect(),
        created_at: time(found.created.as_deref()),
        started_at: time(started_at),
    }
}

pub(crate) fn bare_name(name: String) -> String {
    match name.strip_prefix('/') {
        Some(bare) => bare.to_owned(),
        None => name,
    }
}

fn phase(state: ContainerState, health_retries: i64) -> Phase {
    use ContainerStateStatusEnum::{CREATED, EMPTY, PAUSED, RESTARTING, RUNNING, STOPPING};
    match state.status {
        None | Some(EMPTY | CREATED) => Phase::Created,
        Some(RUNNING | PAUSED | RESTARTING | STOPPING) => {
            Phase::Running(health(&state, health_retries))
        }
        Some(_) => Phase::Exited {
            code: state.exit_code.unwrap_or_default(),
            out_of_memory: state.oom_killed.unwrap_or_default(),
            error: state.error.unwrap_or_default(),
        },
    }
}

fn health(state: &ContainerState, retries: i64) -> Health {
    let failures = state.health.as_ref().and_then(failed_checks);
    match state.health.as_ref().and_then(|health| health.status) {
        None | Some(HealthStatusEnum::EMPTY | HealthStatusEnum::NONE) => Health::Unchecked,
        Some(HealthStatusEnum::STARTING) => Health::Starting,
        Some(HealthStatusEnum::HEALTHY) => Health::Healthy,
        // The engine reports a container as unhealthy from when it is paused until its next check
        // passes, although none has failed.
        Some(HealthStatusEnum::UNHEALTHY) if failures.is_some_and(|it| it < retries) => {
            Health::Starting
        }
        Some(HealthStatusEnum::UNHEALTHY) => Health::Unhealthy,
    }
}

/// Returns the number of consecutive failed checks, without those that the runtime refused to run
/// because a snapshot had frozen the container.
fn failed_checks(health: &bollard::models::Health) -> Option<i64> {
    let streak = health.failing_streak?;
    let latest = health.log.iter().flatten().rev();
    let outputs = latest
        .take(usize::try_from(streak).ok()?)
        .filter_map(|check| check.output.as_deref());
    let refused = outputs.filter(|it| it.starts_with("OCI runtime") && it.contains("paused"));
    Some(streak - refused.count() as i64)
}

pub(crate) fn listed(found: ContainerSummary) -> ListedContainer {
    use ContainerSummaryStateEnum::{PAUSED, RESTARTING, RUNNING};
    let labels = found.labels.unwrap_or_default();
    ListedContainer {
        id: found.id.unwrap_or_default(),
        name: bare_name(
            found
                .names
                .and_then(|names| names.into_iter().next())
                .unwrap_or_default(),
        ),
        task: labels.get(LABEL_TASK).and_then(|task| task.parse().ok()),
        running: matches!(found.state, Some(RUNNING | PAUSED | RESTARTING)),
    }
}

/// Converts an engine event. Returns `None` for events that do not affect a task's state.
pub(crate) fn event(message: EventMessage) -> Option<RuntimeEvent> {
    let kind = match message.action.as_deref()? {
        "start" => EventKind::Started,
        "kill" => EventKind::Signalled,
        "die" => EventKind::Exited,
        "destroy" => EventKind::Removed,
        "pause" => EventKind::Paused,
        "unpause" => EventKind::Unpaused,
        action if action.starts_with("health_status") => EventKind::HealthChanged,
        _ => return None,
    };
    let actor = message.actor?;
    let task = actor
        .attributes
        .as_ref()
        .and_then(|attributes| attributes.get(LABEL_TASK)?.parse().ok());
    Some(RuntimeEvent {
        container: actor.id?,
        task,
        kind,
    })
}

pub(crate) fn description(info: SystemInfo) -> NodeDescription {
    let plugins = info.plugins.unwrap_or_default();
    let kinds = [
        ("Log", plugins.log),
        ("Network", plugins.network),
        ("Volume", plugins.volume),
    ];
    let generic = info.generic_resources.unwrap_or_default();
    NodeDescription {
        generic_resources: generic.into_iter().filter_map(resource).collect(),
        tunnel: None,
        certificate: None,
        release: Some(Release::of_this_program()),
        start: 0,
        condition: Condition::default(),
        host_network: HostNetwork::default(),
        engine_dns: Vec::new(),
        volumes: None,
        deleted_volumes: Default::default(),
        anonymous_volumes: Vec::new(),
        devices: Vec::new(),
        hostname: String::new(),
        architecture: info.architecture.unwrap_or_default(),
        os: info.os_type.unwrap_or_default(),
        nano_cpus: info.ncpu.unwrap_or_default().saturating_mul(1_000_000_000),
        memory_bytes: info.mem_total.unwrap_or_default(),
        engine_version: info.server_version.unwrap_or_default(),
        engine_labels: info
            .labels
            .unwrap_or_default()
            .iter()
            .map(|label| label.split_once('=').unwrap_or((label, "")))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect::<BTreeMap<String, String>>(),
        plugins: kinds
            .into_iter()
            .flat_map(|(kind, names)| {
                let names = names.unwrap_or_default().into_iter();
                names.map(move |name| (kind.to_owned(), name))
            })
            .collect(),
    }
}

fn resource(inner: GenericResourcesInner) -> Option<GenericResource> {
    let counted = inner.discrete_resource_spec.map(|spec| {
        GenericResource::discrete(
            &spec.kind.unwrap_or_default(),
            spec.value.unwrap_or_default(),
        )
    });
    let named = inner.named_resource_spec.map(|spec| {
        GenericResource::named(
            &spec.kind.unwrap_or_default(),
            &spec.value.unwrap_or_default(),
        )
    });
    counted.or(named)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_check_that_met_a_frozen_container_has_not_failed() {
        let refused = "OCI runtime exec failed: exec failed: cannot exec in a paused container";
        for (outputs, expected) in [
            (["no response", refused], Health::Starting),
            ([refused, "no response"], Health::Unhealthy),
        ] {
            let log = outputs.map(|output| json!({"Output": output}));
            let inspected = json!({
                "Config": {"Healthcheck": {"Retries": 1}},
                "State": {
                    "Status": "running",
                    "Health": {"Status": "unhealthy", "FailingStreak": 1, "Log": log},
                },
            });
            let found = view(serde_json::from_value(inspected).unwrap());
            assert_eq!(found.phase, Phase::Running(expected), "{outputs:?}");
        }
    }

    #[test]
    fn a_container_is_unhealthy_only_after_enough_failed_checks() {
        for (status, retries, failures, expected) in [
            ("paused", 0, 0, Health::Starting),
            ("running", 0, 2, Health::Starting),
            ("running", 0, 3, Health::Unhealthy),
            ("paused", 1, 1, Health::Unhealthy),
        ] {
            let inspected = json!({
                "Config": {"Healthcheck": {"Retries": retries}},
                "State": {
                    "Status": status,
                    "Health": {"Status": "unhealthy", "FailingStreak": failures},
                },
            });
            let found = view(serde_json::from_value(inspected.clone()).unwrap());
            assert_eq!(found.phase, Phase::Running(expected), "{inspected}");
        }
    }
}
