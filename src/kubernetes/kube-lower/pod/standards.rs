//! The Pod Security Standards, which a namespace chooses with labels.

use std::fmt;

use swarmr_kube_model::json::entries;
use swarmr_kube_model::k8s;
use swarmr_spec::service::Labels;

use super::security::{APP_ARMOR_ANNOTATION, sysctls};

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
    pub(crate) fn violation(
        self,
        metadata: k8s::ObjectMeta<'_>,
        pod: k8s::PodSpec<'_>,
    ) -> Option<String> {
        let mut found = Vec::new();
        if self >= Self::Baseline {
            found.extend(failed(baseline_pod(metadata, pod)).map(str::to_owned));
        }
        if self == Self::Restricted {
            found.extend(failed(restricted_pod(pod)).map(str::to_owned));
        }
        for container in pod.all_containers().filter(|_| self >= Self::Baseline) {
            let mut rules = Vec::from_iter(failed(baseline_container(container)));
            if self == Self::Restricted {
                rules.extend(failed(restricted_container(pod, container)));
            }
            if !rules.is_empty() {
                let name = container.name();
                found.push(format!("container {name:?} {}", rules.join(", ")));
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

fn baseline_pod(metadata: k8s::ObjectMeta<'_>, pod: k8s::PodSpec<'_>) -> [Check; 5] {
    let context = pod.security_context();
    let mut annotations = metadata.annotations().iter();
    [
        (
            pod.host_network() || pod.host_pid() || pod.host_ipc(),
            "the pod must not set hostNetwork, hostPID or hostIPC",
        ),
        (
            pod.volumes().any(|it| it.host_path().is_set()),
            "the pod must not have hostPath volumes",
        ),
        (
            sysctls(pod).keys().any(|it| !is_among(SAFE_SYSCTLS, it)),
            "the pod must set only safe sysctls",
        ),
        (
            weakens_confinement(
                context.seccomp_profile(),
                context.app_armor_profile(),
                context.se_linux_options(),
            ),
            "the pod must not turn off seccomp or AppArmor, or choose an SELinux user, role or type",
        ),
        (
            annotations
                .any(|(key, it)| key.starts_with(APP_ARMOR_ANNOTATION) && it == "unconfined"),
            "the pod must not turn off AppArmor with an annotation",
        ),
    ]
}

fn baseline_container(container: k8s::Container<'_>) -> [Check; 5] {
    let context = container.security_context();
    let mut added = context.capabilities().add();
    let probes = [
        container.startup_probe(),
        container.readiness_probe(),
        container.liveness_probe(),
    ];
    let hooks = [
        container.lifecycle().post_start(),
        container.lifecycle().pre_stop(),
    ];
    let probe_hosts = probes.map(|it| [it.http_get().host(), it.tcp_socket().host()]);
    let hook_hosts = hooks.map(|it| [it.http_get().host(), it.tcp_socket().host()]);
    let mut hosts = probe_hosts.into_iter().chain(hook_hosts).flatten();
    [
        (context.privileged() == Some(true), "must not be privileged"),
        (
            added.any(|it| !is_among(BASELINE_CAPABILITIES, it)),
            "must add only default capabilities",
        ),
        (
            container.ports().any(|it| it.host_port().unwrap_or(0) != 0),
            "must not use hostPort",
        ),
        (
            hosts.any(|it| !it.is_empty()),
            "must not set the host of a probe or hook",
        ),
        (
            weakens_confinement(
                context.seccomp_profile(),
                context.app_armor_profile(),
                context.se_linux_options(),
            ),
            "must not turn off seccomp or AppArmor, or choose an SELinux user, role or type",
        ),
    ]
}

fn weakens_confinement(
    seccomp: k8s::SeccompProfile<'_>,
    app_armor: k8s::AppArmorProfile<'_>,
    selinux: k8s::SELinuxOptions<'_>,
) -> bool {
    seccomp.type_() == "Unconfined"
        || app_armor.type_() == "Unconfined"
        || !selinux.user().is_empty()
        || !selinux.role().is_empty()
        || !(selinux.type_().is_empty() || is_among(SELINUX_TYPES, selinux.type_()))
}

fn restricted_pod(pod: k8s::PodSpec<'_>) -> [Check; 2] {
    let mut fields = pod.volumes().flat_map(|it| entries(it.json()));
    let context = pod.security_context();
    [
        (
            fields.any(|(name, _)| !is_among(RESTRICTED_VOLUME_FIELDS, name)),
            "the pod must not have volumes on the host or on file servers",
        ),
        (
            context.run_as_user() == Some(0) || context.run_as_non_root() == Some(false),
            "the pod must not set runAsUser=0 or runAsNonRoot=false",
        ),
    ]
}

fn restricted_container(pod: k8s::PodSpec<'_>, container: k8s::Container<'_>) -> [Check; 6] {
    let context = container.security_context();
    let shared = pod.security_context();
    [
        (
            context.allow_privilege_escalation() != Some(false),
            "must set allowPrivilegeEscalation=false",
        ),
        (
            context.run_as_non_root().or(shared.run_as_non_root()) != Some(true),
            "must set runAsNonRoot=true",
        ),
        (context.run_as_user() == Some(0), "must not set runAsUser=0"),
        (
            !context
                .seccomp_profile()
                .or(shared.seccomp_profile())
                .is_set(),
            "must set seccompProfile.type=RuntimeDefault",
        ),
        (
            !context.capabilities().drop().any(|it| it == "ALL"),
            "must drop ALL capabilities",
        ),
        (
            context
                .capabilities()
                .add()
                .any(|it| it != "NET_BIND_SERVICE"),
            "must add no capability but NET_BIND_SERVICE",
        ),
    ]
}
