//! Validation of a write to a pod's subresource `ephemeralcontainers`.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_spec::budget::Budget;

use super::cursor::Cursor;
use super::{container, names};
use crate::json::{Path, is_zero};
use crate::{FieldError, k8s};

const NOT_EPHEMERAL: &str = "cannot be set for an Ephemeral Container";
const FORBIDDEN_FIELDS: [&str; 6] = [
    "ports",
    "resizePolicy",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
];

/// Returns the errors in the ephemeral containers of a complete pod, which is otherwise `current`.
pub fn validate_ephemeral_containers(
    pod: &Value,
    current: &Value,
    budget: &Budget,
) -> Vec<FieldError> {
    let errors = RefCell::default();
    let root = Cursor {
        value: pod,
        path: Path::Root,
        errors: &errors,
        budget,
    };
    let list = root.get("spec.ephemeralContainers");
    let spec = k8s::Pod::new(pod).spec();
    let targets = BTreeSet::from_iter(spec.all_containers().map(|it| it.name()));
    let volumes = BTreeSet::from_iter(spec.volumes().map(|it| it.name()));
    let mut seen = targets.clone();
    for ephemeral in list.items() {
        check_container(ephemeral, &volumes);
        ephemeral.get("name").unique(&mut seen);
        let target = ephemeral.get("targetContainerName");
        if target.is_set() && !targets.contains(target.text()) {
            target.report(|path| FieldError::not_found(path, target.value));
        }
    }
    for old in k8s::Pod::new(current).spec().ephemeral_containers() {
        let name = old.name();
        let change = match spec.ephemeral_containers().find(|it| it.name() == name) {
            Some(new) if new == old => continue,
            Some(_) => "changed",
            None => "removed",
        };
        list.forbidden(&format!(
            "existing ephemeral containers {name:?} may not be {change}\n"
        ));
    }
    errors.take()
}

fn check_container(ephemeral: Cursor<'_, '_>, volumes: &BTreeSet<&str>) {
    ephemeral.get("name").check_required(names::dns_label);
    let image = ephemeral.get("image");
    if image.require() && image.text().trim() != image.text() {
        image.invalid("must not have leading or trailing whitespace");
    }
    (ephemeral.get("terminationMessagePolicy")).one_of(&["File", "FallbackToLogsOnError"]);
    (ephemeral.get("imagePullPolicy")).one_of(&["Always", "IfNotPresent", "Never"]);
    container::variables(ephemeral);
    container::mounts(ephemeral, volumes);
    container::security_context(ephemeral.get("securityContext"));
    for name in FORBIDDEN_FIELDS {
        ephemeral.get(name).forbid(NOT_EPHEMERAL);
    }
    let resources = ephemeral.get("resources");
    if !is_zero(resources.value) {
        resources.forbidden(NOT_EPHEMERAL);
    }
    for mount in ephemeral.get("volumeMounts").items() {
        mount.get("subPath").forbid(NOT_EPHEMERAL);
        mount.get("subPathExpr").forbid(NOT_EPHEMERAL);
    }
}
