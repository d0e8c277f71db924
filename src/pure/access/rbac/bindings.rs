//! Parses the stored roles and bindings, and evaluates the aggregation of ClusterRoles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use swarmr_spec::nullable::nullable;
use swarmr_spec::selector::{LabelSelector, Operator, Requirement};
use swarmr_spec::service::Labels;
use swarmr_state::{Document, DocumentKey, State};

use super::controller::is_admins_grant;
use super::rule::PolicyRule;
use super::subject::AUTHENTICATED;
use super::{
    CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, RESOURCES, ROLE_BINDINGS, ROLES, Rbac, Subject, initial,
};

/// A role's namespace and name. The namespace of a ClusterRole is empty.
pub(super) type RoleKey = (String, String);

/// The rules that one binding grants.
#[derive(Debug, Clone)]
pub(super) struct Grant {
    binding: Arc<DocumentKey>,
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
    /// `namespace` is the binding's.
    fn role_key(&self, namespace: &str) -> Option<RoleKey> {
        let namespace = match self.kind.as_str() {
            "ClusterRole" => "",
            "Role" if !namespace.is_empty() => namespace,
            _ => return None,
        };
        Some((namespace.to_owned(), self.name.clone()))
    }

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
            last_writes: [0; 4],
            source: Arc::default(),
            cluster_roles: BTreeMap::new(),
            roles: BTreeMap::new(),
            bindings: BTreeMap::new(),
            users: BTreeMap::new(),
            groups: BTreeMap::new(),
            public: initial::public_rules(),
        };
        rbac.update(state);
        rbac
    }

    /// Follows `state`, which may also be older than the last one.
    pub fn update(&mut self, state: &State) {
        let old = std::mem::replace(&mut self.source, Arc::new(state.only_documents(&RESOURCES)));
        self.last_writes = RESOURCES.map(|resource| state.documents_written(resource));
        let mut roles = self.update_roles(&old, state);
        roles.extend(self.update_cluster_roles(&old, state));
        let of_roles = roles.iter().filter_map(|role| self.bindings.get(role));
        let mut due: BTreeSet<Arc<DocumentKey>> = of_roles.flatten().cloned().collect();
        for resource in [CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS] {
            for (before, after) in state.changed_documents(&old, resource) {
                due.extend(
                    after
                        .or(before)
                        .map(|binding| Arc::new(binding.key.clone())),
                );
            }
        }
        for key in due {
            if let Some(binding) = old.document(&key) {
                self.unbind(binding);
            }
            if let Some(binding) = state.document(&key) {
                self.bind(state, key, binding);
            }
        }
    }

    /// Returns the Roles that changed, if only in their author.
    fn update_roles(&mut self, old: &State, state: &State) -> Vec<RoleKey> {
        let mut changed = Vec::new();
        for (before, after) in state.changed_documents(old, ROLES) {
            let Some(role) = after.or(before) else {
                continue;
            };
            let key = (role.key.namespace.clone(), role.key.name.clone());
            if after.is_some() {
                self.roles.insert(key.clone(), parse(role).rules.into());
            } else {
                self.roles.remove(&key);
            }
            changed.push(key);
        }
        changed
    }

    /// Returns the ClusterRoles whose rules changed.
    fn update_cluster_roles(&mut self, old: &State, state: &State) -> Vec<RoleKey> {
        let mut changed = Vec::new();
        let mut due: BTreeSet<String> = BTreeSet::new();
        for (before, after) in state.changed_documents(old, CLUSTER_ROLES) {
            if let Some(role) = after {
                self.cluster_roles
                    .insert(role.key.name.clone(), Arc::new(parse(role)));
                due.insert(role.key.name.clone());
            } else if let Some(role) = before {
                let key = (String::new(), role.key.name.clone());
                self.cluster_roles.remove(&role.key.name);
                self.roles.remove(&key);
                changed.push(key);
            }
        }
        if due.is_empty() && changed.is_empty() {
            return changed;
        }
        for (name, role) in &self.cluster_roles {
            if role.aggregation_rule.is_some() {
                due.insert(name.clone());
            }
        }
        for name in due {
            let rules = aggregate(&name, &self.cluster_roles);
            let key = (String::new(), name);
            if self.roles.get(&key) != Some(&rules) {
                self.roles.insert(key.clone(), rules);
                changed.push(key);
            }
        }
        changed
    }

    fn unbind(&mut self, document: &Document) {
        let namespace = document.key.namespace.as_str();
        let binding = parse(document);
        if let Some(role) = binding.role_ref.role_key(namespace)
            && let Some(keys) = self.bindings.get_mut(&role)
        {
            keys.remove(&document.key);
            if keys.is_empty() {
                self.bindings.remove(&role);
            }
        }
        for subject in &binding.subjects {
            let (table, name) = match subject.user_name(namespace) {
                Some(user) => (&mut self.users, user),
                None => (&mut self.groups, subject.name.clone()),
            };
            if let Some(grants) = table.get_mut(&name) {
                grants.retain(|grant| *grant.binding != document.key);
                if grants.is_empty() {
                    table.remove(&name);
                }
            }
        }
    }

    fn bind(&mut self, state: &State, key: Arc<DocumentKey>, document: &Document) {
        let namespace = document.key.namespace.as_str();
        let binding = parse(document);
        if let Some(role) = binding.role_ref.role_key(namespace) {
            self.bindings.entry(role).or_default().insert(key.clone());
        }
        let Some(rules) = self.role(namespace, &binding.role_ref) else {
            return;
        };
        let grant = Grant {
            binding: key,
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
            let grants = entry.or_default();
            let position = grants.partition_point(|other| other.binding <= grant.binding);
            grants.insert(position, grant.clone());
        }
    }

    /// Returns the rules of the role that a binding in `namespace` refers to.
    pub(super) fn role(&self, namespace: &str, role: &Reference) -> Option<&Arc<[PolicyRule]>> {
        self.roles.get(&role.role_key(namespace)?)
    }
}

/// Returns a ClusterRole's rules. With an aggregation rule, these are the rules of the roles that it
/// selects, directly or through other aggregated roles, instead of its own.
fn aggregate(name: &str, roles: &BTreeMap<String, Arc<RbacObject>>) -> Arc<[PolicyRule]> {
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
                if selector.matches_labels(&other.metadata.labels) && visited.insert(name.as_str())
                {
                    queue.push(name.as_str());
                }
            }
        }
    }
    rules.into()
}
