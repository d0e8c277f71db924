//! The settings of the Kubernetes API, and of the services that it creates from workloads.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::job_policy::JobPolicy;
use crate::namespace::qualify;
use crate::nullable::{is_default, nullable};
use crate::service::Labels;
use crate::{ClusterSpec, Nanos, ServiceSpec};

/// The overlay network of all pods.
pub const NETWORK: &str = "kube";
pub const CLUSTER_DOMAIN: &str = "cluster.local";
/// The task volume with the service account's token. No volume of a pod can have a dot in its name.
pub const TOKEN_VOLUME: &str = "kube.api-access";
/// The default port of the Kubernetes API.
pub const API_PORT: u16 = 6443;
/// Maximum length of the name of a native object that Kubernetes owns, including its namespace.
pub const MAX_NAME_LENGTH: usize = 330;

/// Returns the name of the volume of a PersistentVolumeClaim.
pub fn claim_volume(namespace: &str, claim: &str) -> String {
    qualify(namespace, &format!("pvc-{claim}"))
}

/// Returns the name of the selector service that publishes a LoadBalancer Service's own ports.
pub fn load_balancer_name(namespace: &str, service: &str) -> String {
    qualify(namespace, &format!("{service}.lb"))
}

/// Ends the name of a placeholder. No Service can have a dot in its name.
const PLACEHOLDER_SUFFIX: &str = ".missing";

/// Returns the name of a Service's placeholder: the selector service without members that has the
/// paths of Ingresses while the Service or their port is missing.
pub fn placeholder_name(namespace: &str, service: &str) -> String {
    qualify(namespace, &format!("{service}{PLACEHOLDER_SUFFIX}"))
}

/// Returns the name of the Service whose placeholder has this name, if any.
pub fn service_of_placeholder(name: &str) -> Option<&str> {
    name.strip_suffix(PLACEHOLDER_SUFFIX)
}

/// Writes 128 bits as a UUID. All of them are kept, so different IDs have different UIDs.
pub fn uid(bits: u128) -> String {
    let mut text = format!("{bits:032x}");
    for index in [20, 16, 12, 8] {
        text.insert(index, '-');
    }
    text
}

/// Reverses [`uid`].
pub fn uid_bits(text: &str) -> Option<u128> {
    let bits = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    (uid(bits) == text).then_some(bits)
}

/// The managers' TLS listener for Kubernetes clients.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct KubernetesApi {
    /// The TCP port.
    pub port: u16,
    /// Additional DNS names or IP addresses by which clients reach the managers.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub names: Vec<String>,
}

/// The kind of Kubernetes object from which a service was created.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
pub enum WorkloadKind {
    #[default]
    Deployment,
    StatefulSet,
    DaemonSet,
    Job,
    CronJob,
    Pod,
}

impl WorkloadKind {
    /// Returns the resource under which documents of this kind are stored.
    pub const fn resource(self) -> &'static str {
        match self {
            Self::Deployment => "deployments.apps",
            Self::StatefulSet => "statefulsets.apps",
            Self::DaemonSet => "daemonsets.apps",
            Self::Job => "jobs.batch",
            Self::CronJob => "cronjobs.batch",
            Self::Pod => "pods",
        }
    }
}

impl fmt::Display for WorkloadKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// `Swarmr.Kubernetes`: the Kubernetes object that owns a service. Only the Kubernetes API sets it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Workload {
    #[serde(deserialize_with = "nullable")]
    pub kind: WorkloadKind,
    /// The object's name, without its namespace.
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub uid: String,
    /// The pod template, as JSON.
    #[serde(deserialize_with = "nullable")]
    pub template: Arc<str>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub template_hash: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub service_account: String,
    /// The pods' host name. Defaults to each pod's name.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub hostname: String,
    /// The headless Service under which the pods' host names resolve.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub subdomain: String,
    /// The Secrets that hold registry credentials.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub pull_secrets: Vec<String>,
    /// The pods' annotations.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub annotations: Labels,
    /// Puts the cluster's search list and `ndots:5` before the container's own DNS settings.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cluster_dns: bool,
    /// The PersistentVolumeClaims that must exist before a task is placed.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub claims: Vec<String>,
    /// The template's number in `kubectl rollout history`. Changing this field or one of the
    /// following does not replace tasks.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub revision: u64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub revision_annotations: Labels,
    /// How long a new task must be ready before it counts as available.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub min_ready: Nanos,
    /// Replaces an outdated task only when it is deleted.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub update_on_delete: bool,
    /// The object was deleted without its pods. No task is created until another object adopts them.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub orphaned: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<JobLimits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job_policy: Option<Box<JobPolicy>>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The conditions under which a run of a Kubernetes job fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobLimits {
    /// How many failures the whole run tolerates. In-place restarts count as failures.
    pub backoff_limit: u64,
    /// How long a run may take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Nanos>,
    /// Whether each pod gets its completion index.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub indexed: bool,
}

impl Workload {
    /// Returns whether `self` and `other` produce identical tasks.
    pub fn makes_same_tasks(&self, other: &Self) -> bool {
        // The UID changes only when orphaned pods are adopted.
        (self.kind, &self.name) == (other.kind, &other.name)
            && self.template_hash == other.template_hash
            && self.template == other.template
            && self.service_account == other.service_account
            && (&self.hostname, &self.subdomain) == (&other.hostname, &other.subdomain)
            && self.pull_secrets == other.pull_secrets
            && (self.kind == WorkloadKind::Pod || self.annotations == other.annotations)
            && self.cluster_dns == other.cluster_dns
            && self.claims == other.claims
    }

    pub fn is_indexed(&self) -> bool {
        self.job.is_some_and(|it| it.indexed)
    }
}

impl ServiceSpec {
    /// Returns the Kubernetes object that owns the service, if any.
    pub fn workload(&self) -> Option<&Workload> {
        self.swarmr.as_ref()?.kubernetes.as_deref()
    }

    /// Returns whether the service was lowered from a Kubernetes object. Rules that depend on that
    /// belong in [`Self::semantics`].
    pub fn is_workload(&self) -> bool {
        self.workload().is_some()
    }

    /// Returns a copy without the settings that a workload can get from its service account: the
    /// mounted token and the pull secrets.
    pub fn without_account_settings(&self) -> Self {
        let mut spec = self.clone();
        if let Some(extension) = &mut spec.swarmr
            && let Some(workload) = &mut extension.kubernetes
        {
            workload.pull_secrets.clear();
            extension
                .task_volumes
                .retain(|volume| volume.name != TOKEN_VOLUME);
            let others = extension.containers.iter_mut();
            let others = others.map(|container| &mut container.options);
            for options in others.chain(extension.container.as_deref_mut()) {
                options
                    .volume_mounts
                    .retain(|mount| mount.name != TOKEN_VOLUME);
            }
        }
        spec
    }

    /// Returns whether both specs are those of workloads with one pod template.
    pub fn has_pod_template_of(&self, other: &Self) -> bool {
        let both = self.workload().zip(other.workload());
        both.is_some_and(|(own, other)| own.template == other.template)
    }

    pub fn is_orphaned(&self) -> bool {
        self.workload().is_some_and(|workload| workload.orphaned)
    }

    /// Returns the policy of a Kubernetes job, which is empty for other services.
    pub fn job_policy(&self) -> &JobPolicy {
        let policy = self.workload().and_then(|it| it.job_policy.as_deref());
        policy.unwrap_or(JobPolicy::NONE)
    }

    /// Returns whether the tasks are Kubernetes pods that use their node's network.
    pub fn is_host_network_pod(&self) -> bool {
        self.is_workload() && self.uses_host_network()
    }

    pub fn uses_host_network(&self) -> bool {
        self.networks().iter().any(|it| it.target == "host")
    }

    pub fn is_workload_of(&self, kind: WorkloadKind) -> bool {
        self.workload().is_some_and(|it| it.kind == kind)
    }
}

impl ClusterSpec {
    /// Returns the settings of the Kubernetes API, if it is enabled.
    pub fn kubernetes_api(&self) -> Option<&KubernetesApi> {
        self.swarmr.as_ref()?.kubernetes_api.as_ref()
    }
}

/// FNV-1a, folded so that every input byte affects both halves. It need not resist attacks.
pub fn hash(parts: &[&str]) -> u128 {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = (1 << 88) + 0x13b;
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0]));
    let hash = bytes.fold(BASIS, |hash, byte| {
        (hash ^ u128::from(byte)).wrapping_mul(PRIME)
    });
    (hash ^ hash >> 64).wrapping_mul(BASIS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extension::ValueRef;
    use crate::file::FileKind;
    use crate::template::{TemplateFields, expand};

    #[test]
    fn a_uid_keeps_all_bits() {
        let bits = 0x0123_4567_89ab_cdef_0011_2233_4455_6677;
        let text = "01234567-89ab-cdef-0011-223344556677";
        assert_eq!((uid(bits).as_str(), uid_bits(text)), (text, Some(bits)));
        assert_eq!(uid_bits("0123456789abcdef0011223344556677"), None);
    }

    #[test]
    fn a_claim_template_names_one_volume_for_each_ordinal() {
        let fields = TemplateFields {
            task_slot: "3".to_owned(),
            ..TemplateFields::default()
        };
        let source = claim_volume("team", "data-web-{{.Task.Ordinal}}");
        assert_eq!(expand(&source, &fields).unwrap(), "team_pvc-data-web-2");
    }

    #[test]
    fn values_are_decoded_from_documents() {
        let reference = |kind, key: &str| ValueRef {
            kind,
            name: "db".to_owned(),
            key: key.to_owned(),
            kubernetes: true,
            ..ValueRef::default()
        };
        let document = br#"{"metadata": {}, "data": {"b": "aGk="}, "binaryData": {"a": "/w=="}}"#;
        let all = reference(FileKind::Config, "")
            .extract_all(document)
            .unwrap();
        assert_eq!(
            all,
            [
                ("a".to_owned(), vec![255]),
                ("b".to_owned(), b"aGk=".to_vec())
            ]
        );
        assert_eq!(
            reference(FileKind::Secret, "b").extract(document).unwrap(),
            b"hi"
        );
        assert_eq!(
            reference(FileKind::Secret, "c").extract(b"{}").unwrap_err(),
            r#"Secret db has no key "c""#
        );
        let error = reference(FileKind::Secret, "b").extract(br#"{"data": {"b": "hunter2!"}}"#);
        assert_eq!(error.unwrap_err(), "Secret db is corrupt: write it again");
        assert_eq!(
            reference(FileKind::Secret, "").assigned_name(""),
            "default/db"
        );
    }
}
