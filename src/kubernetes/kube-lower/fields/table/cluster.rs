//! The fields of metadata, configuration, namespaces, nodes, access control and definitions.

use swarmr_kube_model::json::text;
use swarmr_kube_model::webhook::{self, Operation};
use swarmr_kube_model::{Kind, definition_warnings, k8s};

use crate::cluster::quota::Tracked;
use crate::fields::rule::When::{Changed, Entry, Is, IsNot, Set, Test};
use crate::fields::rule::{FieldContext, Rule, Type, fields, note, refuse, warn};
use crate::pod::security::APP_ARMOR_ANNOTATION;
use crate::pod::standards::{self, Level};

const NODE_IS_MANAGED: &str = "swarmr configures nodes and their networks itself";

#[rustfmt::skip]
const WEBHOOK_RULES: &[Rule] = &[
    warn("rules", Test("for the creation of pods", matches_new_pods),
         "the webhook is called only for pods that clients create, not for those of Deployments, Jobs and other workloads"),
    refuse("matchConditions", Set, "expressions in CEL are not evaluated; use rules, objectSelector or namespaceSelector"),
];

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("ObjectMeta", "creationTimestamp deletionGracePeriodSeconds deletionTimestamp finalizers generateName \
        generation labels managedFields name namespace ownerReferences resourceVersion selfLink uid", &[
        warn("annotations", Entry("bandwidth limits and additional networks", is_for_network_plugin), "there are no network plugins"),
        refuse("annotations", Entry("seccomp and AppArmor profiles from `localhost/`", names_local_profile),
            "profiles are not read from nodes; use the type RuntimeDefault in securityContext"),
    ]),
    fields("OwnerReference", "apiVersion blockOwnerDeletion controller kind name uid", &[]),
    fields("LabelSelector", "matchExpressions matchLabels", &[]),
    fields("LabelSelectorRequirement", "key operator values", &[]),
    fields("LocalObjectReference", "name", &[]),
    fields("ObjectReference", "apiVersion fieldPath kind name namespace resourceVersion uid", &[]),
    fields("ConfigMap", "binaryData data immutable metadata", &[]),
    fields("Secret", "data immutable metadata stringData", &[
        warn("type", Is(&["bootstrap.kubernetes.io/token"]), "nodes join with the tokens of swarmr token create"),
    ]),
    fields("Namespace", "metadata spec", &[
        note("metadata.labels", "the Pod Security Standards apply when a workload's template is written. \
            `pod-security.kubernetes.io/enforce` is refused while a workload of the namespace violates it, and does not apply to Swarm services"),
        warn("metadata.labels", Entry("`pod-security.kubernetes.io/audit`", is_audit_label), "violations are not recorded in the audit log; use the mode warn"),
        refuse("metadata.labels", Entry("unknown Pod Security modes and levels", is_unknown_standard),
            "expected enforce, warn or audit with the level privileged, baseline or restricted; correct the label"),
    ]),
    fields("NamespaceSpec", "", &[
        warn("finalizers", IsNot(&["kubernetes"]), "only the finalizers in metadata delay a deletion"),
    ]),
    fields("ResourceQuota", "metadata spec", &[]),
    fields("ResourceQuotaSpec", "", &[
        note("hard", "the limits on CPU, memory and pods become the namespace's quota, which also counts Swarm tasks. \
            A workload whose containers lack a counted request or limit is refused"),
        warn("hard", Entry("ephemeral storage, and counts of computed objects such as ReplicaSets", |key, _| Tracked::of(key) == Tracked::Ignored),
            "this resource is not counted"),
        refuse("hard", Entry("GPUs and other extended resources", |key, _| Tracked::of(key) == Tracked::Unsupported),
            "quotas cannot limit this resource; remove it"),
        refuse("scopeSelector scopes", Set, "a quota applies to the whole namespace; remove the field"),
    ]),
    fields("LimitRange", "metadata spec", &[]),
    fields("LimitRangeSpec", "", &[
        note("limits", "they apply when a workload's template is written, so existing workloads keep their resources until then"),
    ]),
    fields("LimitRangeItem", "default defaultRequest max maxLimitRequestRatio min", &[
        warn("type", IsNot(&["Container", "Pod", "PersistentVolumeClaim"]), "nothing has this type"),
    ]),
    fields("PriorityClass", "description globalDefault metadata preemptionPolicy value", &[]),
    fields("Node", "metadata spec", &[]),
    fields("NodeSpec", "taints", &[
        note("unschedulable", "it sets the availability `pause`, under which only DaemonSets get new pods on the node"),
        warn("configSource externalID podCIDR podCIDRs providerID", Changed, NODE_IS_MANAGED),
    ]),
    fields("Taint", "effect key timeAdded value", &[]),
    fields("Event", "action count eventTime firstTimestamp involvedObject lastTimestamp message metadata reason related \
        reportingComponent reportingInstance series source type", &[]),
    fields("EventSeries", "count lastObservedTime", &[]),
    fields("EventSource", "component host", &[]),
    fields("Lease", "metadata spec", &[]),
    fields("LeaseSpec", "acquireTime holderIdentity leaseDurationSeconds leaseTransitions renewTime", &[
        warn("preferredHolder strategy", Set, "there is no coordinated leader election"),
    ]),
    fields("ServiceAccount", "automountServiceAccountToken imagePullSecrets metadata secrets", &[
        refuse("metadata.annotations", Entry("`kubernetes.io/enforce-mountable-secrets`", limits_secrets),
            "a pod can mount every Secret of its namespace; move the others to another namespace"),
    ]),
    fields("Role", "metadata rules", &[]),
    fields("ClusterRole", "aggregationRule metadata rules", &[]),
    fields("AggregationRule", "clusterRoleSelectors", &[]),
    fields("PolicyRule", "apiGroups nonResourceURLs resourceNames resources verbs", &[]),
    fields("RoleBinding", "metadata roleRef subjects", &[]),
    fields("ClusterRoleBinding", "metadata roleRef subjects", &[]),
    fields("RoleRef", "apiGroup kind name", &[]),
    fields("Subject", "apiGroup kind namespace", &[
        warn("name", Test("users and groups other than service accounts", is_user_or_group_subject),
            "bindings grant rights only to service accounts; people have the role of their client certificate"),
    ]),
    fields("CustomResourceDefinition", "metadata spec", &[
        warn("spec.versions", Test("schemas with `x-kubernetes-validations`, or patterns with Unicode classes or `\\Q`", |it| !definition_warnings(it.parent).is_empty()),
            "rules in CEL and patterns with Unicode classes are not evaluated, but the rest of the schema is"),
    ]),
    fields("CustomResourceDefinitionSpec", "conversion group names preserveUnknownFields scope versions", &[]),
    fields("CustomResourceDefinitionNames", "categories kind listKind plural shortNames singular", &[]),
    fields("CustomResourceConversion", "strategy webhook", &[]),
    fields("WebhookConversion", "clientConfig conversionReviewVersions", &[]),
    fields("CustomResourceDefinitionVersion", "additionalPrinterColumns name schema selectableFields served storage subresources", &[
        note("deprecated deprecationWarning", "only writes get the warning"),
    ]),
    fields("CustomResourceValidation", "openAPIV3Schema", &[]),
    fields("CustomResourceColumnDefinition", "description format jsonPath name priority type", &[]),
    fields("SelectableField", "jsonPath", &[]),
    fields("CustomResourceSubresources", "scale status", &[]),
    fields("CustomResourceSubresourceScale", "labelSelectorPath specReplicasPath statusReplicasPath", &[]),
    fields("MutatingWebhookConfiguration", "metadata webhooks", &[]),
    fields("ValidatingWebhookConfiguration", "metadata webhooks", &[]),
    fields("MutatingWebhook", "admissionReviewVersions clientConfig failurePolicy matchPolicy name namespaceSelector \
                               objectSelector reinvocationPolicy sideEffects timeoutSeconds", WEBHOOK_RULES),
    fields("ValidatingWebhook", "admissionReviewVersions clientConfig failurePolicy matchPolicy name namespaceSelector \
                                 objectSelector sideEffects timeoutSeconds", WEBHOOK_RULES),
    fields("RuleWithOperations", "apiGroups apiVersions operations resources scope", &[]),
    fields("WebhookClientConfig", "caBundle url", &[note("service", "it must be a Service of pods")]),
    fields("ServiceReference", "name namespace path port", &[]),
    fields("CertificateSigningRequest", "metadata", &[note("spec", "a request stays until it is deleted")]),
    fields("CertificateSigningRequestSpec", "expirationSeconds extra groups request uid usages username", &[
        warn("signerName", Test("in `kubernetes.io`", |it| text(it.value).starts_with("kubernetes.io/")),
            "no certificate is issued, because only signers that you install act on requests; for access to the API, use swarmr client create"),
    ]),
    fields("ReplicationController", "metadata", &[
        note("spec", "it runs as a Deployment of the same name, so a new template replaces its pods"),
    ]),
    fields("ReplicationControllerSpec", "minReadySeconds replicas template", &[note("selector", "it cannot change")]),
    fields("PodTemplate", "metadata template", &[]),
];

fn is_for_network_plugin(key: &str, _: &FieldContext<'_>) -> bool {
    matches!(
        key,
        "kubernetes.io/ingress-bandwidth"
            | "kubernetes.io/egress-bandwidth"
            | "k8s.v1.cni.cncf.io/networks"
    )
}

fn names_local_profile(key: &str, site: &FieldContext<'_>) -> bool {
    (key.starts_with(APP_ARMOR_ANNOTATION) || key.contains("seccomp.security.alpha.kubernetes.io/"))
        && text(site.value).starts_with("localhost/")
}

fn is_audit_label(key: &str, site: &FieldContext<'_>) -> bool {
    key.strip_prefix(standards::LABEL_PREFIX) == Some("audit") && site.value != "privileged"
}

fn is_unknown_standard(key: &str, site: &FieldContext<'_>) -> bool {
    match key.strip_prefix(standards::LABEL_PREFIX) {
        None | Some("enforce-version" | "warn-version" | "audit-version") => false,
        Some("enforce" | "warn" | "audit") => Level::parse(text(site.value)).is_none(),
        Some(_) => true,
    }
}

fn limits_secrets(key: &str, site: &FieldContext<'_>) -> bool {
    key == "kubernetes.io/enforce-mountable-secrets" && site.value != "false"
}

fn is_user_or_group_subject(site: &FieldContext<'_>) -> bool {
    let name = text(site.value);
    k8s::Subject::new(site.parent).kind() != "ServiceAccount"
        && !name.starts_with("system:serviceaccount")
        && name != "system:authenticated"
}

fn matches_new_pods(site: &FieldContext<'_>) -> bool {
    let mut rules = site.items().map(webhook::Rule::new);
    rules.any(|it| it.matches(Operation::Create, Kind::Pod.resource(), ""))
}
