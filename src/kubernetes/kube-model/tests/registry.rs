//! Tests of schemas, discovery, OpenAPI and conversion between versions.

use serde_json::{Value, json};

use super::writes::definition;
use crate::json::{entries, items};
use crate::schema::Shape;
use crate::{Kind, Registry, complete, convert};

fn registry() -> Registry {
    Registry::new([definition(&json!({})).unwrap()].into_iter())
}

#[test]
fn every_built_in_kind_has_its_schema() {
    let bodies = [
        Kind::Scale,
        Kind::Eviction,
        Kind::TokenRequest,
        Kind::DeleteOptions,
    ];
    for resource in Registry::default()
        .resources()
        .chain(bodies.map(Kind::resource))
    {
        let suffix = format!(".{}.{}", resource.version, resource.kind_name);
        assert!(resource.schema().type_name().ends_with(&suffix), "{suffix}");
    }
}

#[test]
fn schemas_have_the_merge_rules() {
    let spec = Kind::Pod.resource().schema().field("spec").unwrap();
    let ports = spec
        .field("containers")
        .unwrap()
        .items()
        .unwrap()
        .field("ports")
        .unwrap();
    let keys = ["containerPort", "protocol"].map(String::from);
    assert_eq!(
        (ports.shape(), ports.merge_key()),
        (Shape::KeyedList(&keys), Some("containerPort"))
    );
    assert!(spec.field("volumes").unwrap().retains_keys());
    assert_eq!(
        spec.field("nodeSelector").unwrap().shape(),
        Shape::Map { atomic: true }
    );

    let registry = registry();
    let widget = registry
        .by_key("widgets.model.example.com")
        .unwrap()
        .schema();
    let spec = widget.field("spec").unwrap();
    assert_eq!(spec.field("tags").unwrap().shape(), Shape::Set);
    assert_eq!(
        spec.field("free").unwrap().field("any").unwrap().shape(),
        Shape::Any
    );
    assert!(spec.field("unknown").is_none());
    assert!(
        widget
            .field("metadata")
            .unwrap()
            .field("finalizers")
            .unwrap()
            .merges()
    );
}

#[test]
fn discovery_lists_groups_versions_and_subresources() {
    let registry = registry();
    let get = |path: &str| registry.discovery(path).unwrap();
    let groups = get("/apis");
    let preferred = items(&groups["groups"])
        .iter()
        .map(|it| &it["preferredVersion"]["groupVersion"]);
    let preferred = Vec::from_iter(preferred.filter_map(Value::as_str));
    for expected in [
        "autoscaling/v2",
        "metrics.k8s.io/v1beta1",
        "model.example.com/v1",
    ] {
        assert!(preferred.contains(&expected), "{preferred:?}");
    }
    let core = get("/api/v1");
    let eviction = items(&core["resources"])
        .iter()
        .find(|it| it["name"] == "pods/eviction");
    assert_eq!(eviction.unwrap()["group"], "policy");
    let widgets = get("/apis/model.example.com/v1");
    let names = Vec::from_iter(items(&widgets["resources"]).iter().map(|it| &it["name"]));
    assert_eq!(names, ["widgets", "widgets/status", "widgets/scale"]);
    for path in ["/apis/apps/v2", "/apis/none", "/apis//v1", "/api/v1/pods"] {
        assert_eq!(registry.discovery(path), None, "{path}");
    }
}

#[test]
fn openapi_documents_are_complete() {
    let registry = registry();
    let index = registry.openapi("/openapi/v3").unwrap();
    assert_eq!(entries(&index["paths"]).count(), 22);
    for (_, entry) in entries(&index["paths"]) {
        let document = registry
            .openapi(entry["serverRelativeURL"].as_str().unwrap())
            .unwrap();
        for rest in document.to_string().split("#/components/schemas/").skip(1) {
            let name = rest.split('"').next().unwrap();
            assert!(
                document["components"]["schemas"][name].is_object(),
                "{name}"
            );
        }
    }
    let apps = registry.openapi("/openapi/v3/apis/apps/v1").unwrap();
    let patch = &apps["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"];
    assert_eq!(
        patch["x-kubernetes-group-version-kind"]["kind"],
        "Deployment"
    );
    assert!(
        items(&patch["parameters"])
            .iter()
            .any(|it| it["name"] == "fieldValidation")
    );
    assert_eq!(registry.openapi("/openapi/v3/apis/apps/v2"), None);
}

#[test]
fn an_autoscaler_loses_nothing_in_version_1() {
    let selector = json!({"matchLabels": {"a": "b"}});
    let mut stored = json!({"spec": {
        "maxReplicas": 3,
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
        "metrics": [
            {"type": "External", "external": {
                "metric": {"name": "queue", "selector": selector},
                "target": {"type": "Value", "value": "5"},
            }},
            {"type": "Object", "object": {
                "describedObject": {"kind": "Service", "name": "web"},
                "metric": {"name": "requests"},
                "target": {"type": "AverageValue", "averageValue": "5"},
            }},
            {"type": "Resource", "resource": {
                "name": "cpu",
                "target": {"type": "Utilization", "averageUtilization": 50},
            }},
        ],
    }});
    complete(Kind::HorizontalPodAutoscaler.resource(), &mut stored, None);
    let registry = Registry::default();
    let v1 = registry
        .find_kind("autoscaling/v1", "HorizontalPodAutoscaler")
        .unwrap();
    let mut object = stored.clone();
    convert::from_storage(v1, &mut object);
    assert_eq!(object["spec"]["targetCPUUtilizationPercentage"], 50);
    assert_eq!(crate::prune(v1, &mut object), Ok(Vec::new()));
    convert::to_storage(v1, &mut object);
    assert_eq!(object, stored);
}

#[test]
fn events_and_custom_resources_change_their_version() {
    let registry = registry();
    let events = registry.find("events.k8s.io", "v1", "events").unwrap();
    let mut event = json!({"note": "a", "regarding": {"name": "b"}});
    convert::to_storage(events, &mut event);
    assert_eq!((events.key(), &event["message"]), ("events", &json!("a")));
    convert::from_storage(events, &mut event);
    assert_eq!(
        (&event["regarding"]["name"], event.get("message")),
        (&json!("b"), None)
    );

    let beta = registry
        .find("model.example.com", "v2beta1", "widgets")
        .unwrap();
    let mut widget = json!({"spec": {"name": "a", "size": 1}});
    convert::from_storage(beta, &mut widget);
    assert_eq!(widget["apiVersion"], "model.example.com/v2beta1");
    assert_eq!(widget["spec"], json!({"name": "a"}));
    convert::to_storage(beta, &mut widget);
    assert_eq!(widget["apiVersion"], "model.example.com/v1");
}
