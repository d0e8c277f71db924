//! The Pod Security Standards, which a namespace chooses with labels.

use std::fmt;

use serde_json::Value;
use swarmr_spec::service::Labels;

use super::security::{APP_ARMOR_ANNOTATION, effective, sysctls};
use crate::json::{all_containers, entries, is_zero, items, text};

pub(crate) const LABEL_PREFIX: &str = "pod-security.kubernetes.io/";

const BASELINE_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD \
    NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const SAFE_SYSCTLS: &str = "kernel.shm_rmid_forced net.ipv4.ip_local_port_range \
    net.ipv4.ip_local_reserved_ports net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range \
    net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes \
    net.ipv4.tcp_keepalive_time net.ipv4.tcp_rmem net.ipv4.tcp_syncookies net.ipv4.tcp_wmem";
const SELINUX_TYPES: &str = "container_t container_init_t container_kvm_t container_engine_t";
const RESTRICTED_VOLUME_FIELDS: &str =
    "name configMap downwardAPI emptyDir ephemeral persistentVolumeClaim projected secret";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "privileged" => Some(Self::Privileged),
            "baseline" => Some(Self::Baseline),
            "restricted" => Some(Self::Restricted),
            _ => None,
        }
    }

    /// Returns a namespace's level in the mode `enforce` or `warn`. A malformed label, which only
    /// swarmr's own API can write, means the strictest.
    pub(crate) fn of(labels: &Labels, mode: &str) -> Self {
        let label = labels.get(&format!("{LABEL_PREFIX}{mode}"));
        label.map_or(Self::Privileged, |it| {
            Self::parse(it).unwrap_or(Self::Restricted)
        })
    }

    /// Describes how a pod violates the level, if it does.
    pub(crate) fn violation(self, metadata: &Value, pod: &Value) -> Option<String> {
        let mut found = Vec::new();
        if self >= Self::Baseline {
            found.extend(failed(baseline_pod(metadata, pod)).map(str::to_owned));
        }
        if self == Self::Restricted {
            found.extend(failed(restricted_pod(pod)).map(str::to_owned));
        }
        for container in all_containers(pod).filter(|_| self >= Self::Baseline) {
            let mut rules = Vec::from_iter(failed(baseline_container(container)));
            if self == Self::Restricted {
                rules.extend(failed(restricted_container(pod, container)));
            }
            if !rules.is_empty() {
                let name = &container["name"];
                found.push(format!("container {name} {}", rules.join(", ")));
            }
        }
        (!found.is_empty()).then(|| format!("PodSecurity \"{self}:latest\": {}", found.join("; ")))
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Whether a pod breaks a rule, and the rule.
type Check = (bool, &'static str);

fn failed<const N: usize>(checks: [Check; N]) -> impl Iterator<Item = &'static str> {
    checks.into_iter().filter(|it| it.0).map(|it| it.1)
}

fn is_among(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

fn baseline_pod(metadata: &Value, pod: &Value) -> [Check; 5] {
    let namespaces = ["hostNetwork", "hostPID", "hostIPC"];
    let mut annotations = entries(&metadata["annotations"]);
    [
        (
            namespaces.iter().any(|it| pod[it] == true),
            "the pod must not set hostNetwork, hostPID or hostIPC",
        ),
        (
            items(&pod["volumes"])
                .iter()
                .any(|it| it["hostPath"].is_object()),
            "the pod must not have hostPath volumes",
        ),
        (
            sysctls(pod).keys().any(|it| !is_among(SAFE_SYSCTLS, it)),
            "the pod must set only safe sysctls",
        ),
        (
            weakens_confinement(&pod["securityContext"]),
            "the pod must not turn off seccomp or AppArmor, or choose an SELinux user, role or type",
        ),
        (
            annotations
                .any(|(key, it)| key.starts_with(APP_ARMOR_ANNOTATION) && it == "unconfined"),
            "the pod must not turn off AppArmor with an annotation",
        ),
    ]
}

fn baseline_container(container: &Value) -> [Check; 5] {
    let context = &container["securityContext"];
    let mut added = items(&context["capabilities"]["add"]).iter();
    let probes = ["startupProbe", "readinessProbe", "livenessProbe"].map(|it| &container[it]);
    let hooks = entries(&container["lifecycle"]).map(|(_, hook)| hook);
    let mut actions = probes.into_iter().chain(hooks);
    [
        (context["privileged"] == true, "must not be privileged"),
        (
            added.any(|it| !is_among(BASELINE_CAPABILITIES, text(it))),
            "must add only default capabilities",
        ),
        (
            items(&container["ports"])
                .iter()
                .any(|it| !is_zero(&it["hostPort"])),
            "must not use hostPort",
        ),
        (
            actions
                .any(|it| !is_zero(&it["httpGet"]["host"]) || !is_zero(&it["tcpSocket"]["host"])),
            "must not set the host of a probe or hook",
        ),
        (
            weakens_confinement(context),
            "must not turn off seccomp or AppArmor, or choose an SELinux user, role or type",
        ),
    ]
}

fn weakens_confinement(context: &Value) -> bool {
    let selinux = &context["seLinuxOptions"];
    context["seccompProfile"]["type"] == "Unconfined"
        || context["appArmorProfile"]["type"] == "Unconfined"
        || !is_zero(&selinux["user"])
        || !is_zero(&selinux["role"])
        || !(is_zero(&selinux["type"]) || is_among(SELINUX_TYPES, text(&selinux["type"])))
}

fn restricted_pod(pod: &Value) -> [Check; 2] {
    let mut fields = items(&pod["volumes"]).iter().flat_map(entries);
    let context = &pod["securityContext"];
    [
        (
            fields.any(|(name, _)| !is_among(RESTRICTED_VOLUME_FIELDS, name)),
            "the pod must not have volumes on the host or on file servers",
        ),
        (
            context["runAsUser"] == 0 || context["runAsNonRoot"] == false,
            "the pod must not set runAsUser=0 or runAsNonRoot=false",
        ),
    ]
}

fn restricted_container(pod: &Value, container: &Value) -> [Check; 6] {
    let context = &container["securityContext"];
    let capabilities = |list: &str| items(&context["capabilities"][list]).iter();
    [
        (
            context["allowPrivilegeEscalation"] != false,
            "must set allowPrivilegeEscalation=false",
        ),
        (
            effective(pod, container, "runAsNonRoot") != true,
            "must set runAsNonRoot=true",
        ),
        (context["runAsUser"] == 0, "must not set runAsUser=0"),
        (
            effective(pod, container, "seccompProfile").is_null(),
            "must set seccompProfile.type=RuntimeDefault",
        ),
        (
            !capabilities("drop").any(|it| it == "ALL"),
            "must drop ALL capabilities",
        ),
        (
            capabilities("add").any(|it| it != "NET_BIND_SERVICE"),
            "must add no capability but NET_BIND_SERVICE",
        ),
    ]
}
