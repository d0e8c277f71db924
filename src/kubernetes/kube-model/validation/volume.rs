//! Validation of a pod's volumes, of claims, of PersistentVolumes and of storage classes.

use std::collections::BTreeSet;

use serde_json::Value;

use super::container::{FILE_FIELDS, field_reference, resource_reference};
use super::cursor::Cursor;
use super::{metadata, names, scheduling};
use crate::FieldError;
use crate::json::{Path, entries, same_except};
use crate::quantity::Quantity;

/// The common sources, in the order that decides which of two is reported.
const SOURCES: [&str; 8] = [
    "emptyDir",
    "hostPath",
    "secret",
    "nfs",
    "persistentVolumeClaim",
    "downwardAPI",
    "configMap",
    "projected",
];

/// The sources of a PersistentVolume, in the same order.
const PERSISTENT_SOURCES: &str = "hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd \
    quobyte cephfs iscsi cinder fc flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume \
    azureDisk scaleIO local storageos csi";

/// Returns the names of the valid volumes.
pub(super) fn volumes<'v>(list: Cursor<'v, '_>) -> BTreeSet<&'v str> {
    let mut valid = BTreeSet::new();
    for volume in list.items() {
        let errors_before = list.errors.borrow().len();
        let mut sources = Vec::from_iter(entries(volume.value).map(|(name, _)| name.as_str()));
        sources.retain(|it| *it != "name");
        sources.sort_by_key(|name| {
            SOURCES
                .iter()
                .position(|it| it == name)
                .unwrap_or(usize::MAX)
        });
        if let Some(name) = volume.first_of(&sources, "volume type") {
            source(name, volume.get(name));
        }
        let name = volume.get("name");
        name.check_required(names::dns_label);
        if valid.contains(name.text()) {
            name.duplicate();
        }
        if list.errors.borrow().len() == errors_before {
            valid.insert(name.text());
        }
    }
    valid
}

fn source(name: &str, source: Cursor<'_, '_>) {
    let required: &[&str] = match name {
        "hostPath" => &["path"],
        "secret" => &["secretName"],
        "configMap" => &["name"],
        "nfs" => &["server", "path"],
        "persistentVolumeClaim" => &["claimName"],
        "csi" => &["driver"],
        "ephemeral" => &["volumeClaimTemplate"],
        _ => &[],
    };
    for name in required {
        source.get(name).require();
    }
    mode(source.get("defaultMode"));
    let path = source.get("path");
    match name {
        "emptyDir" if source.get("sizeLimit").text().starts_with('-') => {
            (source.get("sizeLimit"))
                .forbidden("SizeLimit field must be a valid resource quantity");
        }
        "hostPath" => path.check(names::no_backsteps),
        "nfs" if !path.text().starts_with('/') => path.invalid("must be an absolute path"),
        "secret" | "configMap" => keys(source),
        "downwardAPI" => downward_files(source),
        "projected" => projections(source),
        "ephemeral" => {
            (source.optional("volumeClaimTemplate.spec").into_iter()).for_each(claim_spec)
        }
        _ => {}
    }
}

fn mode(mode: Cursor<'_, '_>) {
    if mode.integer().is_some_and(|it| !(0..=0o777).contains(&it)) {
        mode.invalid("must be a number between 0 and 0777 (octal), both inclusive");
    }
}

fn keys(source: Cursor<'_, '_>) {
    for item in source.get("items").items() {
        item.get("key").require();
        item.get("path").check_required(names::file_path);
        mode(item.get("mode"));
    }
}

fn downward_files(source: Cursor<'_, '_>) {
    for item in source.get("items").items() {
        // Kubernetes reports these without `items[N]`.
        let file = source.with(item.value);
        file.get("path").check_required(names::file_path);
        field_reference(file.get("fieldRef"), FILE_FIELDS);
        match (file.has("fieldRef"), file.optional("resourceFieldRef")) {
            (true, None) => {}
            (true, Some(_)) => {
                let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
                file.invalid_as("resource", why);
            }
            (false, Some(reference)) => {
                reference.get("containerName").require();
                resource_reference(reference);
            }
            (false, None) => file.required("one of fieldRef and resourceFieldRef is required"),
        }
        mode(file.get("mode"));
    }
}

fn projections(volume: Cursor<'_, '_>) {
    let mut paths = BTreeSet::new();
    for projection in volume.get("sources").items() {
        for (name, _) in entries(projection.value) {
            let source = projection.get(name);
            match name.as_str() {
                "secret" | "configMap" => {
                    source.get("name").require();
                    keys(source);
                }
                "downwardAPI" => downward_files(source),
                "serviceAccountToken" => {
                    let lifetime = source.get("expirationSeconds");
                    lifetime.at_least(600, "may not specify a duration less than 10 minutes");
                    volume
                        .with(source.value)
                        .get("path")
                        .check_required(names::file_path);
                }
                _ => {}
            }
            for item in source.get("items").items() {
                let path = item.get("path");
                if !paths.insert(path.text()) {
                    let shown = source.value.get("name").unwrap_or(path.value);
                    volume.invalid_as(shown.clone(), "conflicting duplicate paths");
                }
            }
        }
        if entries(projection.value).count() > 1 {
            projection.forbidden("may not specify more than 1 volume type per source");
        }
    }
}

pub(super) fn claim_spec(spec: Cursor<'_, '_>) {
    let modes = spec.get("accessModes");
    modes.require_with("at least 1 access mode is required");
    metadata::selector(spec.get("selector"));
    access_modes(modes);
    let resources = spec.get("resources");
    let size = Cursor {
        value: &resources.value["requests"]["storage"],
        path: Path::Key(&resources.path, "storage"),
        errors: spec.errors,
        budget: spec.budget,
    };
    if size.require() && size.quantity() <= Some(Quantity::default()) {
        size.invalid("must be greater than zero");
    }
    spec.get("storageClassName").check_if_set(names::subdomain);
}

fn access_modes(modes: Cursor<'_, '_>) {
    for mode in modes.items() {
        let choices = [
            "ReadOnlyMany",
            "ReadWriteMany",
            "ReadWriteOnce",
            "ReadWriteOncePod",
        ];
        modes.with(mode.value).one_of(&choices);
    }
    let is_exclusive = |it: &Cursor<'_, '_>| it.value == "ReadWriteOncePod";
    if (1..modes.count()).contains(&modes.items().filter(is_exclusive).count()) {
        modes.forbidden("may not use ReadWriteOncePod with other access modes");
    }
}

pub(super) fn persistent_volume(root: Cursor<'_, '_>, old_spec: Option<&Value>) {
    let spec = root.get("spec");
    spec.get("accessModes").require();
    access_modes(spec.get("accessModes"));
    capacity(spec.get("capacity"));
    let policy = spec.get("persistentVolumeReclaimPolicy");
    if let Some(affinity) = spec.optional("nodeAffinity") {
        let required = affinity.get("required");
        if required.require_with("must specify required node constraints") {
            scheduling::node_selector(required);
        }
    }
    let sources = Vec::from_iter(PERSISTENT_SOURCES.split_whitespace());
    match spec.first_of(&sources, "volume type") {
        None => spec.required("must specify a volume type"),
        Some("local") => {
            spec.get("local.path").check_required(names::no_backsteps);
            (spec.get("nodeAffinity")).require_with("Local volume requires node affinity");
        }
        Some(name) => source(name, spec.get(name)),
    }
    if spec.get("hostPath.path").value == "/" && policy.value == "Recycle" {
        policy.forbidden("may not be 'recycle' for a hostPath mount of '/'");
    }
    spec.get("storageClassName").check_if_set(names::subdomain);
    let Some(old) = old_spec else {
        return;
    };
    if sources.iter().any(|it| spec.value[*it] != old[*it]) {
        (spec.get("persistentvolumesource"))
            .forbidden("spec.persistentvolumesource is immutable after creation");
    }
    // Kubernetes reports these two without `spec`.
    let spec = root.with(spec.value);
    spec.immutable(old, &["volumeMode"]);
    if !old["nodeAffinity"].is_null() {
        spec.immutable(old, &["nodeAffinity"]);
    }
}

fn capacity(capacity: Cursor<'_, '_>) {
    capacity.require();
    if !capacity.has("storage") || capacity.entries().count() > 1 {
        capacity.report(|path| FieldError::unsupported(path, capacity.value, &["storage"]));
    }
    for (_, size) in capacity.entries() {
        if size.quantity() <= Some(Quantity::default()) {
            size.invalid("must be greater than zero");
        }
    }
}

pub(super) fn claim(spec: Cursor<'_, '_>, old: Option<&Value>) {
    claim_spec(spec);
    let Some(old) = old else {
        return;
    };
    let mut mutable = vec!["resources", "volumeAttributesClassName"];
    mutable.extend(
        ["volumeName", "storageClassName"]
            .iter()
            .filter(|it| old[**it].is_null()),
    );
    if !same_except(spec.value, old, &mutable)
        || !same_except(&spec.value["resources"], &old["resources"], &["requests"])
    {
        spec.forbidden(
            "spec is immutable after creation except resources.requests and \
             volumeAttributesClassName for bound claims",
        );
    }
    let size = spec.get("resources.requests.storage");
    if size.quantity() < Quantity::from_json(&old["resources"]["requests"]["storage"]) {
        size.forbidden("field can not be less than previous value");
    }
    spec.immutable(old, &["volumeMode"]);
}

pub(super) fn storage_class(class: Cursor<'_, '_>, old: Option<&Value>) {
    (class.get("provisioner")).check_required(|it| names::qualified_name(&it.to_ascii_lowercase()));
    class.get("reclaimPolicy").one_of(&["Delete", "Retain"]);
    let Some(old) = old else {
        return;
    };
    for name in ["parameters", "provisioner", "reclaimPolicy"] {
        if class.value[name] != old[name] {
            (class.get(name)).forbidden(&format!("updates to {name} are forbidden."));
        }
    }
    class.immutable(old, &["volumeBindingMode"]);
}
