//! The checks that keep a subject from gaining or granting rights that it does not hold.

use serde::Deserialize;
use serde_json::Value;

use super::bindings::{RbacObject, Reference};
use super::rule::PolicyRule;
use super::subject::{ALL_ACCOUNTS, AUTHENTICATED};
use super::{
    Attributes, CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, RESOURCES, ROLE_BINDINGS, Rbac,
    Rights, Subject, initial, person,
};

/// Maximum number of steps of one comparison. A rule grants the product of its lists.
const STEPS_MAX: usize = 20_000_000;
/// Number of missing rights that an error names.
const EXAMPLES: usize = 5;

impl Rbac {
    /// Checks that writing an object grants nothing that the subject does not hold. Objects other
    /// than roles and bindings pass.
    pub fn check_write(
        &self,
        subject: &Subject,
        resource_key: &str,
        object: &Value,
    ) -> Result<(), String> {
        if !RESOURCES.contains(&resource_key) || self.is_admin(subject) {
            return Ok(());
        }
        let mut object = RbacObject::deserialize(object)
            .map_err(|error| format!("the object is malformed: {error}"))?;
        if matches!(resource_key, CLUSTER_ROLES | CLUSTER_ROLE_BINDINGS) {
            object.metadata.namespace.clear();
        }
        let rights = self.rights(subject);
        let namespace = object.metadata.namespace.as_str();
        let may = |verb: &str, is_cluster_role: bool, name: &str| {
            let request = Attributes {
                verb,
                group: GROUP,
                resource: if is_cluster_role {
                    "clusterroles"
                } else {
                    "roles"
                },
                namespace,
                name,
                ..Attributes::default()
            };
            self.holds(&rights, &request)
        };
        let everything = initial::all_rules();
        let rules: &[PolicyRule] = if matches!(resource_key, ROLE_BINDINGS | CLUSTER_ROLE_BINDINGS)
        {
            self.check_subjects(subject, &object)?;
            let role = &object.role_ref;
            if may("bind", role.kind == "ClusterRole", &role.name) {
                return Ok(());
            }
            self.role(namespace, role).ok_or_else(|| {
                let Reference { kind, name, .. } = role;
                format!("{kind} {name:?} does not exist; create it before its binding")
            })?
        } else if may(
            "escalate",
            resource_key == CLUSTER_ROLES,
            &object.metadata.name,
        ) {
            return Ok(());
        } else if object.aggregation_rule.is_some() {
            // It can come to select any role.
            &everything
        } else {
            &object.rules
        };
        self.require(&rights, &[(namespace, rules)]).map_err(|it| {
            format!(
                "user {:?} is attempting to grant RBAC permissions not currently held: {it}",
                subject.user_name()
            )
        })
    }

    /// Checks that the subject holds all that a service account holds. Control of the account's pods
    /// or tokens gives those rights.
    pub fn check_account(
        &self,
        subject: &Subject,
        namespace: &str,
        account: &str,
    ) -> Result<(), String> {
        let name = if account.is_empty() {
            "default"
        } else {
            account
        };
        let account = Subject::pod_account(namespace, name);
        if account == *subject || self.is_admin(subject) {
            return Ok(());
        }
        let grants = self.grants(&account.user_name(), &account.groups());
        // Sealed Secrets opens its Service to all users, which must not reserve every workload.
        let granted: Vec<_> = grants
            .iter()
            .filter(|grant| {
                !(grant.is_public && grant.rules.iter().all(PolicyRule::only_calls_services))
            })
            .map(|it| (it.namespace.as_str(), &*it.rules))
            .collect();
        self.require(&self.rights(subject), &granted).map_err(|it| {
            format!("service account {namespace}/{name} has permissions that you do not hold: {it}")
        })
    }

    /// Returns whether the role of a binding exists.
    pub(crate) fn has_role_of(&self, binding: &Value) -> bool {
        RbacObject::deserialize(binding)
            .is_ok_and(|it| self.role(&it.metadata.namespace, &it.role_ref).is_some())
    }

    /// Requires the right to write bindings wherever a binding's accounts are. A right given to
    /// another namespace's account would lock that namespace's operators out of their workloads.
    fn check_subjects(&self, writer: &Subject, binding: &RbacObject) -> Result<(), String> {
        let own = binding.metadata.namespace.as_str();
        let rights = self.rights(writer);
        for subject in binding.subjects.iter().filter(|_| !own.is_empty()) {
            let user = subject.user_name(own);
            let account = user.as_deref().map(Subject::account);
            let namespace = match (&account, subject.name.as_str()) {
                (Some(Some(account)), _) if account == writer => continue,
                (Some(Some(Subject::Account { namespace, .. })), _) => Some(namespace.as_str()),
                (Some(_), _) => None,
                (None, ALL_ACCOUNTS | AUTHENTICATED) => Some(""),
                (None, group) => {
                    (group.strip_prefix(ALL_ACCOUNTS)).and_then(|rest| rest.strip_prefix(':'))
                }
            };
            let Some(namespace) = namespace.filter(|it| *it != own) else {
                continue;
            };
            let request = Attributes {
                verb: "create",
                group: GROUP,
                resource: "rolebindings",
                namespace,
                ..Attributes::default()
            };
            if !self.holds(&rights, &request) {
                return Err(format!(
                    "the subject {} {:?} is outside namespace {own}; binding it takes the right to \
                     create role bindings {}",
                    subject.kind,
                    subject.name,
                    scope_text(namespace)
                ));
            }
        }
        Ok(())
    }

    /// Requires all that these rules grant in their namespaces. The error lists what is missing.
    fn require(
        &self,
        rights: &Rights<'_>,
        granted: &[(&str, &[PolicyRule])],
    ) -> Result<(), String> {
        let rules = || {
            let granted = granted.iter();
            granted.flat_map(|(namespace, rules)| rules.iter().map(move |it| (*namespace, it)))
        };
        let held = match rights {
            Rights::Person(_) => 0,
            Rights::Account(grants) => grants.iter().map(|it| it.rules.len()).sum(),
        };
        let size = rules().fold(0_usize, |all, (_, it)| all.saturating_add(it.size()));
        if size.saturating_mul(held + 100) > STEPS_MAX {
            return Err("the rules are too large to compare; use fewer or shorter ones".to_owned());
        }
        let all = rules().flat_map(|(namespace, rule)| rule.rights(namespace));
        let mut missing = all.filter(|it| has_effect(it) && !self.holds(rights, it));
        let mut examples: Vec<String> = (missing.by_ref().take(EXAMPLES))
            .map(|it| describe(&it))
            .collect();
        if missing.next().is_some() {
            examples.push("and more".to_owned());
        }
        if examples.is_empty() {
            Ok(())
        } else {
            Err(examples.join(", "))
        }
    }
}

/// A RoleBinding grants nothing on cluster-scoped resources, except on its own namespace and to bind
/// ClusterRoles there.
fn has_effect(right: &Attributes<'_>) -> bool {
    right.namespace.is_empty()
        || !person::is_cluster_scoped(right)
        || right.is(("", "namespaces"))
        || (right.is(person::CLUSTER_ROLES) && matches!(right.verb, "*" | "bind"))
}

fn describe(right: &Attributes<'_>) -> String {
    if !right.path.is_empty() {
        return format!("{} {}", right.verb, right.path);
    }
    let mut text = format!("{} {}", right.verb, right.resource);
    let parts = [
        ('.', right.group),
        ('/', right.subresource),
        (' ', right.name),
    ];
    for (separator, part) in parts.into_iter().filter(|it| !it.1.is_empty()) {
        text.push(separator);
        text.push_str(part);
    }
    format!("{text} {}", scope_text(right.namespace))
}

fn scope_text(namespace: &str) -> String {
    match namespace {
        "" => "in the whole cluster".to_owned(),
        _ => format!("in namespace {namespace}"),
    }
}
