//! The roles that a cluster starts with. They have Kubernetes' names, and cover the resources that
//! swarmr serves.

use serde_json::{Value, json};

use super::GROUP;
use super::rule::PolicyRule;

pub(super) const READ: &str = "get list watch";
const WRITE: &str = "create delete deletecollection patch update";

/// Groups and their resources.
type Resources = &'static [(&'static str, &'static str)];

const VIEWED: Resources = &[
    (
        "",
        "configmaps endpoints events limitranges namespaces namespaces/status \
         persistentvolumeclaims persistentvolumeclaims/status pods pods/log pods/status \
         resourcequotas resourcequotas/status serviceaccounts services services/status",
    ),
    (
        "apps",
        "controllerrevisions daemonsets daemonsets/status deployments deployments/scale \
         deployments/status replicasets replicasets/scale replicasets/status statefulsets \
         statefulsets/scale statefulsets/status",
    ),
    (
        "autoscaling",
        "horizontalpodautoscalers horizontalpodautoscalers/status",
    ),
    ("batch", "cronjobs cronjobs/status jobs jobs/status"),
    ("discovery.k8s.io", "endpointslices"),
    ("events.k8s.io", "events"),
    ("metrics.k8s.io", "pods"),
    (
        "networking.k8s.io",
        "ingresses ingresses/status networkpolicies",
    ),
    ("policy", "poddisruptionbudgets poddisruptionbudgets/status"),
];

/// The resources that `edit` reads in addition.
const CONFIDENTIAL: Resources = &[
    (
        "",
        "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy",
    ),
    ("coordination.k8s.io", "leases"),
];

const EDITED: Resources = &[
    (
        "",
        "configmaps events persistentvolumeclaims pods pods/attach pods/exec pods/portforward \
         pods/proxy secrets serviceaccounts services services/proxy",
    ),
    (
        "apps",
        "daemonsets deployments deployments/scale replicasets replicasets/scale statefulsets \
         statefulsets/scale",
    ),
    ("autoscaling", "horizontalpodautoscalers"),
    ("batch", "cronjobs jobs"),
    ("coordination.k8s.io", "leases"),
    ("events.k8s.io", "events"),
    ("networking.k8s.io", "ingresses networkpolicies"),
    ("policy", "poddisruptionbudgets"),
];

fn rules(verbs: &str, resources: Resources) -> Vec<PolicyRule> {
    let rules = resources.iter();
    rules
        .map(|(group, names)| PolicyRule::new(verbs, group, names))
        .collect()
}

pub(super) fn all_rules() -> Vec<PolicyRule> {
    vec![
        PolicyRule::new("*", "*", "*"),
        PolicyRule::for_paths("*", "*"),
    ]
}

pub(super) fn view_rules() -> Vec<PolicyRule> {
    rules(READ, VIEWED)
}

fn added_by_edit() -> Vec<PolicyRule> {
    let actions = PolicyRule::new("create", "", "pods/eviction serviceaccounts/token");
    [
        rules(READ, CONFIDENTIAL),
        rules(WRITE, EDITED),
        vec![actions],
    ]
    .concat()
}

fn added_by_admin() -> Vec<PolicyRule> {
    vec![
        PolicyRule::new(
            "create",
            "authorization.k8s.io",
            "localsubjectaccessreviews",
        ),
        PolicyRule::new(&format!("{READ} {WRITE}"), GROUP, "rolebindings roles"),
    ]
}

/// Returns the rules of the ClusterRole `admin`.
pub(super) fn namespace_admin_rules() -> Vec<PolicyRule> {
    [view_rules(), added_by_edit(), added_by_admin()].concat()
}

fn self_review_rules() -> Vec<PolicyRule> {
    let reviews = "selfsubjectaccessreviews selfsubjectrulesreviews";
    vec![
        PolicyRule::new("create", "authorization.k8s.io", reviews),
        PolicyRule::new("create", "authentication.k8s.io", "selfsubjectreviews"),
    ]
}

fn discovery_rules() -> Vec<PolicyRule> {
    let paths = "/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version \
                 /version/";
    vec![PolicyRule::for_paths("get", paths)]
}

/// Returns the rules that hold for every authenticated caller, without a binding.
pub(super) fn public_rules() -> Vec<PolicyRule> {
    [self_review_rules(), discovery_rules()].concat()
}

fn role(kind: &str, name: &str, rules: &[PolicyRule]) -> Value {
    json!({
        "apiVersion": format!("{GROUP}/v1"),
        "kind": kind,
        "metadata": {"name": name, "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}},
        "rules": rules,
    })
}

/// Returns the ClusterRoles and Roles that the API creates if they are missing.
pub fn initial_roles() -> Vec<Value> {
    let cluster_role = |name: &str, rules: &[PolicyRule]| role("ClusterRole", name, rules);
    let delegation = [
        PolicyRule::new("create", "authentication.k8s.io", "tokenreviews"),
        PolicyRule::new("create", "authorization.k8s.io", "subjectaccessreviews"),
    ];
    let mut roles = vec![
        cluster_role("cluster-admin", &all_rules()),
        cluster_role("system:auth-delegator", &delegation),
        cluster_role("system:basic-user", &self_review_rules()),
        cluster_role("system:discovery", &discovery_rules()),
    ];
    let label = |name: &str| format!("{GROUP}/aggregate-to-{name}");
    let mut accumulated = Vec::new();
    for (name, added, next) in [
        ("view", view_rules(), Some("edit")),
        ("edit", added_by_edit(), Some("admin")),
        ("admin", added_by_admin(), None),
    ] {
        let mut part = cluster_role(&format!("system:aggregate-to-{name}"), &added);
        part["metadata"]["labels"][label(name)] = json!("true");
        accumulated.extend(added);
        // These rules are only for display: authorization evaluates the aggregation rule.
        let mut whole = cluster_role(name, &accumulated);
        let selector = json!({"matchLabels": {label(name): "true"}});
        whole["aggregationRule"] = json!({"clusterRoleSelectors": [selector]});
        if let Some(next) = next {
            whole["metadata"]["labels"][label(next)] = json!("true");
        }
        roles.extend([part, whole]);
    }
    // Separate roles also reach the clusters whose other roles an earlier release has stored.
    let controllers = "replicationcontrollers replicationcontrollers/scale \
                       replicationcontrollers/status";
    for (name, verbs) in [("view", READ), ("edit", WRITE)] {
        let rules = [PolicyRule::new(verbs, "", controllers)];
        let mut part = cluster_role(&format!("system:{name}-replication-controllers"), &rules);
        part["metadata"]["labels"][label(name)] = json!("true");
        roles.push(part);
    }

    let reader = PolicyRule {
        resource_names: vec!["extension-apiserver-authentication".to_owned()],
        ..PolicyRule::new(READ, "", "configmaps")
    };
    let name = "extension-apiserver-authentication-reader";
    let mut reader = role("Role", name, &[reader]);
    reader["metadata"]["namespace"] = json!("kube-system");
    roles.push(reader);
    roles
}
