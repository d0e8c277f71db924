//! Trusted controllers, which may use an admin's bindings on reserved workloads.
//!
//! Trust belongs to a token, not to its account, under which operators may run pods too. A pod's token
//! is trusted only while its workload is reserved: [`Rbac::runs_controller`] decides both.

use swarmr_spec::{ServiceSpec, TaskId};
use swarmr_state::{Document, DocumentContent, DocumentKey, State};

use super::bindings::{Grant, Reference, parse};
use super::rule::PolicyRule;
use super::{Attributes, ROLE_BINDINGS, ROLES, Rbac, Rights, Subject};
use crate::routes_traffic;

const WRITES: &str = "create delete deletecollection patch update";
/// The groups and resources by which a request can act on a workload.
const CONTROLLING: [(&str, &str); 5] = [
    (
        "",
        "configmaps persistentvolumeclaims pods replicationcontrollers secrets serviceaccounts",
    ),
    ("apps", "daemonsets deployments replicasets statefulsets"),
    ("autoscaling", "horizontalpodautoscalers"),
    ("batch", "cronjobs jobs"),
    ("policy", "poddisruptionbudgets"),
];

/// Returns whether [`DocumentContent::by_admin`] is kept for a document.
pub fn records_author(key: &DocumentKey, content: &DocumentContent) -> bool {
    content.service.is_some()
        || routes_traffic(key)
        || matches!(key.resource.as_str(), ROLES | ROLE_BINDINGS)
}

/// Cluster-scoped roles and bindings need no record, because operators cannot write them.
pub(super) fn is_admins_grant(state: &State, binding: &Document, role: &Reference) -> bool {
    let namespace = &binding.key.namespace;
    let is_admins_role = role.kind == "ClusterRole"
        || state
            .document(&DocumentKey::new(ROLES, namespace, &role.name))
            .is_some_and(|role| role.content.by_admin);
    is_admins_role && (namespace.is_empty() || binding.content.by_admin)
}

fn controls_workloads(rules: &[PolicyRule]) -> bool {
    let lists_any = |list: &[String], words: &str| {
        list.iter()
            .filter_map(|entry| entry.split('/').next())
            .any(|entry| entry == "*" || words.split(' ').any(|word| word == entry))
    };
    rules.iter().any(|rule| {
        lists_any(&rule.verbs, WRITES)
            && CONTROLLING.iter().any(|(group, resources)| {
                lists_any(&rule.api_groups, group) && lists_any(&rule.resources, resources)
            })
    })
}

fn workload_document<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a Document> {
    state
        .document_by_uid(&spec.workload()?.uid)
        .map(AsRef::as_ref)
}

impl Rbac {
    /// Returns whether the bindings of admins alone allow a request of an account.
    pub fn admins_allow(&self, account: &Subject, request: &Attributes<'_>) -> bool {
        self.holds(
            &Rights::Account(self.admins_grants(account)),
            &request.normalized(),
        )
    }

    fn admins_grants<'a>(&'a self, subject: &'a Subject) -> Vec<&'a Grant> {
        match self.rights(subject) {
            Rights::Account(grants) => grants.into_iter().filter(|grant| grant.by_admin).collect(),
            Rights::Person(_) => Vec::new(),
        }
    }

    /// Returns whether an admin created a workload, and has let its account act on others.
    fn runs_controller(&self, state: &State, spec: &ServiceSpec) -> bool {
        workload_document(state, spec).is_some_and(|document| document.content.by_admin)
            && spec.workload().is_some_and(|workload| {
                let namespace = state.namespace_of(&spec.name);
                let account = Subject::pod_account(namespace, &workload.service_account);
                self.admins_grants(&account)
                    .iter()
                    .any(|grant| controls_workloads(&grant.rules))
            })
    }

    /// Returns whether a task is a pod of a trusted controller.
    pub fn is_controller_pod(&self, state: &State, id: TaskId) -> bool {
        let Some(task) = state
            .task(id)
            .filter(|task| state.service(task.service).is_some())
        else {
            return false;
        };
        // A pod that is older than its workload was adopted, and may have been an operator's.
        let is_creator = |document: &Document| {
            document.content.service == Some(task.service)
                && document.meta.created_at <= task.meta.created_at
        };
        state.spec_of(task).is_some_and(|spec| {
            workload_document(state, spec).is_some_and(is_creator)
                && self.runs_controller(state, spec)
        })
    }

    /// Checks that a caller who is not trusted gains nothing from the token in a workload's pods.
    pub fn check_workload(
        &self,
        state: &State,
        subject: &Subject,
        spec: &ServiceSpec,
    ) -> Result<(), String> {
        let Some(workload) = spec.workload() else {
            return Ok(());
        };
        let namespace = state.namespace_of(&spec.name);
        let account = &workload.service_account;
        self.check_account(subject, namespace, account)?;
        if self.runs_controller(state, spec) && !self.is_admin(subject) {
            return Err(format!(
                "it is a trusted controller: an admin created it, and lets its service account \
                 {namespace}/{account} change workloads or what they use"
            ));
        }
        Ok(())
    }

    /// Returns whether a Role or RoleBinding can make a workload a trusted controller.
    pub(crate) fn confers_trust(&self, document: &Document) -> bool {
        let object = parse(document);
        let bound = self.role(&document.key.namespace, &object.role_ref);
        document.content.by_admin
            && (controls_workloads(&object.rules)
                || bound.is_some_and(|rules| controls_workloads(rules)))
    }
}
