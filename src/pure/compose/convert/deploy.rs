//! Converts a service's `deploy` section and the equivalent service-level keys.

use swarmr_spec::generic::GenericResource;
use swarmr_spec::policy::{RestartCondition, UpdateConfig};
use swarmr_spec::service::{
    GlobalMode, Placement, PlacementPreference, Platform, Replicated, ReplicatedJob,
    ResourceRequirements, Resources, SpreadOver,
};
use swarmr_spec::{FailureAction, Mode, RestartPolicy, ServiceSpec, UpdateOrder, parse};

use crate::fields::Fields;

const REPLICAS: &str = "a number of tasks, 0 or more";

#[derive(Clone, Copy, PartialEq)]
enum ModeName {
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

pub(super) fn mode(service: &mut Fields<'_>, deploy: &mut Fields<'_>) -> Mode {
    let words = [
        ("replicated", ModeName::Replicated),
        ("global", ModeName::Global),
        ("replicated-job", ModeName::ReplicatedJob),
        ("global-job", ModeName::GlobalJob),
    ];
    let word = deploy.word("mode", &words).unwrap_or(ModeName::Replicated);
    let scale = service.number("scale", REPLICAS);
    let replicas =
        prefer_deploy_value(deploy.number("replicas", REPLICAS), scale, "scale", service);
    if replicas.is_some() && matches!(word, ModeName::Global | ModeName::GlobalJob) {
        deploy.error("\"replicas\" applies only to the modes replicated and replicated-job: a global service has one task \
         per node");
    }
    match word {
        ModeName::Replicated => Mode::Replicated(Replicated { replicas }),
        ModeName::Global => Mode::Global(GlobalMode {}),
        ModeName::GlobalJob => Mode::GlobalJob(GlobalMode {}),
        ModeName::ReplicatedJob => Mode::ReplicatedJob(ReplicatedJob {
            max_concurrent: replicas,
            total_completions: replicas,
        }),
    }
}

pub(super) fn update_config(deploy: &mut Fields<'_>, key: &'static str) -> Option<UpdateConfig> {
    let mut fields = deploy.inner(key)?;
    let actions = [
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
        ("rollback", FailureAction::Rollback),
    ];
    let orders = [
        ("stop-first", UpdateOrder::StopFirst),
        ("start-first", UpdateOrder::StartFirst),
    ];
    let config = UpdateConfig {
        parallelism: fields
            .number("parallelism", "a number of tasks; 0 is all at once")
            .unwrap_or(1),
        delay: fields.duration("delay").unwrap_or_default(),
        failure_action: fields.word("failure_action", &actions),
        monitor: fields.duration("monitor"),
        max_failure_ratio: fields
            .amount("max_failure_ratio", parse::ratio)
            .unwrap_or(0.0),
        order: fields.word("order", &orders),
    };
    if key == "rollback_config" && config.failure_action == Some(FailureAction::Rollback) {
        fields.warn("failure_action: a rollback cannot be rolled back, and pauses if it fails");
    }
    fields.end();
    Some(config)
}

pub(super) fn restart_policy(
    service: &mut Fields<'_>,
    deploy: &mut Fields<'_>,
) -> Option<RestartPolicy> {
    let plain = service.unless_empty("restart").parsed("restart", restart);
    let Some(mut fields) = deploy.inner("restart_policy") else {
        return plain;
    };
    let conditions = [
        ("none", RestartCondition::None),
        ("on-failure", RestartCondition::OnFailure),
        ("any", RestartCondition::Any),
        ("no", RestartCondition::None),
        ("always", RestartCondition::Any),
        ("unless-stopped", RestartCondition::Any),
    ];
    let policy = RestartPolicy {
        condition: fields.word("condition", &conditions),
        delay: fields.duration("delay"),
        max_attempts: fields.number("max_attempts", "a number; 0 is no limit"),
        window: fields.duration("window"),
    };
    fields.end();
    Some(policy)
}

/// Applies Compose's default restart policy, `no`, to a job.
pub(super) fn run_once(spec: &mut ServiceSpec, service: &Fields<'_>) {
    if matches!(spec.mode, Mode::ReplicatedJob(_) | Mode::GlobalJob(_)) {
        return;
    }
    let policy = spec.task_template.restart_policy.get_or_insert_default();
    if *policy.condition.get_or_insert(RestartCondition::None) == RestartCondition::Any
        && spec.declared_kind().is_none()
    {
        service.warn("other services wait for it to complete, but its restart policy runs it again after every exit");
    }
}

/// Parses `restart`: `no`, `always`, `unless-stopped` or `on-failure[:ATTEMPTS]`.
fn restart(text: &str) -> Result<RestartPolicy, String> {
    let (word, attempts) = match text.split_once(':') {
        Some((word, attempts)) => (word, attempts.parse().ok()),
        None => (text, Some(0)),
    };
    let condition = match (word, attempts) {
        // YAML 1.1 parsers turn an unquoted `no` into `false`.
        ("no" | "false", Some(0)) => RestartCondition::None,
        ("always" | "unless-stopped", Some(0)) => RestartCondition::Any,
        ("on-failure", Some(_)) => RestartCondition::OnFailure,
        _ => {
            return Err(format!(
                "expected no, always, unless-stopped or on-failure[:ATTEMPTS], got {text:?}"
            ));
        }
    };
    Ok(RestartPolicy {
        condition: Some(condition),
        max_attempts: attempts.filter(|attempts| *attempts > 0),
        ..RestartPolicy::default()
    })
}

pub(super) fn placement(service: &mut Fields<'_>, deploy: &mut Fields<'_>) -> Placement {
    let mut placement = Placement::default();
    if let Some(mut fields) = deploy.inner("placement") {
        placement.constraints = fields.strings("constraints");
        for mut preference in fields.maps("preferences") {
            if let Some(spread_descriptor) = preference.text("spread") {
                placement.preferences.push(PlacementPreference {
                    spread: Some(SpreadOver { spread_descriptor }),
                });
            }
            preference.end();
        }
        placement.max_replicas = fields
            .number("max_replicas_per_node", "a number of tasks; 0 is no limit")
            .unwrap_or(0);
        fields.end();
    }
    if let Some(platform) = service.unless_empty("platform").text("platform") {
        let mut parts = platform.split('/');
        placement.platforms.push(Platform {
            os: parts.next().unwrap_or_default().to_owned(),
            architecture: parts.next().unwrap_or_default().to_owned(),
        });
    }
    placement
}

/// Converts limits and reservations. `deploy` takes precedence over the service-level keys.
pub(super) fn resources(
    service: &mut Fields<'_>,
    resources: Option<&mut Fields<'_>>,
) -> ResourceRequirements {
    let pids = "a number of processes";
    let mut cpus = None;
    let mut memory = None;
    let mut max_pids = None;
    let mut reserved = None;
    let mut reservations = Resources::default();
    if let Some(resources) = resources {
        if let Some(mut fields) = resources.inner("limits") {
            cpus = fields.amount("cpus", parse::cpus);
            memory = fields.amount("memory", memory_limit);
            max_pids = fields.number::<i64>("pids", pids);
            fields.end();
        }
        if let Some(mut fields) = resources.inner("reservations") {
            reservations.nano_cpus = fields.amount("cpus", parse::cpus).unwrap_or(0);
            reserved = fields.amount("memory", parse::bytes);
            for mut generic in fields.maps("generic_resources") {
                reservations
                    .generic_resources
                    .extend(generic_resource(&mut generic));
                generic.end();
            }
            // The `extension` module has already read the device reservations.
            drop(fields.take("devices"));
            fields.end();
        }
    }
    let cpus = prefer_deploy_value(cpus, service.amount("cpus", parse::cpus), "cpus", service);
    let memory = prefer_deploy_value(
        memory,
        service.amount("mem_limit", memory_limit),
        "mem_limit",
        service,
    );
    let max_pids = prefer_deploy_value(
        max_pids,
        service.number("pids_limit", pids),
        "pids_limit",
        service,
    );
    let plain = service.amount("mem_reservation", parse::bytes);
    reservations.memory_bytes =
        prefer_deploy_value(reserved, plain, "mem_reservation", service).unwrap_or(0);
    // In Compose, -1 means no limit. A service spec uses 0 for that.
    let limits = Resources {
        nano_cpus: cpus.unwrap_or(0),
        memory_bytes: memory.unwrap_or(0).max(0),
        pids: max_pids.unwrap_or(0).max(0),
        ..Resources::default()
    };
    // `memswap_limit` is the total of memory and swap, whereas the spec holds swap alone. 0 selects
    // the engine's default.
    let swap_bytes = service
        .amount("memswap_limit", memory_limit)
        .and_then(|all| match all {
            0 => None,
            -1 => Some(-1),
            _ => Some(all.saturating_sub(limits.memory_bytes).max(0)),
        });
    let some = |amounts: Resources| (amounts != Resources::default()).then_some(amounts);
    ResourceRequirements {
        limits: some(limits),
        reservations: some(reservations),
        swap_bytes,
        memory_swappiness: service.number("mem_swappiness", "a number from 0 to 100"),
    }
}

/// A size, or -1 for no limit.
fn memory_limit(text: &str) -> Result<i64, parse::ParseError> {
    match text {
        "-1" => Ok(-1),
        _ => parse::bytes(text),
    }
}

/// Returns the value from the `deploy` section, or else `plain`, the value of the equivalent
/// service-level `key`. Warns if they conflict.
fn prefer_deploy_value<T: PartialEq>(
    deploy: Option<T>,
    plain: Option<T>,
    key: &str,
    service: &Fields<'_>,
) -> Option<T> {
    if deploy.is_some() && plain.is_some() && deploy != plain {
        service.warn(format!(
            "{key}: ignored, because \"deploy\" sets a different value"
        ));
    }
    deploy.or(plain)
}

fn generic_resource(generic: &mut Fields<'_>) -> Option<GenericResource> {
    let Some(mut fields) = generic.inner("discrete_resource_spec") else {
        generic.error("expected a \"discrete_resource_spec\" with \"kind\" and \"value\"");
        return None;
    };
    let kind = fields.text("kind").unwrap_or_default();
    let value = fields.number("value", "a number").unwrap_or(0);
    fields.end();
    Some(GenericResource::discrete(&kind, value))
}
