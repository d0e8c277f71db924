//! The columns of nodes, storage, configuration, events and access control.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::quantity::Quantity;
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, condition, join, or, scalar, since};
use crate::json::number;

const UNKNOWN: &str = "<unknown>";

pub(super) fn namespace(now: Timestamp) -> Vec<Column> {
    let status = Column::text("Status", |it| k8s::Namespace::new(it).status().phase());
    vec![Column::name(), status, Column::age(now)]
}

pub(super) fn node(now: Timestamp) -> Vec<Column> {
    let address = |name, kind: &'static str| {
        Column::new(name, move |node| {
            let mut addresses = k8s::Node::new(node).status().addresses();
            let found = addresses.find(|it| it.type_() == kind);
            found.map_or(NONE, |it| it.address()).to_owned()
        })
    };
    vec![
        Column::name(),
        Column::new("Status", |node| {
            let status = match condition(node, "Ready").map(|it| it.status()) {
                Some("True") => "Ready",
                Some(_) => "NotReady",
                None => "Unknown",
            };
            if k8s::Node::new(node).spec().unschedulable() {
                format!("{status},SchedulingDisabled")
            } else {
                status.to_owned()
            }
        }),
        Column::new("Roles", |node| {
            let roles =
                k8s::Node::new(node)
                    .metadata()
                    .labels()
                    .iter()
                    .filter_map(|(key, value)| {
                        let role = key.strip_prefix("node-role.kubernetes.io/");
                        role.or_else(|| (key == "kubernetes.io/role").then_some(value))
                    });
            let roles: BTreeSet<&str> = roles.filter(|it| !it.is_empty()).collect();
            or(join(roles, ","), NONE)
        }),
        Column::age(now),
        Column::text("Version", |it| {
            k8s::Node::new(it).status().node_info().kubelet_version()
        }),
        address("Internal-IP", "InternalIP").wide(),
        address("External-IP", "ExternalIP").wide(),
        Column::text("OS-Image", |it| {
            k8s::Node::new(it).status().node_info().os_image()
        })
        .or(UNKNOWN)
        .wide(),
        Column::text("Kernel-Version", |it| {
            k8s::Node::new(it).status().node_info().kernel_version()
        })
        .or(UNKNOWN)
        .wide(),
        Column::text("Container-Runtime", |it| {
            k8s::Node::new(it)
                .status()
                .node_info()
                .container_runtime_version()
        })
        .or(UNKNOWN)
        .wide(),
    ]
}

fn data() -> Column {
    Column::new("Data", |it| {
        // A Secret has no binary data.
        let object = k8s::ConfigMap::new(it);
        object.data().len() + object.binary_data().len()
    })
}

pub(super) fn config_map(now: Timestamp) -> Vec<Column> {
    vec![Column::name(), data(), Column::age(now)]
}

pub(super) fn secret(now: Timestamp) -> Vec<Column> {
    let kind = Column::text("Type", |it| k8s::Secret::new(it).type_());
    vec![Column::name(), kind, data(), Column::age(now)]
}

pub(super) fn service_account(now: Timestamp) -> Vec<Column> {
    let secrets = Column::new("Secrets", |it| k8s::ServiceAccount::new(it).secrets().len());
    vec![Column::name(), secrets, Column::age(now)]
}

pub(super) fn claim(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        phase(),
        Column::text("Volume", |it| {
            k8s::PersistentVolumeClaim::new(it).spec().volume_name()
        }),
        Column::text("Capacity", |it| {
            k8s::PersistentVolumeClaim::new(it)
                .status()
                .capacity()
                .get("storage")
                .as_str()
        }),
        access_modes(|it| k8s::PersistentVolumeClaim::new(it).status().access_modes()),
        Column::text("StorageClass", |it| {
            k8s::PersistentVolumeClaim::new(it)
                .class_name()
                .unwrap_or_default()
        }),
        attributes_class(),
        Column::age(now),
        Column::text("VolumeMode", |it| {
            k8s::PersistentVolumeClaim::new(it)
                .spec()
                .volume_mode()
                .unwrap_or_default()
        })
        .or("<unset>")
        .wide(),
    ]
}

pub(super) fn volume(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Capacity", |it| {
            k8s::PersistentVolume::new(it)
                .spec()
                .capacity()
                .get("storage")
                .as_str()
        }),
        access_modes(|it| k8s::PersistentVolume::new(it).spec().access_modes()),
        Column::text("Reclaim Policy", |it| {
            k8s::PersistentVolume::new(it)
                .spec()
                .persistent_volume_reclaim_policy()
        }),
        phase(),
        Column::new("Claim", |it| {
            let claim = k8s::PersistentVolume::new(it).spec().claim_ref().if_set();
            scalar(claim.map(|it| format!("{}/{}", it.namespace(), it.name())))
        }),
        Column::text("StorageClass", |it| {
            k8s::PersistentVolume::new(it).class_name()
        }),
        attributes_class(),
        Column::text("Reason", |it| {
            k8s::PersistentVolume::new(it).status().reason()
        }),
        Column::age(now),
        Column::text("VolumeMode", |it| {
            k8s::PersistentVolume::new(it)
                .spec()
                .volume_mode()
                .unwrap_or_default()
        })
        .or("<unset>")
        .wide(),
    ]
}

fn phase() -> Column {
    Column::text("Status", |it| {
        if k8s::metadata(it).is_deleting() {
            "Terminating"
        } else {
            k8s::Object::new(it).status().phase()
        }
    })
}

/// A PersistentVolume has the same field.
fn attributes_class() -> Column {
    Column::text("VolumeAttributesClass", |it| {
        k8s::PersistentVolumeClaim::new(it)
            .spec()
            .volume_attributes_class_name()
            .unwrap_or_default()
    })
    .or("<unset>")
}

fn access_modes(modes: fn(&Value) -> k8s::List<'_, &str>) -> Column {
    const MODES: [(&str, &str); 4] = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    Column::new("Access Modes", move |it| {
        let present = MODES
            .iter()
            .filter(|(name, _)| modes(it).any(|mode| mode == *name));
        join(present.map(|it| it.1), ",")
    })
}

pub(super) fn storage_class(now: Timestamp) -> Vec<Column> {
    let default = "storageclass.kubernetes.io/is-default-class";
    vec![
        Column::new("Name", move |it| {
            let metadata = k8s::metadata(it);
            let name = metadata.name();
            if metadata.annotations().get(default) == "true" {
                format!("{name} (default)")
            } else {
                name.to_owned()
            }
        })
        .as_name(),
        Column::text("Provisioner", |it| k8s::StorageClass::new(it).provisioner()),
        Column::text("ReclaimPolicy", |it| {
            k8s::StorageClass::new(it)
                .reclaim_policy()
                .unwrap_or_default()
        })
        .or("Delete"),
        Column::text("VolumeBindingMode", |it| {
            k8s::StorageClass::new(it)
                .volume_binding_mode()
                .unwrap_or_default()
        })
        .or("Immediate"),
        Column::new("AllowVolumeExpansion", |it| {
            k8s::StorageClass::new(it).allow_volume_expansion() == Some(true)
        }),
        Column::age(now),
    ]
}

pub(super) fn priority_class(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Value", |it| {
            k8s::PriorityClass::new(it).value().unwrap_or(0)
        })
        .of_type("integer"),
        Column::new("Global-Default", |it| {
            k8s::PriorityClass::new(it).global_default()
        })
        .of_type("boolean"),
        Column::age(now),
        Column::text("PreemptionPolicy", |it| {
            k8s::PriorityClass::new(it)
                .preemption_policy()
                .unwrap_or_default()
        }),
    ]
}

pub(super) fn quota(now: Timestamp) -> Vec<Column> {
    let usage = |name, of_limits: bool| {
        Column::new(name, move |quota| {
            let hard = k8s::ResourceQuota::new(quota).status().hard().iter();
            let hard = hard.filter(|it| it.0.starts_with("limits.") == of_limits);
            let usage = hard.map(|(resource, hard)| {
                let used = or(
                    k8s::ResourceQuota::new(quota)
                        .status()
                        .used()
                        .get(resource)
                        .as_str(),
                    "0",
                );
                format!("{resource}: {used}/{}", hard.as_str())
            });
            join(usage, ", ")
        })
    };
    vec![
        Column::name(),
        usage("Request", false),
        usage("Limit", true),
        Column::age(now),
    ]
}

pub(super) fn event(now: Timestamp) -> Vec<Column> {
    let first_seen = |event: k8s::Event<'_>| event.first_timestamp().or(event.event_time());
    vec![
        Column::new("Last Seen", move |it| {
            let event = k8s::Event::new(it);
            let last = event
                .series()
                .last_observed_time()
                .or(event.last_timestamp());
            since(last.or(first_seen(event)), now)
        }),
        Column::text("Type", |it| k8s::Event::new(it).type_()),
        Column::text("Reason", |it| k8s::Event::new(it).reason()),
        Column::new("Object", |it| {
            let object = k8s::Event::new(it).involved_object();
            let kind = object.kind().to_lowercase();
            match object.name() {
                "" => kind,
                name => format!("{kind}/{name}"),
            }
        }),
        Column::text("Subobject", |it| {
            k8s::Event::new(it).involved_object().field_path()
        })
        .wide(),
        Column::new("Source", |it| {
            let source = k8s::Event::new(it).source();
            let component = or(
                source.component(),
                k8s::Event::new(it).reporting_component(),
            );
            match or(source.host(), k8s::Event::new(it).reporting_instance()) {
                host if host.is_empty() => component,
                host => format!("{component}, {host}"),
            }
        })
        .wide(),
        Column::new("Message", |it| {
            k8s::Event::new(it).message().trim().to_owned()
        }),
        Column::new("First Seen", move |it| {
            since(first_seen(k8s::Event::new(it)), now)
        })
        .wide(),
        Column::new("Count", |it| {
            let series = checked::<u64>(k8s::Event::new(it).series().count());
            series.unwrap_or_else(|| number(k8s::Event::new(it).count()).max(1))
        })
        .wide(),
        Column::name().wide(),
    ]
}

pub(super) fn lease(now: Timestamp) -> Vec<Column> {
    let holder = Column::text("Holder", |it| {
        k8s::Lease::new(it)
            .spec()
            .holder_identity()
            .unwrap_or_default()
    });
    vec![Column::name(), holder, Column::age(now)]
}

pub(super) fn binding(now: Timestamp) -> Vec<Column> {
    let subjects = |name, kind: &'static str| {
        Column::new(name, move |binding| {
            let subjects = k8s::RoleBinding::new(binding).subjects();
            let names = subjects
                .filter(|it| it.kind() == kind)
                .map(|it| match kind {
                    "ServiceAccount" => format!("{}/{}", it.namespace(), it.name()),
                    _ => it.name().to_owned(),
                });
            join(names, ", ")
        })
        .wide()
    };
    vec![
        Column::name(),
        Column::new("Role", |it| {
            let role = k8s::RoleBinding::new(it).role_ref();
            format!("{}/{}", role.kind(), role.name())
        }),
        Column::age(now),
        subjects("Users", "User"),
        subjects("Groups", "Group"),
        subjects("ServiceAccounts", "ServiceAccount"),
    ]
}

pub(super) fn metrics() -> Vec<Column> {
    let total = |resource: &'static str| {
        Column::new(resource, move |it| {
            let containers = k8s::PodMetrics::new(it).containers().map(|it| it.usage());
            let usages = containers.chain([k8s::NodeMetrics::new(it).usage()]);
            let amounts = usages.map(|it| it.get(resource));
            let total = match resource {
                "cpu" => Quantity::from_milli(
                    amounts
                        .filter_map(|it| it.milli())
                        .fold(0, i64::saturating_add),
                ),
                _ => Quantity::from_bytes(
                    amounts
                        .filter_map(|it| it.whole())
                        .fold(0, i64::saturating_add),
                ),
            };
            total.to_string()
        })
    };
    let window = Column::text("Window", |it| k8s::PodMetrics::new(it).window());
    vec![Column::name(), total("cpu"), total("memory"), window]
}
