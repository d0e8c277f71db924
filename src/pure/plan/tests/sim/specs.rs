//! Builds service specs from settings such as `replicas=3 image=web:1 delay=5s`.

use std::collections::BTreeMap;

use swarmr_spec::container::{ContainerSpec, Mount};
use swarmr_spec::extension::init::InitContainer;
use swarmr_spec::extension::{
    AffinityRule, Amount, Autoscale, ContainerRole, DisruptionBudget, Extension, Ordered,
    Rebalance, RestartExtension, RollingExtension, Strategy, TaskContainer,
};
use swarmr_spec::policy::{RestartCondition, RestartPolicy, UpdateConfig};
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::{
    EndpointSpec, GlobalMode, LogDriver, NetworkAttachmentConfig, Placement, PlacementPreference,
    Platform, PortConfig, PublishMode, Replicated, ReplicatedJob, ResourceRequirements, Resources,
    SpreadOver,
};
use swarmr_spec::{FailureAction, Mode, Nanos, Schedule, ServiceSpec, UpdateOrder, parse};

use crate::words::{duration, list, number, resource};
use crate::workloads::add_workload;

/// A service's settings so far, with the latest value of each key.
pub(crate) type Settings = BTreeMap<String, String>;

pub(crate) fn spec(name: &str, settings: &Settings) -> ServiceSpec {
    let word = |key: &str| settings.get(key).map(String::as_str);
    let mut spec = ServiceSpec {
        name: name.to_owned(),
        ..ServiceSpec::default()
    };
    spec.mode = match word("mode") {
        Some("global") => Mode::Global(GlobalMode {}),
        Some("global-job") => Mode::GlobalJob(GlobalMode {}),
        Some("replicated-job") => Mode::ReplicatedJob(ReplicatedJob {
            total_completions: word("replicas").map(number),
            max_concurrent: word("concurrent").map(number),
        }),
        _ => Mode::Replicated(Replicated {
            replicas: word("replicas").map(number),
        }),
    };
    let template = &mut spec.task_template;
    template.container_spec.image = word("image").unwrap_or("app:1").to_owned();
    template.container_spec.stop_grace_period = word("grace").map(duration);
    template.force_update = word("force").map_or(0, number);
    template.restart_policy = restart_policy(settings);
    template.placement = placement(settings);
    template.resources = resources(settings);
    template.log_driver = word("log-driver").map(|name| LogDriver {
        name: name.to_owned(),
        ..LogDriver::default()
    });
    template.container_spec.mounts = word("volume-driver").map(volume).into_iter().collect();
    let mounts = word("mount")
        .into_iter()
        .flat_map(|it| it.split(';'))
        .enumerate();
    template
        .container_spec
        .mounts
        .extend(mounts.map(|(number, text)| {
            parse::mount(&format!("dst=/{number},src={text}")).expect("a mount such as data,ro")
        }));
    if let Some(text) = word("replicate") {
        let setting = text.parse().expect("a replication setting");
        template.container_spec.mounts[0].set_replicate(Some(&setting));
    }
    template.networks = word("network")
        .map(|network| NetworkAttachmentConfig {
            target: network.to_owned(),
            ..NetworkAttachmentConfig::default()
        })
        .into_iter()
        .collect();
    spec.labels = word("labels")
        .into_iter()
        .flat_map(list)
        .map(|pair| {
            let (key, value) = pair.split_once(':').expect("KEY:VALUE");
            (key.to_owned(), value.to_owned())
        })
        .collect();
    spec.swarmr = extension(settings);
    spec.endpoint_spec = ports(settings);
    if let Some(dependencies) = word("depends").filter(|it| *it != "none") {
        let parse = |text: &str| text.parse().expect("a dependency such as db:healthy");
        let dependencies = dependencies.split('+').map(parse);
        spec.swarmr.get_or_insert_default().depends_on = dependencies.collect();
    }
    if let Some(images) = word("init").filter(|it| *it != "none") {
        let named = |(index, image): (usize, &str)| InitContainer {
            name: format!("i{}", index + 1),
            image: image.to_owned(),
            ..InitContainer::default()
        };
        let inits = images.split('+').enumerate().map(named);
        spec.swarmr.get_or_insert_default().init_containers = inits.collect();
    }
    if word("rebalance") == Some("auto") {
        spec.swarmr.get_or_insert_default().rebalance = Some(Rebalance::Auto);
    }
    if let Some(setting) = word("replace-after") {
        spec.swarmr.get_or_insert_default().replace_after =
            Some(setting.parse().expect("a duration or never"));
    }
    if word("strict") == Some("yes") {
        spec.swarmr.get_or_insert_default().strict_single = true;
    }
    spec.update_config = update_config(settings, "");
    spec.rollback_config = update_config(settings, "rollback-");
    add_workload(&mut spec, settings);
    spec
}

fn resources(settings: &Settings) -> Option<ResourceRequirements> {
    let reservations = Resources {
        nano_cpus: settings.get("cpus").map_or(0, |it| units(it)) * 1_000_000_000,
        memory_bytes: settings.get("memory").map_or(0, |it| units(it)) << 30,
        generic_resources: settings
            .get("generic")
            .into_iter()
            .flat_map(|it| list(it))
            .map(resource)
            .collect(),
        ..Resources::default()
    };
    (reservations != Resources::default()).then_some(ResourceRequirements {
        reservations: Some(reservations),
        ..ResourceRequirements::default()
    })
}

fn units(text: &str) -> i64 {
    i64::try_from(number(text)).unwrap_or(0)
}

fn volume(driver: &str) -> Mount {
    let options = serde_json::json!({"DriverConfig": {"Name": driver}});
    Mount {
        target: "/data".to_owned(),
        options: [("VolumeOptions".to_owned(), options)].into(),
        ..Mount::default()
    }
}

/// Parses rules such as `near=app:db,topology:node.labels.zone,preferred`, separated by `;`.
fn rules(settings: &Settings, key: &str) -> Vec<AffinityRule> {
    let rules = settings.get(key).into_iter().flat_map(|it| it.split(';'));
    rules
        .filter(|text| !text.is_empty())
        .map(|text| parse::affinity(&text.replace(':', "=")).expect("a rule"))
        .collect()
}

/// `cron` has `_` for spaces: `cron=*/5_*_*_*_*`.
fn schedule(settings: &Settings) -> Option<Schedule> {
    let setting = |key: &str| settings.get(key).map(String::as_str);
    setting("cron").map(|cron| Schedule {
        cron: cron.replace('_', " "),
        time_zone: setting("zone").unwrap_or_default().to_owned(),
        concurrency: match setting("concurrency") {
            Some("allow") => Concurrency::Allow,
            Some("replace") => Concurrency::Replace,
            _ => Concurrency::Forbid,
        },
        missed_window: setting("missed-window").map(duration),
        history_runs: setting("runs").map(number),
        suspended: setting("suspended") == Some("yes"),
        ..Schedule::default()
    })
}

/// Uses the command-line syntax. In `autoscale-schedule`, `_` stands for a space and `;` separates
/// schedules.
fn autoscale(settings: &Settings) -> Option<Autoscale> {
    let text = settings.get("autoscale")?;
    let mut autoscale = parse::autoscale(text, None).expect("settings")?;
    let schedules = settings.get("autoscale-schedule").into_iter();
    let schedules = schedules.flat_map(|it| it.split(';'));
    autoscale.schedules = schedules
        .map(|text| parse::autoscale_schedule(&text.replace('_', " ")).expect("a schedule"))
        .collect();
    Some(autoscale)
}

/// Builds swarmr's extension from settings such as `deadline=10m rollback-deadline=1m
/// steps=10%,50%:5m step-delay=1m max-delay=1m backoff=2 reset=10m revisions=5 device=… gpus=…
/// autoscale=max=9,cpu=60% route=web.test=80 steps-by=requests max-error-rate=5% surge=25%
/// unavailable=1 recreate=yes ordered=yes|parallel partition=2 min-available=2 max-unavailable=1
/// tolerate=gpu priority=10 preempt=no containers=init:2,sidecar:1`.
fn extension(settings: &Settings) -> Option<Extension> {
    let setting = |key: &str| settings.get(key).map(String::as_str);
    let update = RollingExtension {
        progress_deadline: setting("deadline").map(duration),
        steps: setting("steps")
            .into_iter()
            .flat_map(|steps| steps.split(','))
            .map(|step| step.parse().expect("a step such as 10%"))
            .collect(),
        step_delay: setting("step-delay").map(duration),
        steps_by: setting("steps-by")
            .map(|unit| unit.parse().expect("tasks or requests"))
            .unwrap_or_default(),
        max_error_rate: setting("max-error-rate")
            .map(|rate| parse::error_rate(rate).expect("a rate")),
        max_surge: amount(settings, "surge"),
        max_unavailable: amount(settings, "unavailable"),
        recreate: setting("recreate") == Some("yes"),
        ..RollingExtension::default()
    };
    let rollback = RollingExtension {
        progress_deadline: setting("rollback-deadline").map(duration),
        ..RollingExtension::default()
    };
    let restart = RestartExtension {
        max_delay: setting("max-delay").map(duration),
        backoff: setting("backoff").map(|factor| factor.parse().expect("a factor such as 2")),
        reset: setting("reset").map(duration),
        ..RestartExtension::default()
    };
    let all = |key: &str| settings.get(key).into_iter().flat_map(|it| list(it));
    let extension = Extension {
        devices: all("device")
            .map(|text| parse::device(text).expect("a device"))
            .collect(),
        device_requests: settings
            .get("gpus")
            .map(|text| parse::gpus(text).expect("a number of GPUs"))
            .into_iter()
            .collect(),
        affinities: rules(settings, "near"),
        anti_affinities: rules(settings, "apart"),
        strategy: match settings.get("strategy").map(String::as_str) {
            Some("binpack") => Strategy::Binpack,
            _ => Strategy::Spread,
        },
        update: (update != RollingExtension::default()).then_some(update),
        rollback: (rollback != RollingExtension::default()).then_some(rollback),
        restart: (restart != RestartExtension::default()).then_some(restart),
        revisions_limit: settings.get("revisions").map(|limit| number(limit)),
        schedule: schedule(settings),
        autoscale: autoscale(settings),
        routes: setting("route")
            .filter(|text| *text != "none")
            .map(|text| text.parse().expect("a route such as web.test=80"))
            .into_iter()
            .collect(),
        ordered: setting("ordered").map(|start| Ordered {
            parallel_start: start == "parallel",
            partition: setting("partition").map_or(0, number),
            ..Ordered::default()
        }),
        disruption_budget: Some(DisruptionBudget {
            min_available: amount(settings, "min-available"),
            max_unavailable: amount(settings, "max-unavailable"),
            ..DisruptionBudget::default()
        })
        .filter(|budget| *budget != DisruptionBudget::default()),
        tolerations: all("tolerate")
            .map(|text| text.parse().expect("a toleration"))
            .collect(),
        priority: setting("priority").map_or(0, |text| text.parse().expect("a priority")),
        preempt: setting("preempt").map(|text| text == "yes"),
        containers: all("containers").map(container).collect(),
        ..Extension::default()
    };
    (extension != Extension::default()).then_some(extension)
}

fn amount(settings: &Settings, key: &str) -> Option<Amount> {
    let text = settings.get(key)?;
    Some(text.parse().expect("a number or a percentage"))
}

/// Parses `init:CPUS` or `sidecar:CPUS`.
fn container(text: &str) -> TaskContainer {
    let (role, cpus) = text.split_once(':').expect("ROLE:CPUS");
    TaskContainer {
        name: role.to_owned(),
        role: match role {
            "init" => ContainerRole::Init,
            _ => ContainerRole::Sidecar,
        },
        container_spec: ContainerSpec {
            image: format!("{role}:1"),
            ..ContainerSpec::default()
        },
        resources: resources(&[("cpus".to_owned(), cpus.to_owned())].into()),
        ..TaskContainer::default()
    }
}

fn restart_policy(settings: &Settings) -> Option<RestartPolicy> {
    let setting = |key: &str| settings.get(key).map(String::as_str);
    let policy = RestartPolicy {
        condition: setting("condition").map(|condition| match condition {
            "none" => RestartCondition::None,
            "on-failure" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        }),
        delay: setting("restart-delay").map(duration),
        max_attempts: setting("attempts").map(number),
        window: setting("window").map(duration),
    };
    (policy != RestartPolicy::default()).then_some(policy)
}

fn placement(settings: &Settings) -> Option<Placement> {
    let list = |key: &str| {
        settings
            .get(key)
            .into_iter()
            .flat_map(|value| value.split(','))
    };
    let placement = Placement {
        constraints: list("constraint")
            .filter(|it| *it != "none")
            // `~` stands for a space and `|` for a comma: `node.labels.zone~in~(a|b)`.
            .map(|text| text.replace('~', " ").replace('|', ","))
            .collect(),
        preferences: list("spread")
            .map(|descriptor| PlacementPreference {
                spread: Some(SpreadOver {
                    spread_descriptor: descriptor.to_owned(),
                }),
            })
            .collect(),
        max_replicas: settings
            .get("max-per-node")
            .map_or(0, |count| number(count)),
        platforms: list("platform")
            .map(|architecture| Platform {
                architecture: architecture.to_owned(),
                os: "linux".to_owned(),
            })
            .collect(),
    };
    (placement != Placement::default()).then_some(placement)
}

fn ports(settings: &Settings) -> Option<EndpointSpec> {
    let port = |key: &str, publish_mode| {
        settings.get(key).map(|port| PortConfig {
            target_port: 80,
            published_port: u16::try_from(number(port)).unwrap_or(0),
            publish_mode,
            ..PortConfig::default()
        })
    };
    let ports: Vec<PortConfig> = port("publish", PublishMode::Ingress)
        .into_iter()
        .chain(port("host-port", PublishMode::Host))
        .collect();
    (!ports.is_empty()).then_some(EndpointSpec { mode: None, ports })
}

fn update_config(settings: &Settings, prefix: &str) -> Option<UpdateConfig> {
    let setting = |key: &str| settings.get(&format!("{prefix}{key}")).map(String::as_str);
    let keys = [
        "parallelism",
        "delay",
        "monitor",
        "on-failure",
        "ratio",
        "order",
    ];
    if keys.iter().all(|key| setting(key).is_none()) {
        return None;
    }
    Some(UpdateConfig {
        parallelism: setting("parallelism").map_or(1, number),
        delay: setting("delay").map_or(Nanos::ZERO, duration),
        failure_action: setting("on-failure").map(|action| match action {
            "rollback" => FailureAction::Rollback,
            "continue" => FailureAction::Continue,
            _ => FailureAction::Pause,
        }),
        monitor: setting("monitor").map(duration),
        max_failure_ratio: setting("ratio")
            .map_or(0.0, |ratio| ratio.parse().expect("a ratio such as 0.5")),
        order: setting("order").map(|order| match order {
            "start-first" => UpdateOrder::StartFirst,
            _ => UpdateOrder::StopFirst,
        }),
    })
}
