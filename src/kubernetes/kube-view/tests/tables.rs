//! Tables, compared with those that Kubernetes 1.34's API server returned for the same objects.

use serde_json::{Value, json};
use swarmr_kube_model::json::items;
use swarmr_kube_model::{Kind, Registry, time};

use crate::json::text;
use crate::table;

/// The first line has the time of the recording and a custom resource's definition. Each of the
/// others has an object and its cells, and the first of each kind also the columns.
const RECORDED: &str = include_str!("tables.jsonl");

#[test]
fn columns_and_cells_equal_those_of_kubernetes() {
    let mut lines = RECORDED.lines().map(|it| it.parse::<Value>().unwrap());
    let header = lines.next().unwrap();
    let now = time::parse(text(&header["now"])).unwrap();
    let registry = Registry::new([header["definition"].clone()].into_iter());
    for line in lines {
        let object = &line["object"];
        let resource = registry.find_kind(text(&object["apiVersion"]), text(&object["kind"]));
        let table = table(resource.unwrap(), vec![object.clone()], "None", now);
        let columns = items(&table["columnDefinitions"]);
        if let Some(expected) = line.get("columns") {
            let columns = columns
                .iter()
                .map(|it| json!([it["name"], it["type"], it["format"], it["priority"]]));
            assert_eq!(Value::from_iter(columns), *expected);
        }
        let mut cells = table["rows"][0]["cells"].clone();
        // The server chose the creation times, so the ages were not recorded.
        if let Some(age) = columns.iter().position(|it| it["name"] == "Age") {
            cells[age] = Value::Null;
        }
        assert_eq!(cells, line["cells"], "{object}");
    }
}

#[test]
fn rows_carry_the_requested_part_of_their_objects() {
    let metadata = json!({"name": "a", "creationTimestamp": "2026-01-01T00:00:00Z"});
    let object =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"k": "dg=="}});
    let partial = json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": metadata});
    let now = time::parse("2026-01-01T00:05:30Z").unwrap();
    for (include, expected) in [
        ("None", &Value::Null),
        ("Metadata", &partial),
        ("Object", &object),
    ] {
        let table = table(Kind::Secret.resource(), vec![object.clone()], include, now);
        assert_eq!(
            table["rows"],
            json!([{"cells": ["a", "", 1, "5m30s"], "object": expected}])
        );
    }
}
