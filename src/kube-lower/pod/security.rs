//! Translation of security contexts. A container's settings override its pod's.

use serde_json::{Map, Value, json};
use swarmr_spec::extension::TaskContainer;
use swarmr_spec::service::Labels;

use super::Pod;
use crate::json::{items, text};

/// The start of the annotations that choose a container's AppArmor profile. Its name follows.
pub(crate) const APP_ARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

pub(super) fn apply(pod: &Pod<'_>, container: &Value, lowered: &mut TaskContainer) {
    let own = &container["securityContext"];
    let setting = |name: &str| effective(pod.spec, container, name);
    let id = |name: &str| setting(name).as_u64().map(|it| it.to_string());
    let spec = &mut lowered.container_spec;
    spec.user = id("runAsUser").unwrap_or_default();
    if let Some(group) = id("runAsGroup") {
        spec.user = format!("{}:{group}", spec.user);
    }
    let groups = items(&pod.spec["securityContext"]["supplementalGroups"]);
    spec.groups = groups.iter().map(Value::to_string).collect();
    spec.read_only = own["readOnlyRootFilesystem"] == true;
    spec.capability_drop = capabilities(&own["capabilities"]["drop"]);
    spec.capability_add = capabilities(&own["capabilities"]["add"]);
    // In Kubernetes, dropping a capability wins over adding it. In Docker, adding wins.
    spec.capability_add
        .retain(|it| !spec.capability_drop.contains(it));
    let privileges = privileges(pod, container);
    if !privileges.is_empty() {
        spec.other
            .insert("Privileges".to_owned(), privileges.into());
    }
    lowered.options.run_as_non_root = setting("runAsNonRoot") == true;
    if own["privileged"] == true {
        lowered.host_config.get_or_insert_default().privileged = true;
    }
    if pod.spec["hostPID"] == true {
        lowered.host_config.get_or_insert_default().pid_mode = "host".to_owned();
    }
}

/// Returns a setting that both a pod and its containers can have.
pub(super) fn effective<'a>(pod: &'a Value, container: &'a Value, name: &str) -> &'a Value {
    match &container["securityContext"][name] {
        Value::Null => &pod["securityContext"][name],
        own => own,
    }
}

fn capabilities(names: &Value) -> Vec<String> {
    let canonical = |name: &Value| match text(name).to_ascii_uppercase() {
        name if name == "ALL" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    };
    items(names).iter().map(canonical).collect()
}

/// Returns `Privileges` of Docker's service API.
fn privileges(pod: &Pod<'_>, container: &Value) -> Map<String, Value> {
    let mut privileges = Map::new();
    let mut set = |name: &str, value: Value| privileges.insert(name.to_owned(), value);
    if container["securityContext"]["allowPrivilegeEscalation"] == false {
        set("NoNewPrivileges", true.into());
    }
    match text(&effective(pod.spec, container, "seccompProfile")["type"]) {
        "" => None,
        "Unconfined" => set("Seccomp", json!({"Mode": "unconfined"})),
        _ => set("Seccomp", json!({"Mode": "default"})),
    };
    let annotation = format!("{APP_ARMOR_ANNOTATION}{}", text(&container["name"]));
    let profiles = [
        &container["securityContext"]["appArmorProfile"]["type"],
        &pod.metadata["annotations"][annotation],
        &pod.spec["securityContext"]["appArmorProfile"]["type"],
    ];
    match profiles.into_iter().find_map(Value::as_str) {
        None => None,
        Some("Unconfined" | "unconfined") => set("AppArmor", json!({"Mode": "disabled"})),
        Some(_) => set("AppArmor", json!({"Mode": "default"})),
    };
    let options = effective(pod.spec, container, "seLinuxOptions");
    let context: Map<String, Value> = ["User", "Role", "Type", "Level"]
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), options.get(name.to_lowercase())?.clone())))
        .collect();
    if !context.is_empty() {
        set("SELinuxContext", context.into());
    }
    privileges
}

pub(super) fn sysctls(pod: &Value) -> Labels {
    let sysctls = items(&pod["securityContext"]["sysctls"]).iter();
    let pair = |it: &Value| (dotted(text(&it["name"])), text(&it["value"]).to_owned());
    sysctls.map(pair).collect()
}

/// If a sysctl's first separator is a slash, the two kinds of separator have swapped their roles.
fn dotted(name: &str) -> String {
    if name.chars().find(|it| matches!(it, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swap = |it| match it {
        '/' => '.',
        '.' => '/',
        other => other,
    };
    name.chars().map(swap).collect()
}
