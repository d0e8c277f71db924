//! Validation of containers.

use std::collections::BTreeSet;

use super::cursor::Cursor;
use super::{names, resources};
use crate::FieldError;
use crate::json::text;

pub(super) const PROTOCOLS: &[&str] = &["SCTP", "TCP", "UDP"];
const PROBES: [&str; 3] = ["livenessProbe", "readinessProbe", "startupProbe"];
const VARIABLE_FIELDS: &[&str] = &[
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
pub(super) const FILE_FIELDS: &[&str] = &[
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];

pub(super) fn containers(spec: Cursor<'_, '_>, volumes: &BTreeSet<&str>) {
    spec.get("containers").require();
    let mut seen = BTreeSet::new();
    let mut host_ports = BTreeSet::new();
    for list in ["containers", "initContainers"] {
        for container in spec.get(list).items() {
            container.get("name").check_required(names::dns_label);
            container.get("image").require();
            (container.get("terminationMessagePolicy")).one_of(&["File", "FallbackToLogsOnError"]);
            if list == "initContainers" {
                // They run one at a time.
                host_ports.clear();
            }
            ports(container, spec.has("hostNetwork"), &mut host_ports);
            variables(container);
            mounts(container, volumes);
            resources::requirements(container.get("resources"));
            security_context(container.get("securityContext"));
            container.get("name").unique(&mut seen);
            let restart_policy = container.get("restartPolicy");
            if list == "containers" {
                restart_policy.forbid("may not be set for non-init containers");
            } else {
                restart_policy.one_of(&["Always"]);
            }
            if list == "containers" || restart_policy.is_set() {
                hooks_and_probes(container);
            } else {
                for name in ["lifecycle"].into_iter().chain(PROBES) {
                    let why = "may not be set for init containers without restartPolicy=Always";
                    container.get(name).forbid(why);
                }
            }
        }
    }
}

fn ports(container: Cursor<'_, '_>, has_host_network: bool, host_ports: &mut BTreeSet<String>) {
    let mut seen = BTreeSet::new();
    for port in container.get("ports").items() {
        let number = port.get("containerPort");
        let host = port.get("hostPort");
        port.get("name").check_if_set(names::port_name);
        port.get("name").unique(&mut seen);
        match number.integer() {
            Some(0) => number.required(""),
            _ => number.port(),
        }
        host.port();
        port.get("protocol").one_of(PROTOCOLS);
        if !host.is_set() {
            continue;
        }
        let protocol = text(&port.value["protocol"]);
        let address = text(&port.value["hostIP"]);
        let key = format!("{protocol}/{address}/{}", host.value);
        if !host_ports.insert(key.clone()) {
            host.with(&key.into()).duplicate();
        }
        if has_host_network && host.value != number.value {
            host.invalid("must match `containerPort` when `hostNetwork` is true");
        }
    }
}

pub(super) fn variables(container: Cursor<'_, '_>) {
    for variable in container.get("env").items() {
        variable.get("name").check_required(names::variable_name);
        let Some(source) = variable.optional("valueFrom") else {
            continue;
        };
        field_reference(source.get("fieldRef"), VARIABLE_FIELDS);
        resource_reference(source.get("resourceFieldRef"));
        for name in ["configMapKeyRef", "secretKeyRef"] {
            if let Some(reference) = source.optional(name) {
                reference.get("name").check(names::subdomain);
                reference.get("key").check_required(names::data_key);
            }
        }
        let why = match source.value.as_object().map_or(0, |it| it.len()) {
            0 => {
                "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`"
            }
            _ if variable.has("value") => "may not be specified when `value` is not empty",
            1 => continue,
            _ => "may not have more than one field specified at a time",
        };
        source.invalid_as("", why);
    }
    let list = container.get("envFrom");
    for source in list.items() {
        source.get("prefix").check_if_set(names::variable_name);
        let references = ["configMapRef", "secretRef"].map(|it| source.optional(it));
        for reference in references.iter().flatten() {
            reference.get("name").check_required(names::subdomain);
        }
        match references.iter().flatten().count() {
            0 => list.invalid_as("", "must specify one of: `configMapRef` or `secretRef`"),
            1 => {}
            _ => list.invalid_as("", "may not have more than one field specified at a time"),
        }
    }
}

/// Checks a reference of the downward API to a field of the pod.
pub(super) fn field_reference(reference: Cursor<'_, '_>, supported: &[&str]) {
    let path = reference.get("fieldPath");
    if !reference.is_set() || !path.require() {
        return;
    }
    let subscript = path
        .text()
        .strip_suffix("']")
        .and_then(|it| it.split_once("['"));
    let is_known = VARIABLE_FIELDS.contains(&path.text()) || FILE_FIELDS.contains(&path.text());
    let problem = match subscript {
        _ if reference.value["apiVersion"] != "v1" => {
            format!(
                "unsupported pod version: {}",
                text(&reference.value["apiVersion"])
            )
        }
        Some(("metadata.labels", key)) => return reference.check_text(key, names::qualified_name),
        Some(("metadata.annotations", key)) => {
            return reference.check_text(key, |it| names::qualified_name(&it.to_ascii_lowercase()));
        }
        Some(_) => format!("field label does not support subscript: {}", path.text()),
        None if is_known => return path.one_of(supported),
        None => format!("field label not supported: {}", path.text()),
    };
    path.invalid(&format!("error converting fieldPath: {problem}"));
}

/// Checks a reference of the downward API to a container's request or limit.
pub(super) fn resource_reference(reference: Cursor<'_, '_>) {
    let resource = reference.get("resource");
    let divisor = reference.get("divisor");
    if !reference.is_set() || !resource.require() {
        return;
    }
    let (_, name) = resource.text().split_once('.').unwrap_or_default();
    if !name.starts_with("hugepages-") {
        resource.one_of(&[
            "limits.cpu",
            "limits.ephemeral-storage",
            "limits.memory",
            "requests.cpu",
            "requests.ephemeral-storage",
            "requests.memory",
        ]);
    }
    let sizes = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei";
    let why = match (name, divisor.text()) {
        (_, "0") | ("cpu", "1m" | "1") => return,
        ("cpu", _) => "only divisor's values 1m and 1 are supported with the cpu resource".into(),
        (_, divisor) if sizes.split(", ").any(|it| it == divisor) => return,
        _ => format!("only divisor's values {sizes} are supported with the {name} resource"),
    };
    divisor.invalid_as(resource.text(), &why);
}

pub(super) fn mounts(container: Cursor<'_, '_>, volumes: &BTreeSet<&str>) {
    let list = container.get("volumeMounts");
    let mut paths = BTreeSet::new();
    let is_privileged = container.value["securityContext"]["privileged"] == true;
    for mount in list.items() {
        let name = mount.get("name");
        let path = mount.get("mountPath");
        name.require();
        if !volumes.contains(name.text()) {
            name.report(|path| FieldError::not_found(path, name.value));
        }
        path.require();
        if !paths.insert(path.text()) {
            path.invalid("must be unique");
        }
        // Kubernetes reports these without the index.
        let unindexed = list.with(mount.value);
        unindexed.get("subPath").check(names::relative_path);
        if mount.has("subPath") && mount.has("subPathExpr") {
            (mount.get("subPathExpr")).invalid("subPathExpr and subPath are mutually exclusive");
        }
        unindexed.get("subPathExpr").check(names::relative_path);
        if mount.value["mountPropagation"] == "Bidirectional" && !is_privileged {
            let why = "Bidirectional mount propagation is available only to privileged containers";
            unindexed.get("mountPropagation").forbidden(why);
        }
        let recursive = unindexed.get("recursiveReadOnly");
        recursive.one_of(&["Disabled", "Enabled", "IfPossible"]);
        if matches!(recursive.text(), "Enabled" | "IfPossible") && !mount.has("readOnly") {
            recursive.forbidden("may only be specified when readOnly is true");
        }
    }
}

fn hooks_and_probes(container: Cursor<'_, '_>) {
    for name in ["lifecycle.postStart", "lifecycle.preStop"] {
        container.optional(name).into_iter().for_each(handler);
    }
    for name in PROBES {
        let Some(probe) = container.optional(name) else {
            continue;
        };
        handler(probe);
        probe.all_non_negative(&[
            "initialDelaySeconds",
            "timeoutSeconds",
            "periodSeconds",
            "successThreshold",
            "failureThreshold",
        ]);
        let grace = probe.get("terminationGracePeriodSeconds");
        grace.at_least(1, "must be greater than 0");
        if name == "readinessProbe" {
            if grace.is_set() {
                grace.invalid("must not be set for readinessProbes");
            }
        } else if probe.value["successThreshold"] != 1 {
            probe.get("successThreshold").invalid("must be 1");
        }
    }
}

fn handler(handler: Cursor<'_, '_>) {
    let types = ["exec", "httpGet", "tcpSocket", "grpc", "sleep"];
    let Some(name) = handler.first_of(&types, "handler type") else {
        return handler.required("must specify a handler type");
    };
    let action = handler.get(name);
    if name == "exec" {
        action.get("command").require();
    }
    action.get("port").port();
    action.get("seconds").non_negative();
    let headers = action.get("httpHeaders");
    for header in headers.items() {
        headers.check_text(header.get("name").text(), names::header_name);
    }
}

pub(super) fn security_context(context: Cursor<'_, '_>) {
    identity_and_profiles(context);
    if context.value["allowPrivilegeEscalation"] != false {
        return;
    }
    if context.value["privileged"] == true {
        context.invalid("cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
    }
    if (context.get("capabilities.add").items()).any(|it| it.value == "CAP_SYS_ADMIN") {
        context.invalid(
            "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN",
        );
    }
}

/// Checks the fields that the security contexts of pods and containers share.
pub(super) fn identity_and_profiles(context: Cursor<'_, '_>) {
    for name in ["runAsUser", "runAsGroup"] {
        context.get(name).between(0, i32::MAX.into());
    }
    for (name, noun) in [
        ("seccompProfile", "seccomp"),
        ("appArmorProfile", "AppArmor"),
    ] {
        let Some(profile) = context.optional(name) else {
            continue;
        };
        let kind = profile.get("type");
        let file = profile.get("localhostProfile");
        if kind.require_with(&format!("type is required when {name} is set")) {
            kind.one_of(&["Localhost", "RuntimeDefault", "Unconfined"]);
        }
        if kind.value != "Localhost" {
            if file.is_set() {
                file.invalid(&format!("can only be set when {noun} type is Localhost"));
            }
        } else if file.require_with(&format!("must be set when {noun} type is Localhost"))
            && name == "seccompProfile"
        {
            file.check(names::relative_path);
        }
    }
}
