//! The built-in kinds and their resources.

use std::sync::LazyLock;

use super::Resource;

/// A type of object. All custom resources are `Custom`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Namespace,
    Node,
    Pod,
    Service,
    Endpoints,
    ConfigMap,
    Secret,
    ServiceAccount,
    PersistentVolumeClaim,
    PersistentVolume,
    ResourceQuota,
    LimitRange,
    Event,
    Deployment,
    ReplicaSet,
    StatefulSet,
    DaemonSet,
    ControllerRevision,
    Job,
    CronJob,
    HorizontalPodAutoscaler,
    PodDisruptionBudget,
    Ingress,
    IngressClass,
    NetworkPolicy,
    EndpointSlice,
    StorageClass,
    PriorityClass,
    Lease,
    Role,
    RoleBinding,
    ClusterRole,
    ClusterRoleBinding,
    CustomResourceDefinition,
    MutatingWebhookConfiguration,
    ValidatingWebhookConfiguration,
    APIService,
    CertificateSigningRequest,
    ComponentStatus,
    PodTemplate,
    ReplicationController,
    SelfSubjectAccessReview,
    SelfSubjectRulesReview,
    SubjectAccessReview,
    LocalSubjectAccessReview,
    SelfSubjectReview,
    TokenReview,
    PodMetrics,
    NodeMetrics,
    Scale,
    Eviction,
    TokenRequest,
    DeleteOptions,
    Custom,
}

impl Kind {
    /// Returns the resource in the version that is stored. The bodies of subresources and `Custom`
    /// have one without verbs, which is not served.
    pub fn resource(self) -> &'static Resource {
        &BUILT_IN[self as usize]
    }

    /// Returns the name under which documents of this kind are stored.
    pub fn key(self) -> &'static str {
        ROWS[self as usize].1
    }
}

pub(super) const ALL_VERBS: &str = "create delete deletecollection get list patch update watch";
const ALL: &str = ALL_VERBS;
const READ: &str = "get list watch";
const NAMESPACED: bool = true;
const CLUSTER: bool = false;

/// Kind, plural and group, version, scope, verbs, short names, categories, subresources.
type Row = (Kind, Text, Text, bool, Text, Text, Text, Text);
type Text = &'static str;

/// The stored version of each kind in the order of `Kind`, then the other versions.
#[rustfmt::skip]
const ROWS: &[Row] = &[
    (Kind::Namespace, "namespaces", "v1", CLUSTER, "create delete get list patch update watch", "ns", "", "status"),
    (Kind::Node, "nodes", "v1", CLUSTER, "delete get list patch update watch", "no", "", "proxy status"),
    (Kind::Pod, "pods", "v1", NAMESPACED, ALL, "po", "all", "attach ephemeralcontainers eviction exec log portforward proxy status"),
    (Kind::Service, "services", "v1", NAMESPACED, ALL, "svc", "all", "proxy status"),
    (Kind::Endpoints, "endpoints", "v1", NAMESPACED, ALL, "ep", "", ""),
    (Kind::ConfigMap, "configmaps", "v1", NAMESPACED, ALL, "cm", "", ""),
    (Kind::Secret, "secrets", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::ServiceAccount, "serviceaccounts", "v1", NAMESPACED, ALL, "sa", "", "token"),
    (Kind::PersistentVolumeClaim, "persistentvolumeclaims", "v1", NAMESPACED, ALL, "pvc", "", "status"),
    (Kind::PersistentVolume, "persistentvolumes", "v1", CLUSTER, ALL, "pv", "", "status"),
    (Kind::ResourceQuota, "resourcequotas", "v1", NAMESPACED, ALL, "quota", "", "status"),
    (Kind::LimitRange, "limitranges", "v1", NAMESPACED, ALL, "limits", "", ""),
    (Kind::Event, "events", "v1", NAMESPACED, ALL, "ev", "", ""),
    (Kind::Deployment, "deployments.apps", "v1", NAMESPACED, ALL, "deploy", "all", "scale status"),
    (Kind::ReplicaSet, "replicasets.apps", "v1", NAMESPACED, READ, "rs", "all", "scale status"),
    (Kind::StatefulSet, "statefulsets.apps", "v1", NAMESPACED, ALL, "sts", "all", "scale status"),
    (Kind::DaemonSet, "daemonsets.apps", "v1", NAMESPACED, ALL, "ds", "all", "status"),
    (Kind::ControllerRevision, "controllerrevisions.apps", "v1", NAMESPACED, READ, "", "", ""),
    (Kind::Job, "jobs.batch", "v1", NAMESPACED, ALL, "", "all", "status"),
    (Kind::CronJob, "cronjobs.batch", "v1", NAMESPACED, ALL, "cj", "all", "status"),
    (Kind::HorizontalPodAutoscaler, "horizontalpodautoscalers.autoscaling", "v2", NAMESPACED, ALL, "hpa", "all", "status"),
    (Kind::PodDisruptionBudget, "poddisruptionbudgets.policy", "v1", NAMESPACED, ALL, "pdb", "", "status"),
    (Kind::Ingress, "ingresses.networking.k8s.io", "v1", NAMESPACED, ALL, "ing", "", "status"),
    (Kind::IngressClass, "ingressclasses.networking.k8s.io", "v1", CLUSTER, ALL, "", "", ""),
    (Kind::NetworkPolicy, "networkpolicies.networking.k8s.io", "v1", NAMESPACED, ALL, "netpol", "", ""),
    (Kind::EndpointSlice, "endpointslices.discovery.k8s.io", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::StorageClass, "storageclasses.storage.k8s.io", "v1", CLUSTER, ALL, "sc", "", ""),
    (Kind::PriorityClass, "priorityclasses.scheduling.k8s.io", "v1", CLUSTER, ALL, "pc", "", ""),
    (Kind::Lease, "leases.coordination.k8s.io", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::Role, "roles.rbac.authorization.k8s.io", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::RoleBinding, "rolebindings.rbac.authorization.k8s.io", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::ClusterRole, "clusterroles.rbac.authorization.k8s.io", "v1", CLUSTER, ALL, "", "", ""),
    (Kind::ClusterRoleBinding, "clusterrolebindings.rbac.authorization.k8s.io", "v1", CLUSTER, ALL, "", "", ""),
    (Kind::CustomResourceDefinition, "customresourcedefinitions.apiextensions.k8s.io", "v1", CLUSTER, ALL, "crd crds", "api-extensions", "status"),
    (Kind::MutatingWebhookConfiguration, "mutatingwebhookconfigurations.admissionregistration.k8s.io", "v1", CLUSTER, ALL, "", "api-extensions", ""),
    (Kind::ValidatingWebhookConfiguration, "validatingwebhookconfigurations.admissionregistration.k8s.io", "v1", CLUSTER, ALL, "", "api-extensions", ""),
    (Kind::APIService, "apiservices.apiregistration.k8s.io", "v1", CLUSTER, READ, "", "api-extensions", "status"),
    (Kind::CertificateSigningRequest, "certificatesigningrequests.certificates.k8s.io", "v1", CLUSTER, ALL, "csr", "", "approval status"),
    (Kind::ComponentStatus, "componentstatuses", "v1", CLUSTER, "get list", "cs", "", ""),
    (Kind::PodTemplate, "podtemplates", "v1", NAMESPACED, ALL, "", "", ""),
    (Kind::ReplicationController, "replicationcontrollers", "v1", NAMESPACED, ALL, "rc", "all", "scale status"),
    (Kind::SelfSubjectAccessReview, "selfsubjectaccessreviews.authorization.k8s.io", "v1", CLUSTER, "create", "", "", ""),
    (Kind::SelfSubjectRulesReview, "selfsubjectrulesreviews.authorization.k8s.io", "v1", CLUSTER, "create", "", "", ""),
    (Kind::SubjectAccessReview, "subjectaccessreviews.authorization.k8s.io", "v1", CLUSTER, "create", "", "", ""),
    (Kind::LocalSubjectAccessReview, "localsubjectaccessreviews.authorization.k8s.io", "v1", NAMESPACED, "create", "", "", ""),
    (Kind::SelfSubjectReview, "selfsubjectreviews.authentication.k8s.io", "v1", CLUSTER, "create", "", "", ""),
    (Kind::TokenReview, "tokenreviews.authentication.k8s.io", "v1", CLUSTER, "create", "", "", ""),
    (Kind::PodMetrics, "pods.metrics.k8s.io", "v1beta1", NAMESPACED, "get list", "", "", ""),
    (Kind::NodeMetrics, "nodes.metrics.k8s.io", "v1beta1", CLUSTER, "get list", "", "", ""),
    (Kind::Scale, "scales.autoscaling", "v1", NAMESPACED, "", "", "", ""),
    (Kind::Eviction, "evictions.policy", "v1", NAMESPACED, "", "", "", ""),
    (Kind::TokenRequest, "tokenrequests.authentication.k8s.io", "v1", NAMESPACED, "", "", "", ""),
    (Kind::DeleteOptions, "deleteoptions", "v1", CLUSTER, "", "", "", ""),
    (Kind::Custom, "", "", NAMESPACED, "", "", "", ""),
    (Kind::HorizontalPodAutoscaler, "horizontalpodautoscalers.autoscaling", "v1", NAMESPACED, ALL, "hpa", "all", "status"),
    (Kind::Event, "events.events.k8s.io", "v1", NAMESPACED, ALL, "ev", "", ""),
];

pub(super) static BUILT_IN: LazyLock<Vec<Resource>> =
    LazyLock::new(|| ROWS.iter().map(resource).collect());

fn resource(row: &Row) -> Resource {
    let (kind, name, version, namespaced, verbs, short_names, categories, subresources) = *row;
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    let owned = |words: &str| words.split_whitespace().map(str::to_owned).collect();
    let kind_name = format!("{kind:?}");
    let singular = match kind {
        Kind::PodMetrics | Kind::NodeMetrics => String::new(),
        _ => kind_name.to_lowercase(),
    };
    Resource {
        kind,
        group: group.to_owned(),
        version: version.to_owned(),
        kind_name,
        plural: plural.to_owned(),
        singular,
        namespaced,
        short_names: owned(short_names),
        categories: owned(categories),
        verbs: verbs.split_whitespace().collect(),
        subresources: subresources.split_whitespace().collect(),
        custom: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_in_the_order_of_the_kinds() {
        for (index, row) in ROWS.iter().enumerate().take(Kind::Custom as usize + 1) {
            assert_eq!(row.0 as usize, index, "{:?}", row.0);
        }
    }
}
