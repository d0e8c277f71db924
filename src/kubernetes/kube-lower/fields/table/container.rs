//! The fields of a container.

use super::pod::{NO_WINDOWS, OWN_RESTART_POLICY};
use crate::fields::rule::When::{Entry, Is, IsNot, Present, Set};
use crate::fields::rule::{Type, fields, note, refuse, warn};

const OWN_ADDRESS: &str = "probes and hooks always connect to the pod's address";
const NO_BLOCK_VOLUMES: &str = "there are no block volumes; use volumeMounts";

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("Container", "args command env envFrom imagePullPolicy lifecycle livenessProbe name ports readinessProbe \
        resources securityContext startupProbe stdin stdinOnce terminationMessagePolicy tty volumeMounts workingDir", &[
        note("image", "a malformed reference is refused when it is written"),
        warn("resizePolicy", Set, "changing a container's resources always replaces its pod"),
        note("terminationMessagePath", "no file is mounted at the path of a volume, or inside a read-only claim or host path"),
        refuse("restartPolicy", IsNot(&["Always"]), OWN_RESTART_POLICY),
        refuse("restartPolicyRules", Set, OWN_RESTART_POLICY),
        refuse("volumeDevices", Set, NO_BLOCK_VOLUMES),
    ]),
    fields("EphemeralContainer", "args command image imagePullPolicy name securityContext stdin stdinOnce targetContainerName \
        terminationMessagePath terminationMessagePolicy tty workingDir", &[
        note("env envFrom", "only the ConfigMaps and Secrets that the pod already uses"),
        note("volumeMounts", "only the volumes that another container of the pod mounts"),
        refuse("lifecycle livenessProbe ports readinessProbe resizePolicy resources startupProbe", Set,
            "Kubernetes does not allow it in an ephemeral container; remove the field"),
        refuse("restartPolicy restartPolicyRules", Set, "an ephemeral container runs only once; remove the field"),
        refuse("volumeDevices", Set, NO_BLOCK_VOLUMES),
    ]),
    fields("ContainerPort", "containerPort hostIP hostPort name protocol", &[]),
    fields("ResourceRequirements", "", &[
        note("limits", "CPU is at least `10m` and memory at least `6Mi`. Besides them, `nvidia.com/gpu` and `amd.com/gpu` \
            request GPUs, and other extended resources the nodes' generic resources of that name. A pod that \
            exceeds `ephemeral-storage` is evicted; its logs do not count"),
        note("requests", "they reserve capacity on a node, but set no CPU weight"),
        warn("requests", Entry("`ephemeral-storage`", |key, _| key == "ephemeral-storage"),
            "disk space is not reserved"),
        refuse("limits requests", Entry("`hugepages-*`", |key, _| key.starts_with("hugepages-")),
            "huge pages are not supported; remove the resource"),
        refuse("claims", Set, "dynamic resource allocation is not supported; request nvidia.com/gpu in limits"),
    ]),
    fields("EnvVar", "name value valueFrom", &[]),
    fields("EnvVarSource", "configMapKeyRef fieldRef resourceFieldRef secretKeyRef", &[
        refuse("fileKeyRef", Set, "variables cannot be read from a volume; use a ConfigMap or Secret"),
    ]),
    fields("ConfigMapKeySelector", "key name optional", &[]),
    fields("SecretKeySelector", "key name optional", &[]),
    fields("ObjectFieldSelector", "apiVersion fieldPath", &[]),
    fields("ResourceFieldSelector", "containerName divisor", &[
        warn("resource", Is(&["limits.ephemeral-storage"]), "the value is 0 if the container sets no such limit"),
    ]),
    fields("EnvFromSource", "configMapRef prefix secretRef", &[]),
    fields("ConfigMapEnvSource", "name optional", &[]),
    fields("SecretEnvSource", "name optional", &[]),
    fields("Probe", "exec failureThreshold grpc httpGet successThreshold tcpSocket", &[
        note("initialDelaySeconds periodSeconds timeoutSeconds", "at most one day"),
        warn("terminationGracePeriodSeconds", Present, "the pod's grace period also applies after a failed probe"),
    ]),
    fields("Lifecycle", "postStart preStop stopSignal", &[]),
    fields("LifecycleHandler", "exec httpGet sleep", &[
        refuse("tcpSocket", Set, "such a hook always fails, also in Kubernetes; use exec, httpGet or sleep"),
    ]),
    fields("ExecAction", "command", &[]),
    fields("GRPCAction", "port service", &[]),
    fields("HTTPGetAction", "httpHeaders path port scheme", &[warn("host", Set, OWN_ADDRESS)]),
    fields("HTTPHeader", "name value", &[]),
    fields("SleepAction", "seconds", &[]),
    fields("TCPSocketAction", "port", &[warn("host", Set, OWN_ADDRESS)]),
    fields("SecurityContext", "allowPrivilegeEscalation appArmorProfile capabilities privileged readOnlyRootFilesystem \
        runAsGroup runAsNonRoot runAsUser seLinuxOptions", &[
        note("seccompProfile", "without one, the engine's default profile applies"),
        refuse("procMount", IsNot(&["Default"]), "/proc is masked in all but privileged containers; remove the field"),
        refuse("windowsOptions", Set, NO_WINDOWS),
    ]),
    fields("Capabilities", "add drop", &[]),
    fields("SELinuxOptions", "level role type user", &[]),
    fields("SeccompProfile", "type", &[
        refuse("localhostProfile", Set, "seccomp profiles are not read from nodes; use the type RuntimeDefault"),
    ]),
    fields("AppArmorProfile", "", &[
        note("type", "`RuntimeDefault` is the engine's default, which is no profile on a node without AppArmor"),
        refuse("localhostProfile", Set, "a node without AppArmor would ignore the profile; use the type RuntimeDefault"),
    ]),
];
