//! Converts the settings that Docker's services lack: start order, devices and `x-swarmr`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};
use swarmr_spec::ServiceSpec;
use swarmr_spec::device::DeviceRequest;
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::extension::{Extension, ServiceKind};
use swarmr_spec::parse::{self, ParseError};

use super::host::host_config;
use super::routes::routes;
use super::{Scope, ignored};
use crate::fields::Fields;
use crate::forms::is_cdi_name;
use crate::node::{Node, Value};

pub(super) fn extension(
    scope: &Scope<'_>,
    service: &mut Fields<'_>,
    resources: Option<&mut Fields<'_>>,
) -> Extension {
    let ignored_keys: Vec<&str> = ignored::EXTENSION.iter().map(|(key, _)| *key).collect();
    service
        .split_off("x-swarmr", &ignored_keys)
        .warn_ignored(ignored::EXTENSION);
    let mut extension = service
        .take("x-swarmr")
        .map_or_else(Extension::default, |node| {
            parse_extension(scope, service, node)
        });
    extension.depends_on = dependencies(scope, service);
    if extension.on_copy {
        extension.kind.get_or_insert(ServiceKind::Job);
    }
    let mut cdi_names = Vec::new();
    for mut device in service.maps("devices") {
        let part = |device: &mut Fields<'_>, key| device.text(key).unwrap_or_default();
        let source = part(&mut device, "source");
        let target = device.text("target").unwrap_or_else(|| source.clone());
        let permissions = device
            .text("permissions")
            .unwrap_or_else(|| "rwm".to_owned());
        match parse::device(&format!("{source}:{target}:{permissions}")) {
            Ok(device) => extension.devices.push(device),
            Err(_) if is_cdi_name(&source) && target == source => cdi_names.push(source),
            Err(error) => device.error(error.to_string()),
        }
        device.end();
    }
    extension.device_requests = gpus(service);
    if extension.host_config.is_some() {
        service.error("x-swarmr.host_config: use the service-level keys instead, such as shm_size");
    }
    extension.host_config = host_config(scope, service);
    let reserved = resources.and_then(|resources| {
        // The `deploy` module reads the other keys of `reservations`.
        let reservations = resources.peek("reservations")?.get("devices")?.clone();
        Some(reservations)
    });
    if let Some(devices) = reserved {
        let at = format!("{}.deploy.resources.reservations.devices", service.at());
        let items = match devices.value {
            Value::List(items) => items,
            _ => vec![devices],
        };
        for item in items {
            let request = request(Fields::new(item, at.clone(), scope.findings), false);
            extension.device_requests.push(request);
        }
    }
    move_cdi_requests(&mut extension, cdi_names);
    extension
}

/// Moves requests for CDI (Container Device Interface) devices to the host configuration. Only a
/// node's engine can resolve CDI names, so they are passed to the engine and the scheduler ignores
/// them.
fn move_cdi_requests(extension: &mut Extension, mut names: Vec<String>) {
    const CDI: &str = "cdi";
    extension.device_requests.retain_mut(|request| {
        let is_cdi = request.driver == CDI && !request.device_ids.is_empty();
        if is_cdi {
            names.append(&mut request.device_ids);
        }
        !is_cdi
    });
    if !names.is_empty() {
        extension
            .host_config
            .get_or_insert_default()
            .device_requests = vec![DeviceRequest {
            driver: CDI.to_owned(),
            device_ids: names,
            ..DeviceRequest::default()
        }];
    }
}

/// Converts `gpus`, which is `all`, a number, or a list of device requests.
fn gpus(service: &mut Fields<'_>) -> Vec<DeviceRequest> {
    let is_text = service
        .peek("gpus")
        .is_some_and(|node| node.as_text().is_some());
    if is_text {
        return service.parsed("gpus", parse::gpus).into_iter().collect();
    }
    let requests = service.maps("gpus").into_iter();
    requests.map(|fields| request(fields, true)).collect()
}

fn request(mut fields: Fields<'_>, is_gpu: bool) -> DeviceRequest {
    let mut capabilities = fields.strings("capabilities");
    if is_gpu && !capabilities.iter().any(|it| it == "gpu") {
        capabilities.insert(0, "gpu".to_owned());
    }
    if capabilities.is_empty() {
        fields.error("\"capabilities\" is required to select the kind of device, such as [gpu]");
    }
    let count = |text: &str| match text {
        "all" => Ok(-1),
        text => text
            .parse::<i64>()
            .map_err(|_| format!("expected a number or all, got {text:?}")),
    };
    let mut request = DeviceRequest {
        driver: fields.text("driver").unwrap_or_default(),
        count: fields.amount("count", count).unwrap_or(0),
        device_ids: fields.strings("device_ids"),
        capabilities: vec![capabilities],
        options: fields.pairs("options"),
    };
    match (request.count, request.device_ids.is_empty()) {
        // Compose requests all devices by default.
        (0, true) => request.count = -1,
        (0, false) | (_, true) => {}
        (_, false) => fields.error("\"count\" and \"device_ids\" are mutually exclusive"),
    }
    fields.end();
    request
}

/// The services that this one awaits with `service_completed_successfully`.
pub(super) fn awaited_completions(service: &Fields<'_>) -> Vec<String> {
    let dependencies = service
        .peek("depends_on")
        .and_then(Node::as_map)
        .into_iter()
        .flatten();
    dependencies
        .filter(|it| {
            it.node.get("condition").and_then(Node::as_text)
                == Some("service_completed_successfully")
        })
        .map(|it| it.key.clone())
        .collect()
}

fn dependencies(scope: &Scope<'_>, service: &mut Fields<'_>) -> Vec<Dependency> {
    let conditions = [
        ("service_started", Condition::Started),
        ("service_healthy", Condition::Healthy),
        ("service_completed_successfully", Condition::Completed),
    ];
    let mut all = Vec::new();
    for (name, mut fields) in service.named("depends_on") {
        let condition = fields.word("condition", &conditions).unwrap_or_default();
        let required = fields.boolean("required").unwrap_or(true);
        let restart = fields.boolean("restart").unwrap_or(false);
        if scope.services.contains(&name) {
            all.push(Dependency {
                service: scope.scoped(&name),
                condition,
                on_update: restart || condition != Condition::Started,
                optional: !required,
                restart,
            });
        } else if scope.left_out.contains(&name) && required {
            fields.error("this service is disabled by its profiles: add --profile, or set \"required: false\"");
        } else if required && scope.is_version_3 {
            fields.warn("ignored: this stack has no such service");
        } else if required {
            fields.error("no such service");
        }
        fields.end();
    }
    all
}

/// Returns the problem with a dependency on a job that most deployments leave out, if there is one.
pub(super) fn dependency_on_copy_job(services: &[ServiceSpec]) -> Option<String> {
    let mut jobs = services.iter().filter(|it| it.runs_on_copy());
    jobs.find_map(|job| {
        let mut others = services.iter().filter(|it| !it.runs_on_copy());
        let other = others.find(|it| it.depends_on().iter().any(|it| it.service == job.name))?;
        Some(format!(
            "{} depends on {}, which only a copy of data runs (x-swarmr.on_copy); remove the dependency, \
             because a copy runs that job first anyway",
            other.name, job.name
        ))
    })
}

/// Returns the names of the services in a dependency cycle, if there is one.
pub(super) fn cycle<'a>(services: impl Iterator<Item = &'a ServiceSpec>) -> Option<Vec<String>> {
    let graph: BTreeMap<&str, Vec<&str>> = services
        .map(|service| {
            let extension = service.swarmr.iter();
            let others =
                extension.flat_map(|it| it.depends_on.iter().map(|it| it.service.as_str()));
            (service.name.as_str(), others.collect())
        })
        .collect();
    // A depth-first search without recursion, because a chain may be as long as the file.
    let mut done = BTreeSet::new();
    let mut on_stack = BTreeSet::new();
    for (start, others) in &graph {
        let mut stack = vec![(*start, others.iter())];
        on_stack.insert(*start);
        while let Some((name, others)) = stack.last_mut() {
            let Some(next) = others.find(|other| !done.contains(**other)).copied() else {
                done.insert(*name);
                on_stack.remove(*name);
                stack.pop();
                continue;
            };
            if on_stack.contains(next) {
                let names = stack
                    .iter()
                    .map(|(name, _)| *name)
                    .skip_while(|name| *name != next);
                return Some(names.chain([next]).map(str::to_owned).collect());
            }
            if let Some(others) = graph.get(next) {
                on_stack.insert(next);
                stack.push((next, others.iter()));
            }
        }
    }
    None
}

/// Keys whose values are durations.
const DURATIONS: [&str; 8] = [
    "drain_timeout",
    "replace_after",
    "missed_window",
    "progress_deadline",
    "scale_down_after",
    "step_delay",
    "max_delay",
    "reset",
];
/// Keys whose nested values are always strings.
const TEXTS: [&str; 6] = ["labels", "steps", "args", "command", "env", "user"];
/// Keys whose values are numbers or booleans even in quotes, which `stack config` puts around a
/// negative number and users put around a variable.
const TYPED: [&str; 6] = [
    "fs_group", "in_place", "on_copy", "preempt", "priority", "recreate",
];

/// Parses `x-swarmr`: the API's `Swarmr` object with snake_case keys.
fn parse_extension(scope: &Scope<'_>, service: &Fields<'_>, mut node: Node) -> Extension {
    let listed = node.take("routes");
    let mut json = to_api_json(&node, "");
    let parsed = expand_autoscale(&mut json)
        .and_then(|()| expand_error_rate(&mut json))
        .map_err(|error| error.to_string())
        .and_then(|()| serde_json::from_value(json).map_err(|error| error.to_string()));
    let mut extension = parsed.unwrap_or_else(|error| {
        service.error(format!("x-swarmr: {error}"));
        Extension::default()
    });
    if let Some(list) = listed {
        let at = format!("{}.x-swarmr.routes", service.at());
        extension.routes.extend(routes(scope, &at, list));
    }
    extension
}

/// Converts a maximum error rate that is written as a percentage.
fn expand_error_rate(extension: &mut Json) -> Result<(), ParseError> {
    if let Some(rate) = extension.pointer_mut("/Update/MaxErrorRate")
        && let Some(text) = rate.as_str()
    {
        *rate = parse::error_rate(text)?.into();
    }
    Ok(())
}

/// Expands autoscaling settings and schedules that are written in command-line syntax.
fn expand_autoscale(extension: &mut Json) -> Result<(), ParseError> {
    let Some(autoscale) = extension.get_mut("Autoscale") else {
        return Ok(());
    };
    if let Json::String(text) = autoscale {
        let parsed = parse::autoscale(text, None)?;
        *autoscale = serde_json::to_value(parsed).unwrap_or_default();
    }
    let schedules = autoscale.get_mut("Schedules").and_then(Json::as_array_mut);
    for schedule in schedules.into_iter().flatten() {
        if let Json::String(text) = schedule {
            let parsed = parse::autoscale_schedule(text)?;
            *schedule = serde_json::to_value(parsed).unwrap_or_default();
        }
    }
    Ok(())
}

fn to_api_json(node: &Node, key: &str) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::List(items) => items.iter().map(|item| to_api_json(item, key)).collect(),
        Value::Map(entries) => {
            let entry = |entry: &crate::node::Entry| {
                if TEXTS.contains(&key) {
                    (entry.key.clone(), to_api_json(&entry.node, key))
                } else {
                    (
                        pascal_case(&entry.key),
                        to_api_json(&entry.node, &entry.key),
                    )
                }
            };
            Json::Object(entries.iter().map(entry).collect::<Map<_, _>>())
        }
        Value::Text { text, quoted } => {
            if DURATIONS.contains(&key)
                && let Ok(length) = parse::compose_duration(text)
            {
                return length.0.into();
            }
            let is_text = (*quoted && !TYPED.contains(&key)) || TEXTS.contains(&key);
            let typed = (!is_text)
                .then(|| serde_json::from_str::<Json>(text).ok())
                .flatten();
            typed.unwrap_or_else(|| Json::String(text.clone()))
        }
    }
}

/// Converts `time_zone` to `TimeZone`.
fn pascal_case(key: &str) -> String {
    key.split('_')
        .map(|word| {
            let mut chars = word.chars();
            let first = chars.next().map(|first| first.to_ascii_uppercase());
            first.into_iter().chain(chars).collect::<String>()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::extension::Autoscale;

    use super::*;

    #[test]
    fn autoscaling_accepts_a_mapping_or_a_string() {
        let read = |mut extension: Json| -> Option<Autoscale> {
            expand_autoscale(&mut extension).unwrap();
            serde_json::from_value::<Extension>(extension)
                .unwrap()
                .autoscale
        };
        let words = read(json!({"Autoscale": "min=2,max=20,cpu=60%"}));
        let keys = json!({"Min": 2, "Max": 20, "CpuPercent": 60});
        assert_eq!(words, read(json!({ "Autoscale": keys })));
        let schedules = ["0 8 * * 1-5 min=10"];
        let scheduled = read(json!({"Autoscale": {"Max": 20, "Schedules": schedules}}));
        assert_eq!(scheduled.unwrap().schedules[0].min, Some(10));
        assert_eq!(read(json!({"Autoscale": "off"})), None);
        assert_eq!(read(json!({})), None);
    }
}
