//! Parses the stored roles and bindings, and evaluates the aggregation of ClusterRoles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use swarmr_spec::nullable::nullable;
use swarmr_spec::selector::{LabelSelector, Operator, Requirement};
use swarmr_spec::service::Labels;
use swarmr_state::{Document, State};

use super::controller::is_admins_grant;
use super::rule::PolicyRule;
use super::subject::AUTHENTICATED;
use super::{
    CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, RESOURCES, ROLE_BINDINGS, ROLES, Rbac, Subject, initial,
};

/// The rules that one binding grants.
#[derive(Debug, Clone)]
pub(super) struct Grant {
    /// Empty for the whole cluster.
    pub(super) namespace: String,
    pub(super) rules: Arc<[PolicyRule]>,
    /// Whether no operator has written the binding or its role.
    pub(super) by_admin: bool,
    /// Whether it is for every authenticated user.
    pub(super) is_public: bool,
}

impl Grant {
    pub(super) fn applies_in(&self, namespace: &str) -> bool {
        self.namespace.is_empty() || self.namespace == namespace
    }
}

/// A Role, a ClusterRole or a binding of one.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct RbacObject {
    pub(super) metadata: Metadata,
    #[serde(deserialize_with = "nullable")]
    pub(super) rules: Vec<PolicyRule>,
    pub(super) aggregation_rule: Option<AggregationRule>,
    pub(super) role_ref: Reference,
    #[serde(deserialize_with = "nullable")]
    pub(super) subjects: Vec<Reference>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Metadata {
    pub(super) namespace: String,
    pub(super) name: String,
    #[serde(deserialize_with = "nullable")]
    labels: Labels,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct AggregationRule {
    #[serde(deserialize_with = "nullable")]
    cluster_role_selectors: Vec<RoleSelector>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RoleSelector {
    match_labels: Labels,
    match_expressions: Vec<RoleRequirement>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RoleRequirement {
    key: String,
    operator: Operator,
    values: Vec<String>,
}

impl RoleSelector {
    fn to_native(&self) -> LabelSelector {
        let requirements = self.match_expressions.iter().map(|it| Requirement {
            key: it.key.clone(),
            operator: it.operator,
            values: it.values.clone(),
            ..Requirement::default()
        });
        LabelSelector {
            match_labels: self.match_labels.clone(),
            match_expressions: requirements.collect(),
            ..LabelSelector::default()
        }
    }
}

/// A binding's role, or one of its subjects.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Reference {
    pub(super) kind: String,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl Reference {
    /// Returns the user name of a subject that is not a group. `namespace` is the binding's.
    pub(super) fn user_name(&self, namespace: &str) -> Option<String> {
        match self.kind.as_str() {
            "User" => Some(self.name.clone()),
            "ServiceAccount" => {
                let own = Some(self.namespace.as_str()).filter(|it| !it.is_empty());
                let account = Subject::Account {
                    namespace: own.unwrap_or(namespace).to_owned(),
                    name: self.name.clone(),
                };
                Some(account.user_name())
            }
            _ => None,
        }
    }
}

/// A document that cannot be parsed grants nothing.
pub(super) fn parse(document: &Document) -> RbacObject {
    serde_json::from_slice(document.content.body.expose()).unwrap_or_default()
}

impl Rbac {
    pub fn new(state: &State) -> Self {
        let mut rbac = Self {
            last_writes: RESOURCES.map(|it| state.documents_written(it)),
            roles: BTreeMap::new(),
            users: BTreeMap::new(),
            groups: BTreeMap::new(),
            public: initial::public_rules(),
        };
        for role in state.documents(ROLES, None) {
            let key = (role.key.namespace.clone(), role.key.name.clone());
            rbac.roles.insert(key, parse(role).rules.into());
        }
        let cluster_roles = state.documents(CLUSTER_ROLES, None);
        let cluster_roles: BTreeMap<&str, RbacObject> = cluster_roles
            .map(|it| (it.key.name.as_str(), parse(it)))
            .collect();
        for name in cluster_roles.keys() {
            let key = (String::new(), (*name).to_owned());
            rbac.roles.insert(key, aggregate(name, &cluster_roles));
        }
        for resource in [CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS] {
            for binding in state.documents(resource, None) {
                rbac.bind(state, binding);
            }
        }
        rbac
    }

    fn bind(&mut self, state: &State, document: &Document) {
        let namespace = document.key.namespace.as_str();
        let binding = parse(document);
        let Some(rules) = self.role(namespace, &binding.role_ref) else {
            return;
        };
        let grant = Grant {
            namespace: namespace.to_owned(),
            rules: rules.clone(),
            by_admin: is_admins_grant(state, document, &binding.role_ref),
            is_public: binding
                .subjects
                .iter()
                .any(|subject| subject.kind == "Group" && subject.name == AUTHENTICATED),
        };
        for subject in &binding.subjects {
            let entry = match subject.user_name(namespace) {
                Some(user) => self.users.entry(user),
                None if subject.kind == "Group" => self.groups.entry(subject.name.clone()),
                None => continue,
            };
            entry.or_default().push(grant.clone());
        }
    }

    /// Returns the rules of the role that a binding in `namespace` refers to.
    pub(super) fn role(&self, namespace: &str, role: &Reference) -> Option<&Arc<[PolicyRule]>> {
        let namespace = match role.kind.as_str() {
            "ClusterRole" => "",
            "Role" if !namespace.is_empty() => namespace,
            _ => return None,
        };
        self.roles.get(&(namespace.to_owned(), role.name.clone()))
    }
}

/// Returns a ClusterRole's rules. With an aggregation rule, these are the rules of the roles that it
/// selects, directly or through other aggregated roles, instead of its own.
fn aggregate(name: &str, roles: &BTreeMap<&str, RbacObject>) -> Arc<[PolicyRule]> {
    let mut rules = Vec::new();
    let mut visited = BTreeSet::from([name]);
    let mut queue = vec![name];
    while let Some(role) = queue.pop().and_then(|it| roles.get(it)) {
        let Some(aggregation) = &role.aggregation_rule else {
            rules.extend(role.rules.iter().cloned());
            continue;
        };
        for selector in &aggregation.cluster_role_selectors {
            let selector = selector.to_native();
            for (name, other) in roles {
                if selector.matches_labels(&other.metadata.labels) && visited.insert(*name) {
                    queue.push(*name);
                }
            }
        }
    }
    rules.into()
}
