//! Validation of pods and pod templates.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::{container, metadata, names, resources, scheduling, volume};
use crate::json::{items, same_except};

pub(super) fn pod(spec: Cursor<'_, '_>, old: Option<&Value>) {
    pod_spec(spec, &[]);
    for list in ["containers", "initContainers"] {
        for container in spec.get(list).items() {
            let image = container.get("image");
            if image.text().trim() != image.text() {
                image.invalid("must not have leading or trailing whitespace");
            }
        }
    }
    match old {
        Some(old) if old != spec.value => update(spec, old),
        Some(_) => {}
        None => (spec.get("ephemeralContainers"))
            .forbid("cannot be set on create; use the ephemeralcontainers updates instead"),
    }
}

/// `claims` are the names of further volumes, from a StatefulSet's claim templates.
pub(super) fn template(template: Cursor<'_, '_>, claims: &[&str]) {
    let meta = &template.value["metadata"];
    metadata::labels(template.named("labels", &meta["labels"]));
    metadata::annotations(template.named("annotations", &meta["annotations"]));
    pod_spec(template.get("spec"), claims);
    (template.get("spec.ephemeralContainers"))
        .forbid("ephemeral containers not allowed in pod template");
}

fn pod_spec(spec: Cursor<'_, '_>, claims: &[&str]) {
    let mut volumes = volume::volumes(spec.get("volumes"));
    volumes.extend(claims);
    container::containers(spec, &volumes);
    resources::requirements(spec.get("resources"));
    (spec.get("restartPolicy")).one_of(&["Always", "OnFailure", "Never"]);
    (spec.get("dnsPolicy")).one_of(&["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"]);
    metadata::labels(spec.get("nodeSelector"));
    security_context(spec);
    scheduling::affinity(spec.get("affinity"));
    dns_config(spec);
    scheduling::spread_constraints(spec.get("topologySpreadConstraints"));
    for name in ["serviceAccountName", "nodeName"] {
        spec.get(name).check_if_set(names::subdomain);
    }
    (spec.get("activeDeadlineSeconds")).between(1, i32::MAX.into());
    for name in ["hostname", "subdomain"] {
        spec.get(name).check_if_set(names::dns_label);
    }
    scheduling::tolerations(spec.get("tolerations"));
    for alias in spec.get("hostAliases").items() {
        alias.get("ip").check(names::ip);
        for name in alias.get("hostnames").items() {
            name.check(names::subdomain);
        }
    }
    for name in ["priorityClassName", "runtimeClassName"] {
        spec.get(name).check_if_set(names::subdomain);
    }
    if let Some(os) = spec.optional("os")
        && os.get("name").require()
    {
        os.with(&os.value["name"]).one_of(&["linux", "windows"]);
    }
}

fn security_context(spec: Cursor<'_, '_>) {
    let context = spec.get("securityContext");
    context.get("fsGroup").between(0, i32::MAX.into());
    container::identity_and_profiles(context);
    for group in context.get("supplementalGroups").items() {
        group.between(0, i32::MAX.into());
    }
    let mut seen = BTreeSet::new();
    for sysctl in context.get("sysctls").items() {
        let name = sysctl.get("name");
        let is_valid = |part: &str| names::dns_label(&part.replace('_', "-")).is_empty();
        if name.require() && !name.text().split(['.', '/']).all(is_valid) {
            name.invalid(
                "must have at most 253 characters and match regex \
                 ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$",
            );
        }
        name.unique(&mut seen);
    }
    let shares = spec.get("shareProcessNamespace");
    if shares.value == true && spec.has("hostPID") {
        shares.invalid("ShareProcessNamespace and HostPID cannot both be enabled");
    }
}

fn dns_config(spec: Cursor<'_, '_>) {
    let config = spec.get("dnsConfig");
    let servers = config.get("nameservers");
    let searches = config.get("searches");
    if spec.value["dnsPolicy"] == "None"
        && config.require_with("must provide `dnsConfig` when `dnsPolicy` is None")
    {
        servers.require_with("must provide at least one DNS nameserver when `dnsPolicy` is None");
    }
    if servers.count() > 3 {
        servers.invalid("must not have more than 3 nameservers");
    }
    servers.items().for_each(|it| it.check(names::ip));
    if searches.count() > 32 {
        searches.invalid("must not have more than 32 search paths");
    }
    searches
        .items()
        .for_each(|it| it.check(names::search_domain));
    for option in config.get("options").items().filter(|it| !it.has("name")) {
        option.required("must not be empty");
    }
}

fn update(spec: Cursor<'_, '_>, old: &Value) {
    let lists = ["containers", "initContainers"];
    if let Some(name) = lists
        .iter()
        .find(|it| spec.get(it).count() != items(&old[**it]).len())
    {
        return spec
            .get(name)
            .forbidden("pod updates may not add or remove containers");
    }
    let deadline = spec.get("activeDeadlineSeconds");
    match (deadline.integer(), old["activeDeadlineSeconds"].as_i64()) {
        (Some(new), Some(old)) if new > old => {
            deadline.invalid("must be less than or equal to previous value");
        }
        (None, Some(_)) => deadline.invalid("must not update from a positive integer to nil value"),
        _ => {}
    }
    let tolerations = spec.get("tolerations");
    let is_kept = |old: &Value| {
        let mut new = items(tolerations.value).iter();
        new.any(|new| same_except(new, old, &["tolerationSeconds"]))
    };
    if old["tolerations"] != *tolerations.value && !items(&old["tolerations"]).iter().all(is_kept) {
        tolerations
            .forbidden("existing toleration can not be modified except its tolerationSeconds");
    }
    let keeps_containers = lists.iter().all(|list| {
        let mut pairs = items(&spec.value[*list]).iter().zip(items(&old[*list]));
        pairs.all(|(new, old)| same_except(new, old, &["image"]))
    });
    let mutable = [
        "containers",
        "initContainers",
        "activeDeadlineSeconds",
        "tolerations",
    ];
    if !keeps_containers || !same_except(spec.value, old, &mutable) {
        spec.forbidden(
            "pod updates may not change fields other than `spec.containers[*].image`,\
             `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only \
             additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to \
             be set to 1 if it was previously negative)",
        );
    }
}
