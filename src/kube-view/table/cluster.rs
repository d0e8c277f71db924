//! The columns of nodes, storage, configuration, events and access control.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::quantity::Quantity;
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, condition, is_terminating, join, or, scalar, since};
use crate::json::{entries, items, lookup, number, text};

const UNKNOWN: &str = "<unknown>";

pub(super) fn namespace(now: Timestamp) -> Vec<Column> {
    let status = Column::field("Status", "status.phase");
    vec![Column::name(), status, Column::age(now)]
}

pub(super) fn node(now: Timestamp) -> Vec<Column> {
    let address = |name, kind: &'static str| {
        Column::new(name, move |node| {
            let mut addresses = items(&node["status"]["addresses"]).iter();
            let found = addresses.find(|it| it["type"] == kind);
            found.map_or(NONE, |it| text(&it["address"])).to_owned()
        })
    };
    let runtime = "status.nodeInfo.containerRuntimeVersion";
    vec![
        Column::name(),
        Column::new("Status", |node| {
            let status = match condition(node, "Ready")["status"].as_str() {
                Some("True") => "Ready",
                Some(_) => "NotReady",
                None => "Unknown",
            };
            if node["spec"]["unschedulable"] == true {
                format!("{status},SchedulingDisabled")
            } else {
                status.to_owned()
            }
        }),
        Column::new("Roles", |node| {
            let roles = entries(&node["metadata"]["labels"]).filter_map(|(key, value)| {
                let role = key.strip_prefix("node-role.kubernetes.io/");
                role.or_else(|| (key == "kubernetes.io/role").then(|| text(value)))
            });
            let roles: BTreeSet<&str> = roles.filter(|it| !it.is_empty()).collect();
            or(join(roles, ","), NONE)
        }),
        Column::age(now),
        Column::field("Version", "status.nodeInfo.kubeletVersion"),
        address("Internal-IP", "InternalIP").wide(),
        address("External-IP", "ExternalIP").wide(),
        Column::field_or("OS-Image", "status.nodeInfo.osImage", UNKNOWN).wide(),
        Column::field_or("Kernel-Version", "status.nodeInfo.kernelVersion", UNKNOWN).wide(),
        Column::field_or("Container-Runtime", runtime, UNKNOWN).wide(),
    ]
}

fn data() -> Column {
    Column::new("Data", |it| {
        entries(&it["data"]).count() + entries(&it["binaryData"]).count()
    })
}

pub(super) fn config_map(now: Timestamp) -> Vec<Column> {
    vec![Column::name(), data(), Column::age(now)]
}

pub(super) fn secret(now: Timestamp) -> Vec<Column> {
    let kind = Column::field("Type", "type");
    vec![Column::name(), kind, data(), Column::age(now)]
}

pub(super) fn service_account(now: Timestamp) -> Vec<Column> {
    let secrets = Column::new("Secrets", |it| items(&it["secrets"]).len());
    vec![Column::name(), secrets, Column::age(now)]
}

pub(super) fn claim(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        phase(),
        Column::field("Volume", "spec.volumeName"),
        Column::field("Capacity", "status.capacity.storage"),
        access_modes("status.accessModes"),
        Column::field("StorageClass", "spec.storageClassName"),
        attributes_class(),
        Column::age(now),
        Column::field_or("VolumeMode", "spec.volumeMode", "<unset>").wide(),
    ]
}

pub(super) fn volume(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field("Capacity", "spec.capacity.storage"),
        access_modes("spec.accessModes"),
        Column::field("Reclaim Policy", "spec.persistentVolumeReclaimPolicy"),
        phase(),
        Column::new("Claim", |it| match &it["spec"]["claimRef"] {
            Value::Null => String::new(),
            claim => format!("{}/{}", text(&claim["namespace"]), text(&claim["name"])),
        }),
        Column::field("StorageClass", "spec.storageClassName"),
        attributes_class(),
        Column::field("Reason", "status.reason"),
        Column::age(now),
        Column::field_or("VolumeMode", "spec.volumeMode", "<unset>").wide(),
    ]
}

fn phase() -> Column {
    Column::new("Status", |it| {
        if is_terminating(it) {
            "Terminating".to_owned()
        } else {
            scalar(&it["status"]["phase"])
        }
    })
}

fn attributes_class() -> Column {
    let path = "spec.volumeAttributesClassName";
    Column::field_or("VolumeAttributesClass", path, "<unset>")
}

fn access_modes(path: &'static str) -> Column {
    const MODES: [(&str, &str); 4] = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    Column::new("Access Modes", move |it| {
        let modes = items(lookup(it, path));
        let present = MODES
            .iter()
            .filter(|it| modes.iter().any(|mode| mode == it.0));
        join(present.map(|it| it.1), ",")
    })
}

pub(super) fn storage_class(now: Timestamp) -> Vec<Column> {
    let default = "storageclass.kubernetes.io/is-default-class";
    vec![
        Column::new("Name", move |it| {
            let metadata = &it["metadata"];
            let name = text(&it["metadata"]["name"]);
            if metadata["annotations"][default] == "true" {
                format!("{name} (default)")
            } else {
                name.to_owned()
            }
        })
        .as_name(),
        Column::field("Provisioner", "provisioner"),
        Column::field_or("ReclaimPolicy", "reclaimPolicy", "Delete"),
        Column::field_or("VolumeBindingMode", "volumeBindingMode", "Immediate"),
        Column::new("AllowVolumeExpansion", |it| {
            it["allowVolumeExpansion"] == true
        }),
        Column::age(now),
    ]
}

pub(super) fn priority_class(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Value", |it| it["value"].as_i64().unwrap_or(0)).of_type("integer"),
        Column::new("Global-Default", |it| it["globalDefault"] == true).of_type("boolean"),
        Column::age(now),
        Column::field("PreemptionPolicy", "preemptionPolicy"),
    ]
}

pub(super) fn quota(now: Timestamp) -> Vec<Column> {
    let usage = |name, of_limits: bool| {
        Column::new(name, move |quota| {
            let hard = entries(&quota["status"]["hard"]);
            let hard = hard.filter(|it| it.0.starts_with("limits.") == of_limits);
            let usage = hard.map(|(resource, hard)| {
                let used = or(scalar(&quota["status"]["used"][resource]), "0");
                format!("{resource}: {used}/{}", scalar(hard))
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
    let seen = |name, paths: &'static [&'static str]| {
        Column::new(name, move |event| {
            let mut times = paths.iter().map(|path| lookup(event, path));
            since(times.find(|it| !it.is_null()).unwrap_or(&Value::Null), now)
        })
    };
    let last = &[
        "series.lastObservedTime",
        "lastTimestamp",
        "firstTimestamp",
        "eventTime",
    ];
    vec![
        seen("Last Seen", last),
        Column::field("Type", "type"),
        Column::field("Reason", "reason"),
        Column::new("Object", |it| {
            let object = &it["involvedObject"];
            let kind = text(&object["kind"]).to_lowercase();
            match text(&object["name"]) {
                "" => kind,
                name => format!("{kind}/{name}"),
            }
        }),
        Column::field("Subobject", "involvedObject.fieldPath").wide(),
        Column::new("Source", |it| {
            let source = &it["source"];
            let component = or(text(&source["component"]), text(&it["reportingComponent"]));
            match or(text(&source["host"]), text(&it["reportingInstance"])) {
                host if host.is_empty() => component,
                host => format!("{component}, {host}"),
            }
        })
        .wide(),
        Column::new("Message", |it| text(&it["message"]).trim().to_owned()),
        seen("First Seen", &last[2..]).wide(),
        Column::new("Count", |it| {
            let series = it["series"]["count"].as_u64();
            series.unwrap_or_else(|| number(&it["count"]).max(1))
        })
        .wide(),
        Column::name().wide(),
    ]
}

pub(super) fn lease(now: Timestamp) -> Vec<Column> {
    let holder = Column::field("Holder", "spec.holderIdentity");
    vec![Column::name(), holder, Column::age(now)]
}

pub(super) fn binding(now: Timestamp) -> Vec<Column> {
    let subjects = |name, kind: &'static str| {
        Column::new(name, move |binding| {
            let subjects = items(&binding["subjects"]).iter();
            let names = subjects
                .filter(|it| it["kind"] == kind)
                .map(|it| match kind {
                    "ServiceAccount" => format!("{}/{}", text(&it["namespace"]), text(&it["name"])),
                    _ => text(&it["name"]).to_owned(),
                });
            join(names, ", ")
        })
        .wide()
    };
    vec![
        Column::name(),
        Column::new("Role", |it| {
            let role = &it["roleRef"];
            format!("{}/{}", text(&role["kind"]), text(&role["name"]))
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
            let parts = items(&it["containers"]).iter().chain([it]);
            let amounts = parts.filter_map(|it| Quantity::from_json(&it["usage"][resource]));
            let total = match resource {
                "cpu" => {
                    Quantity::from_milli(amounts.map(|it| it.milli()).fold(0, i64::saturating_add))
                }
                _ => {
                    Quantity::from_bytes(amounts.map(|it| it.whole()).fold(0, i64::saturating_add))
                }
            };
            total.to_string()
        })
    };
    let window = Column::field("Window", "window");
    vec![Column::name(), total("cpu"), total("memory"), window]
}
