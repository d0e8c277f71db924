//! Comparison with the answers of a real API server, which are recorded in `writes.txt`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{differences, resource_of};
use crate::json::{entries, items};
use crate::{Kind, Registry, Resource, Status, complete, prepare, prune, validate};

/// Applies edits in the recording's format.
fn edited(base: &Value, edits: &Value) -> Value {
    let mut result = base.clone();
    for (path, value) in entries(edits) {
        edit(&mut result, &Vec::from_iter(path.split('.')), value);
    }
    result
}

fn edit(target: &mut Value, path: &[&str], value: &Value) {
    let Some((name, rest)) = path.split_first() else {
        *target = value.clone();
        return;
    };
    let key = name.replace('~', ".");
    match target {
        Value::Array(list) => {
            let index: usize = name.parse().unwrap();
            list.resize(list.len().max(index + 1), Value::Null);
            edit(&mut list[index], rest, value);
        }
        Value::Object(object) if rest.is_empty() && value.is_null() => drop(object.remove(&key)),
        _ => edit(&mut target[key], rest, value),
    }
}

fn write(resource: &Resource, mut object: Value, current: Option<&Value>) -> Result<Value, Status> {
    prune(resource, &mut object)?;
    complete(resource, &mut object, current);
    let once = object.clone();
    complete(resource, &mut object, current);
    assert_eq!(object, once, "completing twice changes the object");
    object["metadata"]["uid"] = "UID".into();
    if resource.namespaced {
        object["metadata"]["namespace"] = "model".into();
    }
    prepare(resource, &mut object, current);
    let errors = validate(resource, &object, current);
    if errors.is_empty() {
        Ok(object)
    } else {
        Err(Status::invalid(resource, "", errors))
    }
}

/// Removes what other parts of a server add: the status, and on creation a Service's allocations.
fn comparable(mut object: Value, is_new: bool) -> Value {
    if object["kind"] != "CustomResourceDefinition" {
        object["status"] = Value::Null;
    }
    let conditions = object["status"].get_mut("conditions");
    for condition in conditions
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        condition["lastTransitionTime"] = Value::Null;
    }
    if object["kind"] == "Service" && is_new && object["spec"]["clusterIP"] != "None" {
        let allocated = json!({"spec.clusterIP": null, "spec.clusterIPs": null});
        object = edited(&object, &allocated);
        for index in 0..items(&object["spec"]["ports"]).len() {
            object["spec"]["ports"][index]["nodePort"] = Value::Null;
        }
    }
    object
}

/// Removes the value from a cause if it is an object or a list, which the reference prints as its
/// internal Go struct.
fn without_struct(cause: &str) -> String {
    let Some((head, rest)) = cause.split_once(" value: ") else {
        return cause.to_owned();
    };
    let mut values = serde_json::Deserializer::from_str(rest).into_iter::<Value>();
    match values.next() {
        Some(Ok(Value::Object(_) | Value::Array(_))) => {
            format!("{head}{}", &rest[values.byte_offset()..])
        }
        _ => cause.to_owned(),
    }
}

/// The causes that deliberately differ: a part of the reference's text, and a part of ours or "".
const DEVIATIONS: &[(&str, &str)] = &[
    // The reference's message quotes the secret.
    ("invalid character 'x'", "must be a JSON object"),
    // Ports are allocated later.
    ("spec.ports[1].nodePort: Duplicate", ""),
    // There is no CEL, and this cause only repeats that there are others.
    ("some validation rules were not checked", ""),
    // The server, not the client, writes this list.
    ("status.storedVersions", ""),
    // The reference names the wrong value, or no field, or a field of its Go struct.
    (
        "default[cpu]: Invalid value: \"3\"",
        "default[cpu]: Invalid value: \"2\"",
    ),
    (
        "\"integer\":  in body",
        "default in body must be of type string",
    ),
    ("<nil>: Invalid value", "spec.choice: Invalid value"),
    ("[0].JSONPath", "[0].jsonPath"),
    // The reference repeats the message of a Go library.
    ("error parsing regexp", "must be a valid regular expression"),
    ("accessor error", "should be a non-negative integer"),
];

fn compare_causes(status: &Status, answer: &[&str]) -> Vec<String> {
    let ours = items(&status.details["causes"]).iter().map(|cause| {
        let [field, message] = ["field", "message"].map(|it| cause[it].as_str().unwrap());
        without_struct(&format!("{field}: {message}"))
    });
    let mut ours = BTreeSet::from_iter(ours);
    let mut theirs = BTreeSet::from_iter(answer.iter().map(|it| without_struct(&it[3..])));
    for (their_part, our_part) in DEVIATIONS {
        let count = theirs.len();
        theirs.retain(|it| !it.contains(their_part));
        if theirs.len() < count && !our_part.is_empty() {
            assert!(ours.iter().any(|it| it.contains(our_part)), "{ours:?}");
            ours.retain(|it| !it.contains(our_part));
        }
    }
    let missing = theirs.difference(&ours).map(|it| format!("missing {it}"));
    let extra = ours
        .difference(&theirs)
        .map(|it| format!("unexpected {it}"));
    missing.chain(extra).collect()
}

#[test]
fn write_responses_match_kubernetes() {
    let mut lines = include_str!("writes.txt").lines().peekable();
    let mut registry = Registry::default();
    let mut sent = Value::Null;
    let mut stored = Value::Null;
    let mut failures = Vec::new();
    let mut cases = 0;
    let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap();
    while let Some(line) = lines.next() {
        let answer = Vec::from_iter(std::iter::from_fn(|| {
            lines.next_if(|it| it.starts_with(' '))
        }));
        let (object, current) = match line.split_once(' ') {
            Some(("object", rest)) => {
                sent = parse(rest.split_once(' ').unwrap().1);
                stored = edited(&json!({}), &parse(&answer[0][3..]));
                (sent.clone(), None)
            }
            Some(("create", edits)) => {
                let copy = edited(&sent, &json!({"metadata.name": "copy"}));
                (edited(&copy, &parse(edits)), None)
            }
            Some(("update", edits)) => (edited(&stored, &parse(edits)), Some(&stored)),
            _ => continue,
        };
        let resource = resource_of(&registry, &sent);
        let problems = match (write(&resource, object, current), answer[0].split_at(3)) {
            (Ok(ours), (" = ", edits)) => {
                let theirs = edited(&stored, &parse(edits));
                let [ours, theirs] = [ours, theirs].map(|it| comparable(it, current.is_none()));
                differences("", &ours, &theirs)
            }
            (Err(status), (" ! ", _)) if status.code == 422 => compare_causes(&status, &answer),
            (Err(status), _) if answer[0].starts_with(&format!(" {} ", status.code)) => Vec::new(),
            (result, _) => vec![format!("got {:?}, expected {answer:?}", result.err())],
        };
        let kind = &resource.kind_name;
        failures.extend(problems.iter().map(|it| format!("{kind} {line:.70}: {it}")));
        if resource.kind == Kind::CustomResourceDefinition {
            registry = Registry::new([stored.clone()].into_iter());
        }
        cases += 1;
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(cases > 250, "only {cases} cases were read");
}

fn pod() -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "my_web-1"},
        "spec": {"containers": [{"name": "my_web", "image": "web"}]},
    })
}

#[test]
fn an_update_is_not_blamed_for_the_names_and_missing_defaults_of_a_view() {
    let update = |edits| write(Kind::Pod.resource(), edited(&pod(), &edits), Some(&pod()));
    assert!(update(json!({"metadata.labels.a": "b"})).is_ok());
    let status = update(json!({"metadata.labels.a": "b c"})).unwrap_err();
    assert_eq!(items(&status.details["causes"]).len(), 1);
    assert!(update(json!({"spec.hostNetwork": true})).is_err());
}

#[test]
fn unknown_fields_are_removed_and_nulls_stay() {
    let edits = json!({"spec.containers.0.imag": 1, "spec.Volumes": [], "extra": {"a": 1}});
    let mut object = edited(&pod(), &edits);
    object["spec"]["nodeName"] = Value::Null;
    let unknown = prune(Kind::Pod.resource(), &mut object).unwrap();
    assert_eq!(
        unknown,
        ["extra", "spec.Volumes", "spec.containers[0].imag"]
    );
    assert_eq!(object["spec"].get("nodeName"), Some(&Value::Null));
    assert_eq!(edited(&object, &json!({"spec.nodeName": null})), pod());
}

#[test]
fn a_wrong_type_is_reported_with_its_path() {
    let mut object = edited(&pod(), &json!({"spec.containers.0.env": [{"value": 1}]}));
    assert_eq!(
        prune(Kind::Pod.resource(), &mut object)
            .unwrap_err()
            .message,
        "Pod in version \"v1\" cannot be handled as a Pod: json: cannot unmarshal number into Go \
         struct field EnvVar.spec.containers[0].env[0].value of type string"
    );
    assert_eq!(
        prune(Kind::Pod.resource(), &mut json!([]))
            .unwrap_err()
            .code,
        400
    );
}

#[test]
fn data_is_limited_to_one_mebibyte() {
    for (length, is_valid) in [(1 << 20, true), ((1 << 20) + 1, false)] {
        for (kind, field) in [(Kind::ConfigMap, "data"), (Kind::Secret, "stringData")] {
            let object = json!({"metadata": {"name": "a"}, field: {"a": "x".repeat(length)}});
            assert_eq!(write(kind.resource(), object, None).is_ok(), is_valid);
        }
    }
}

#[test]
fn a_restart_policy_that_kubernetes_would_drop_is_refused() {
    let edits = json!({"spec.containers.0.restartPolicy": "Never"});
    let status = write(Kind::Pod.resource(), edited(&pod(), &edits), None).unwrap_err();
    assert!(status.message.contains("restartPolicy: Forbidden"));
}

#[test]
fn a_claim_gets_the_default_class() {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": 1}}});
    let claim = json!({"metadata": {"name": "a"}, "spec": spec});
    let claim = write(Kind::PersistentVolumeClaim.resource(), claim, None).unwrap();
    assert_eq!(claim["spec"]["storageClassName"], "standard");
}

/// Returns the definition of the recording, with edits.
pub(super) fn definition(edits: &Value) -> Result<Value, Status> {
    let mut lines = include_str!("writes.txt").lines();
    let line = lines.find(|it| it.starts_with("object /apis/apiextensions"));
    let sent = serde_json::from_str(line.unwrap().splitn(3, ' ').last().unwrap()).unwrap();
    write(
        Kind::CustomResourceDefinition.resource(),
        edited(&sent, edits),
        None,
    )
}

#[test]
fn conversion_without_a_webhook_and_built_in_groups_are_refused() {
    let status = definition(&json!({"spec.conversion.strategy": "Webhook"})).unwrap_err();
    assert_eq!(
        status.details["causes"][0]["field"],
        "spec.conversion.webhook.clientConfig"
    );
    let status = definition(&json!({
        "metadata.name": "widgets.rbac.authorization.k8s.io",
        "metadata.annotations": {"api-approved.kubernetes.io": "unapproved"},
        "spec.group": "rbac.authorization.k8s.io",
    }));
    assert_eq!(
        status.unwrap_err().details["causes"][0]["field"],
        "spec.group"
    );
}

#[test]
fn checks_that_are_not_enforced_get_warnings() {
    let warnings = |edits| crate::definition_warnings(&definition(&edits).unwrap());
    assert!(warnings(json!({})).is_empty());
    let name = json!({
        "type": "string",
        "pattern": "\\p{L}",
        "x-kubernetes-validations": [{"rule": "self != 'a'"}],
    });
    let path = "spec.versions.1.schema.openAPIV3Schema.properties.spec.properties.name";
    let found = warnings(json!({path: name}));
    assert!(found[0].starts_with("spec.versions[1].schema: CEL rules"));
    assert!(found[1].contains("Unicode classes"));
}
