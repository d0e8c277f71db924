//! The differences between a stack's files and its deployed objects.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;
use swarmr_spec::difference::differences;
use swarmr_spec::{Mode, ServiceSpec};

use crate::{IMAGE, filled};

/// Summarizes the differences between two specs.
pub fn summarize_changes(old: &ServiceSpec, new: &ServiceSpec) -> String {
    let mut old = filled(old);
    let new = filled(new);
    // The label duplicates the image, so do not report it as a separate change.
    if let Some(image) = new.labels.get(IMAGE) {
        old.labels.insert(IMAGE.to_owned(), image.clone());
    }
    differences(&old, &new).join(", ")
}

/// Returns the current spec, with networks by name, and the desired spec, in which fields that the Compose
/// files leave unset keep their current values.
pub fn comparable(
    desired: &ServiceSpec,
    existing: &ServiceSpec,
    networks: &BTreeMap<String, String>,
) -> (ServiceSpec, ServiceSpec) {
    let old = with_network_names(existing, networks);
    let mut new = desired.clone();
    new.task_template.force_update = old.task_template.force_update;
    // Keep the current replica count if the file sets none. With autoscaling, the file's count is only the initial one.
    let scales = old.autoscale().is_some() && new.autoscale().is_some();
    if let (Mode::Replicated(old), Mode::Replicated(new)) = (&old.mode, &mut new.mode) {
        new.replicas = new.replicas.filter(|_| !scales).or(old.replicas);
    }
    // Docker's client appends the digest to the image name. If the deployed image differs only by
    // that digest, keep the digest and the platforms.
    let old_image = &old.task_template.container_spec.image;
    let image = &mut new.task_template.container_spec.image;
    if is_pinned_form(old_image, image) {
        image.clone_from(old_image);
        let platforms = |spec: &ServiceSpec| spec.task_template.placement().platforms;
        if platforms(&new).is_empty() {
            let platforms = platforms(&old);
            new.task_template
                .placement
                .get_or_insert_default()
                .platforms = platforms;
        }
    }
    for container in new.swarmr.iter_mut().flat_map(|it| &mut it.containers) {
        let image = &mut container.container_spec.image;
        if let Some(deployed) = pinned_image(&old, &container.name, image) {
            deployed.clone_into(image);
        }
    }
    for init in new.swarmr.iter_mut().flat_map(|it| &mut it.init_containers) {
        let mut deployed = old.inheriting_init_containers().iter();
        let deployed =
            deployed.find(|it| it.name == init.name && is_pinned_form(&it.image, &init.image));
        if let Some(deployed) = deployed {
            init.image.clone_from(&deployed.image);
        }
    }
    (old, new)
}

/// Returns a stored spec with its networks as a Compose file has them: by name, and sorted.
pub fn with_network_names(spec: &ServiceSpec, networks: &BTreeMap<String, String>) -> ServiceSpec {
    let mut spec = spec.clone();
    let attachments = &mut spec.task_template.networks;
    for network in attachments.iter_mut() {
        if let Some(name) = networks.get(&network.target) {
            network.target.clone_from(name);
        }
    }
    attachments.sort_by(|left, right| left.target.cmp(&right.target));
    spec
}

/// Returns whether `deployed` is `image` with a digest.
pub fn is_pinned_form(deployed: &str, image: &str) -> bool {
    let added = deployed.strip_prefix(image);
    added.is_some_and(|rest| {
        let rest = rest.strip_prefix(":latest").unwrap_or(rest);
        rest.starts_with("@sha256:") || (rest.is_empty() && image.contains('@'))
    })
}

/// Returns the image of the container `name` in `deployed`, if that is `image` with a digest.
fn pinned_image<'a>(deployed: &'a ServiceSpec, name: &str, image: &str) -> Option<&'a str> {
    let container = deployed
        .other_containers()
        .iter()
        .find(|it| it.name == name)?;
    Some(container.container_spec.image.as_str()).filter(|it| is_pinned_form(it, image))
}

/// Lists the fields in which two specs differ.
pub fn changed_fields<S: Serialize>(old: &S, new: &S) -> String {
    let [old, new] = [old, new].map(|spec| serde_json::to_value(spec).unwrap_or_default());
    let keys = [&old, &new]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(|it| it.keys());
    let changed = keys
        .filter(|key| old[key] != new[key])
        .map(|key| key.to_lowercase());
    Vec::from_iter(BTreeSet::from_iter(changed)).join(", ")
}
