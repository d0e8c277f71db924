//! Replays writes whose results Kubernetes 1.34 gave. `scripts/test kubernetes-compatibility --record`
//! writes the recordings.

use serde_json::{Value, json};
use swarmr_spec::Timestamp;

use crate::json::{items, text};
use crate::managed::{Manager, apply, record_scale, record_update};
use crate::patch::{self, PatchType};
use crate::{Registry, Resource, Status, complete, prepare, prune};

/// Checks every step of a recording.
pub(crate) fn replay(recording: &str) {
    let mut lines = (recording.lines()).map(|it| serde_json::from_str::<Value>(it).unwrap());
    let header = lines.next().unwrap();
    let registry = Registry::new(items(&header["definitions"]).iter().map(definition));
    let mut resource = None;
    let mut stored = None;
    let mut recorded = json!({});
    let mut failures = Vec::new();
    let mut failed_case = Value::Null;
    for step in lines {
        if step["step"] == 0 {
            let body = &step["body"];
            resource = registry.find_kind(text(&body["apiVersion"]), text(&body["kind"]));
            stored = None;
            recorded = json!({});
        }
        if step["case"] == failed_case || is_defect(&step) {
            continue;
        }
        let mut expected = recorded.clone();
        json_patch::merge(&mut expected, step.get("changes").unwrap_or(&json!({})));
        let resource = resource.unwrap();
        let result = write(resource, stored.as_ref(), &step);
        let problem = match &result {
            Ok(_) if step["error"].is_object() => Some(format!("expected {}", step["error"])),
            Ok(_) if step["subresource"] == "scale" => None,
            Ok(object) => first_difference(&expected, &comparable(object, resource)),
            Err(status) => check_error(status, &step),
        };
        if let Some(problem) = problem {
            failures.push(format!("{} {}: {problem}", step["case"], step["step"]));
            failed_case = step["case"].clone();
        }
        if let (Ok(object), false) = (result, step["dry_run"] == true) {
            stored = Some(object);
            recorded = expected;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn definition(sent: &Value) -> Value {
    let resource = crate::Kind::CustomResourceDefinition.resource();
    let mut object = sent.clone();
    complete(resource, &mut object, None);
    prepare(resource, &mut object, None);
    object
}

/// Returns whether the reference refused a valid write, which swarmr accepts.
fn is_defect(step: &Value) -> bool {
    let message = text(&step["error"]["message"]);
    message.contains(r#"Invalid value: "null""#) || message.starts_with("no elements in any")
}

fn check_error(status: &Status, step: &Value) -> Option<String> {
    let is_expected = match step["status"].as_u64().unwrap() {
        409 | 415 => {
            let causes = items(&step["error"]["details"]["causes"]);
            let own = items(&status.details["causes"]);
            status.message == step["error"]["message"]
                && causes.len() == own.len()
                && causes.iter().all(|it| own.contains(it))
        }
        500 => status.code == 400,
        code => u64::from(status.code) == code,
    };
    (!is_expected).then(|| format!("expected {}, got {status:?}", step["error"]))
}

/// Does what the API server does with a request.
fn write(resource: &Resource, current: Option<&Value>, step: &Value) -> Result<Value, Status> {
    let manager = Manager {
        name: text(&step["manager"]),
        subresource: text(&step["subresource"]),
        now: Timestamp(0),
    };
    let verb = text(&step["verb"]);
    let body = &step["body"];
    let patched = |kind| patch::apply(resource, kind, current.unwrap(), body);
    let mut object = match verb {
        "apply" => apply(resource, current, body, &manager, step["force"] == true)?,
        "json" => patched(PatchType::Json)?,
        "merge" => patched(PatchType::Merge)?,
        "strategic" => patched(PatchType::Strategic)?,
        _ => body.clone(),
    };
    assert_eq!(prune(resource, &mut object)?, Vec::<String>::new());
    complete(resource, &mut object, current);
    if manager.subresource == "scale" {
        record_scale(resource, &mut object, &manager);
    } else if verb != "apply" {
        record_update(resource, current, &mut object, &manager);
    }
    let unwritten = match manager.subresource {
        "status" => "spec",
        _ => "status",
    };
    match current.and_then(|it| it.get(unwritten)) {
        Some(kept) => object[unwritten] = kept.clone(),
        None => drop(object.as_object_mut().unwrap().remove(unwritten)),
    }
    object["metadata"]["namespace"] = "test".into();
    let errors = crate::validate(resource, &object, current);
    if errors.is_empty() {
        Ok(object)
    } else {
        Err(Status::invalid(resource, "", errors))
    }
}

/// Converts an object to the form of the recording.
fn comparable(object: &Value, resource: &Resource) -> Value {
    let mut object = object.clone();
    if resource.has_computed_status() {
        object.as_object_mut().unwrap().remove("status");
    }
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.remove("namespace");
    if let Some(entries) = metadata.get_mut("managedFields") {
        let by_name = items(entries).iter().map(|it| {
            let words =
                ["manager", "operation", "apiVersion", "subresource"].map(|key| text(&it[key]));
            let entry = json!({"time": it.get("time").is_some(), "fields": it["fieldsV1"]});
            (words.join(" ").trim_end().to_owned(), entry)
        });
        *entries = by_name.collect();
    }
    object
}

fn first_difference(expected: &Value, actual: &Value) -> Option<String> {
    let (Some(first), Some(second)) = (expected.as_object(), actual.as_object()) else {
        return (expected != actual).then(|| format!(": expected {expected}, got {actual}"));
    };
    let mut keys = first.keys().chain(second.keys());
    keys.find_map(|key| {
        Some(format!(
            ".{key}{}",
            first_difference(&expected[key], &actual[key])?
        ))
    })
}
