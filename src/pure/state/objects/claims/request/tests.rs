use swarmr_spec::extension::Extension;
use swarmr_spec::service::{ResourceRequirements, Resources};

use super::*;

fn node() -> NodeDescription {
    let gpu = |id: &str| Device {
        kind: "gpu".to_owned(),
        id: id.to_owned(),
        path: format!("/dev/fake{id}"),
        ..Device::default()
    };
    NodeDescription {
        generic_resources: vec![
            GenericResource::discrete("ssd", 3),
            GenericResource::named("card", "a"),
            GenericResource::named("card", "b"),
        ],
        devices: vec![
            gpu("0"),
            gpu("1"),
            Device {
                kind: "dri".to_owned(),
                id: "renderD128".to_owned(),
                path: "/dev/dri/renderD128".to_owned(),
                shared: true,
                ..Device::default()
            },
        ],
        ..NodeDescription::default()
    }
}

fn spec_with_reservations(generic_resources: Vec<GenericResource>) -> ServiceSpec {
    let mut spec = ServiceSpec::default();
    spec.task_template.resources = Some(ResourceRequirements {
        reservations: Some(Resources {
            generic_resources,
            ..Resources::default()
        }),
        ..Default::default()
    });
    spec
}

fn spec_with_extension(extension: Extension) -> ServiceSpec {
    ServiceSpec {
        swarmr: Some(extension),
        ..ServiceSpec::default()
    }
}

/// Allocates tasks of a spec until none fits. Returns each allocation, and why the next one failed.
fn fill(spec: &ServiceSpec) -> (Vec<Claims>, Vec<String>) {
    let node = node();
    let mut claimed = ClaimedResources::default();
    let mut allocations = Vec::new();
    for _ in 0..10 {
        match ResourceRequest::of(spec).claim(&node, &claimed) {
            Ok(claims) => {
                claimed.add(&claims);
                allocations.push(claims);
            }
            Err(shortages) => {
                let texts = shortages.iter().map(ToString::to_string).collect();
                for claims in &allocations {
                    assert!(!claimed.exceeds(claims, &node));
                    claimed.remove(claims);
                }
                assert_eq!(
                    claimed,
                    ClaimedResources::default(),
                    "everything is released"
                );
                return (allocations, texts);
            }
        }
    }
    (allocations, Vec::new())
}

fn ids(claims: &[Claims]) -> Vec<Vec<&str>> {
    claims
        .iter()
        .map(|claims| claims.devices.iter().map(|it| it.id.as_str()).collect())
        .collect()
}

#[test]
fn discrete_resources_are_allocated_by_count() {
    let (allocations, shortages) = fill(&spec_with_reservations(vec![GenericResource::discrete(
        "ssd", 2,
    )]));
    assert_eq!(allocations.len(), 1);
    assert_eq!(
        allocations[0].generic,
        [GenericResource::discrete("ssd", 2)]
    );
    assert_eq!(shortages, ["ssd: 2 requested, 1 free"]);
}

#[test]
fn named_resources_are_allocated_by_name() {
    let (allocations, shortages) = fill(&spec_with_reservations(vec![GenericResource::discrete(
        "card", 1,
    )]));
    let names: Vec<_> = allocations
        .iter()
        .flat_map(|claims| &claims.generic)
        .collect();
    assert_eq!(
        names,
        [
            &GenericResource::named("card", "a"),
            &GenericResource::named("card", "b")
        ]
    );
    assert_eq!(shortages, ["card: 1 requested, 0 free"]);
}

#[test]
fn named_resource_is_not_also_assigned_by_count() {
    let both = spec_with_reservations(vec![
        GenericResource::discrete("card", 1),
        GenericResource::named("card", "a"),
    ]);
    let (allocations, shortages) = fill(&both);
    assert_eq!(
        allocations[0].generic,
        [
            GenericResource::named("card", "a"),
            GenericResource::named("card", "b")
        ]
    );
    assert_eq!(shortages, ["card=a is in use", "card: 1 requested, 0 free"]);
    let (_, shortages) = fill(&spec_with_reservations(vec![GenericResource::named(
        "card", "z",
    )]));
    assert_eq!(shortages, ["card=z does not exist"]);
}

#[test]
fn devices_are_allocated_individually() {
    let request = |count| {
        spec_with_extension(Extension {
            device_requests: vec![DeviceRequest::gpus(count)],
            ..Extension::default()
        })
    };
    let (allocations, shortages) = fill(&request(1));
    assert_eq!(ids(&allocations), [["0"], ["1"]]);
    assert_eq!(shortages, ["devices gpu: 1 requested, 0 free"]);
    let (allocations, shortages) = fill(&request(-1));
    assert_eq!(ids(&allocations), [["0", "1"]]);
    assert_eq!(shortages, ["devices gpu: all requested, 0 free"]);
    let (allocations, shortages) = fill(&request(3));
    assert!(allocations.is_empty());
    assert_eq!(shortages, ["devices gpu: 3 requested, 2 free"]);
}

#[test]
fn device_requested_by_id_or_path_is_assigned() {
    let (allocations, shortages) = fill(&spec_with_extension(Extension {
        device_requests: vec![
            DeviceRequest::gpus(1),
            DeviceRequest {
                device_ids: vec!["0".to_owned()],
                count: 0,
                ..DeviceRequest::gpus(0)
            },
        ],
        ..Extension::default()
    }));
    assert_eq!(
        ids(&allocations),
        [["1", "0"]],
        "in the order of the requests"
    );
    assert_eq!(
        shortages,
        ["device gpu=0 is in use", "devices gpu: 1 requested, 0 free"]
    );
    let mapped = |path: &str| {
        spec_with_extension(Extension {
            devices: vec![DeviceMapping {
                path_on_host: path.to_owned(),
                ..DeviceMapping::default()
            }],
            ..Extension::default()
        })
    };
    let (allocations, shortages) = fill(&mapped("/dev/fake1"));
    assert_eq!(ids(&allocations), [["1"]]);
    assert_eq!(shortages, ["device /dev/fake1 is in use"]);
    assert_eq!(fill(&mapped("/dev/dri")).0.len(), 10, "it is shared");
    assert_eq!(fill(&mapped("/dev/x")).1, ["device /dev/x does not exist"]);
}

#[test]
fn claims_exceed_a_node_that_loses_resources() {
    let spec = spec_with_reservations(vec![GenericResource::discrete("ssd", 3)]);
    let mut node = node();
    let mut claimed = ClaimedResources::default();
    let claims = ResourceRequest::of(&spec).claim(&node, &claimed).unwrap();
    claimed.add(&claims);
    assert!(!claimed.exceeds(&claims, &node));
    node.generic_resources[0] = GenericResource::discrete("ssd", 2);
    assert!(claimed.exceeds(&claims, &node));
}
