//! Validation of ConfigMaps, Secrets, Events, Leases and the options of deletions.

use serde_json::Value;

use super::cursor::Cursor;
use super::names;
use crate::Resource;
use crate::json::{Path, text};
use crate::prune::decode_base64;

const MAX_DATA_BYTES: usize = 1 << 20;

/// Returns the length of the bytes that canonical base64 encodes.
fn decoded_len(encoded: &str) -> usize {
    encoded.trim_end_matches('=').len() * 3 / 4
}

/// Returns the position of a key in a map, whether it is present or not.
fn entry<'v, 'p>(map: &'p Cursor<'v, '_>, key: &'p str) -> Cursor<'v, 'p> {
    Cursor {
        value: &map.value[key],
        path: Path::Key(&map.path, key),
        errors: map.errors,
        budget: map.budget,
    }
}

pub(super) fn config_map(map: Cursor<'_, '_>, old: Option<&Value>) {
    let data = map.get("data");
    let mut size = 0;
    for (key, value) in data.entries() {
        value.check_text(key, names::data_key);
        if !map.value["binaryData"][key].is_null() {
            value.invalid_as(key, "duplicate of key present in binaryData");
        }
        size += value.text().len();
    }
    for (key, value) in map.get("binaryData").entries() {
        value.check_text(key, names::data_key);
        size += decoded_len(value.text());
    }
    if size > MAX_DATA_BYTES {
        data.too_long(MAX_DATA_BYTES);
    }
    check_immutable(map, old);
}

pub(super) fn secret(secret: Cursor<'_, '_>, old: Option<&Value>) {
    if let Some(old) = old {
        secret.immutable(old, &["type"]);
    }
    check_immutable(secret, old);
    let data = secret.get("data");
    let mut size = 0;
    for (key, value) in data.entries() {
        value.check_text(key, names::data_key);
        size += decoded_len(value.text());
    }
    if size > MAX_DATA_BYTES {
        data.too_long(MAX_DATA_BYTES);
    }
    let is_missing = |key: &str| data.value[key].is_null();
    let required: &[&str] = match text(&secret.value["type"]) {
        "kubernetes.io/service-account-token" => {
            let annotations = secret.get("metadata.annotations");
            entry(&annotations, "kubernetes.io/service-account.name").require();
            &[]
        }
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/basic-auth" if is_missing("username") && is_missing("password") => {
            &["username", "password"]
        }
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        _ => &[],
    };
    for key in required {
        let value = entry(&data, key);
        if !value.is_set() {
            value.required("");
        } else if key.starts_with(".docker") {
            let bytes = decode_base64(value.text()).unwrap_or_default();
            // The parser's message could quote the content.
            if !serde_json::from_slice(&bytes).is_ok_and(|it: Value| it.is_object()) {
                value.invalid_as("<secret contents redacted>", "must be a JSON object");
            }
        }
    }
}

fn check_immutable(object: Cursor<'_, '_>, old: Option<&Value>) {
    let Some(old) = old.filter(|it| it["immutable"] == true) else {
        return;
    };
    for name in ["immutable", "data", "binaryData"] {
        if object.value[name] != old[name] {
            object
                .get(name)
                .forbidden("field is immutable when `immutable` is set");
        }
    }
}

pub(super) fn event(event: Cursor<'_, '_>, resource: &Resource, old: Option<&Value>) {
    let subject = match resource.group.as_str() {
        "" => &event.value["involvedObject"],
        _ => &event.value["regarding"],
    };
    let namespace = event.get("metadata.namespace").text();
    let theirs = text(&subject["namespace"]);
    let is_consistent = match theirs {
        "" => matches!(namespace, "default" | "kube-system"),
        _ => theirs == namespace || event.has("eventTime"),
    };
    if !is_consistent {
        (event.get("involvedObject.namespace"))
            .invalid_as(theirs, "does not match event.namespace");
    }
    if resource.group.is_empty() || old.is_some() {
        return;
    }
    let required = [
        "eventTime",
        "reportingController",
        "reportingInstance",
        "action",
        "reason",
    ];
    for name in required {
        event.get(name).require();
    }
    let kind = event.get("type");
    if !matches!(kind.text(), "Normal" | "Warning") {
        kind.invalid_as("", &format!("has invalid value: {}", kind.text()));
    }
    if event.get("note").text().len() > 1024 {
        event
            .get("message")
            .invalid_as("", "can have at most 1024 characters");
    }
}

pub(super) fn lease(spec: Cursor<'_, '_>) {
    spec.get("leaseDurationSeconds")
        .at_least(1, "must be greater than 0");
    spec.get("leaseTransitions").non_negative();
}

pub(super) fn delete_options(options: Cursor<'_, '_>) {
    let policy = options.get("propagationPolicy");
    if policy.is_set() && options.has("orphanDependents") {
        policy.invalid("orphanDependents and deletionPropagation cannot be both set");
    }
    policy.one_of(&["Foreground", "Background", "Orphan"]);
    options
        .get("dryRun")
        .items()
        .for_each(|it| it.one_of(&["All"]));
}
