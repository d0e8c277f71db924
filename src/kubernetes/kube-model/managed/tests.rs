//! Server-side apply, and the entries of `managedFields`.

use serde_json::{Value, json};
use swarmr_spec::{Nanos, Timestamp};

use super::{Manager, apply, check_declared, record_update, same_except_times};
use crate::Kind;
use crate::json::{items, text};

fn at(name: &str, second: i64) -> Manager<'_> {
    Manager {
        name,
        subresource: "",
        now: Timestamp(0) + Nanos::from_secs(second),
    }
}

fn values(data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": data})
}

fn updated(current: Option<&Value>, key: &str, manager: &Manager<'_>) -> Value {
    let mut object = current.cloned().unwrap_or_else(|| values(json!({})));
    object["data"][key] = manager.name.into();
    record_update(Kind::ConfigMap.resource(), current, &mut object, manager);
    object
}

fn managers(object: &Value) -> Vec<&str> {
    let entries = items(&object["metadata"]["managedFields"]).iter();
    entries.map(|it| text(&it["manager"])).collect()
}

#[test]
fn writes_have_the_results_that_kubernetes_gives() {
    crate::tests::replay::replay(include_str!("reference.jsonl"));
}

#[test]
fn appliers_come_first_and_then_the_oldest_entries() {
    let object = updated(None, "a", &at("zed", 1));
    let object = updated(Some(&object), "b", &at("bob", 2));
    let resource = Kind::ConfigMap.resource();
    let applied = values(json!({"c": "1"}));
    let object = apply(resource, Some(&object), &applied, &at("eve", 3), false).unwrap();
    assert_eq!(managers(&object), ["eve", "zed", "bob"]);
    let time = &object["metadata"]["managedFields"][0]["time"];
    assert_eq!(time, "1970-01-01T00:00:03Z");
}

#[test]
fn the_oldest_of_more_than_ten_updaters_are_merged() {
    let mut object = updated(None, "k0", &at("m0", 0));
    for number in 1..12 {
        let key = format!("k{number}");
        let name = format!("m{number}");
        object = updated(Some(&object), &key, &at(&name, number));
    }
    assert_eq!(managers(&object).len(), 10);
    assert_eq!(managers(&object)[..2], ["ancient-changes", "m3"]);
    let merged = &object["metadata"]["managedFields"][0]["fieldsV1"]["f:data"];
    let expected = json!({".": {}, "f:k0": {}, "f:k1": {}, "f:k2": {}});
    assert_eq!(*merged, expected);
}

#[test]
fn malformed_entries_in_a_request_are_ignored() {
    let stored = updated(None, "a", &at("ann", 0));
    let mut sent = stored.clone();
    sent["metadata"]["managedFields"][0]["fieldsV1"] = json!({"k:{": {}});
    let resource = Kind::ConfigMap.resource();
    record_update(resource, Some(&stored), &mut sent, &at("bob", 1));
    assert_eq!(sent, stored);
}

#[test]
fn only_the_times_and_the_order_of_entries_do_not_count_as_changes() {
    let written = |[ann, bob]: [i64; 2], key| {
        let object = updated(None, "a", &at("ann", ann));
        updated(Some(&object), key, &at("bob", bob))
    };
    let first = written([1, 2], "b");
    assert!(same_except_times(&first, &written([4, 3], "b")));
    assert!(!same_except_times(&first, &written([1, 2], "c")));
    let mut renamed = first.clone();
    renamed["metadata"]["managedFields"][0]["manager"] = "eve".into();
    assert!(!same_except_times(&first, &renamed));
}

#[test]
fn an_applied_configuration_cannot_have_unknown_fields() {
    let mut configuration = values(json!({"any": "1"}));
    let check = |it: &Value| check_declared(Kind::ConfigMap.resource(), it);
    check(&configuration).unwrap();
    configuration["size"] = 1.into();
    assert_eq!(
        check(&configuration).unwrap_err().message,
        "failed to create typed patch object (/a; /v1, Kind=ConfigMap): .size: field not declared in schema"
    );
    let containers = json!([{"name": "main", "size": 1}]);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": containers}});
    let error = check_declared(Kind::Pod.resource(), &pod).unwrap_err();
    let path = r#".spec.containers[name="main"].size:"#;
    assert!(error.message.contains(path), "{error}");
}
