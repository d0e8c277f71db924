//! Authorization of requests to the Kubernetes API.
//!
//! A person has the rights of a swarmr role. A service account has those that Kubernetes' roles and
//! bindings give it. Neither can pass on a right that it does not hold.

mod bindings;
mod controller;
mod escalation;
mod initial;
mod person;
mod rule;
mod subject;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_state::{DocumentKey, State};

use self::bindings::{Grant, RbacObject, RoleKey};
pub use self::controller::records_author;
pub use self::initial::initial_roles;
use self::person::Person;
use self::rule::PolicyRule;
pub use self::subject::Subject;

const GROUP: &str = "rbac.authorization.k8s.io";
const ROLES: &str = "roles.rbac.authorization.k8s.io";
const ROLE_BINDINGS: &str = "rolebindings.rbac.authorization.k8s.io";
const CLUSTER_ROLES: &str = "clusterroles.rbac.authorization.k8s.io";
const CLUSTER_ROLE_BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";
/// The keys of the resources that define rights.
pub const RESOURCES: [&str; 4] = [ROLES, ROLE_BINDINGS, CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS];

/// A request, as authorization sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Attributes<'a> {
    pub verb: &'a str,
    pub group: &'a str,
    /// The plural name.
    pub resource: &'a str,
    pub subresource: &'a str,
    /// Empty for a cluster-scoped object, and for a request across all namespaces.
    pub namespace: &'a str,
    pub name: &'a str,
    /// Set only for a request that is not for a resource.
    pub path: &'a str,
}

impl Attributes<'_> {
    fn normalized(mut self) -> Self {
        if self.is(("", "namespaces")) {
            self.namespace = self.name;
        } else if person::is_cluster_scoped(&self) {
            self.namespace = "";
        }
        // A WebSocket starts with GET, but roles grant these streams with the verb of a POST.
        let is_stream = matches!(self.subresource, "exec" | "attach" | "portforward");
        if self.is(("", "pods")) && is_stream && self.verb == "get" {
            self.verb = "create";
        }
        self
    }

    fn is(&self, (group, resource): (&str, &str)) -> bool {
        self.group == group && self.resource == resource
    }
}

/// The parsed roles and bindings of one state.
#[derive(Debug, Clone)]
pub struct Rbac {
    /// The last write of each of [`RESOURCES`].
    last_writes: [u64; 4],
    /// The documents that this was built from.
    source: Arc<State>,
    cluster_roles: BTreeMap<String, Arc<RbacObject>>,
    roles: BTreeMap<RoleKey, Arc<[PolicyRule]>>,
    /// The bindings of each role, which need not exist.
    bindings: BTreeMap<RoleKey, BTreeSet<Arc<DocumentKey>>>,
    /// By the name of the user or group that is bound, and ordered by binding.
    users: BTreeMap<String, Vec<Grant>>,
    groups: BTreeMap<String, Vec<Grant>>,
    /// The rules that hold for every authenticated caller.
    public: Vec<PolicyRule>,
}

/// All that one subject may do.
enum Rights<'a> {
    Person(Person<'a>),
    Account(Vec<&'a Grant>),
}

impl Rbac {
    /// Returns whether `state` has the roles and bindings that this was built from.
    pub fn is_current(&self, state: &State) -> bool {
        self.last_writes == RESOURCES.map(|it| state.documents_written(it))
    }

    pub fn allows(&self, subject: &Subject, request: &Attributes<'_>) -> bool {
        self.holds(&self.rights(subject), &request.normalized())
    }

    /// Like [`Self::allows`], but without bindings, which do not affect people.
    pub(crate) fn role_allows(subject: &Subject, request: &Attributes<'_>) -> bool {
        match subject {
            Subject::Person {
                role, namespaces, ..
            } => Person::new(*role, namespaces).holds(&request.normalized()),
            Subject::Account { .. } => false,
        }
    }

    /// Like [`Self::allows`], for the user and groups that an access review names.
    pub fn allows_named(&self, user: &str, groups: &[String], request: &Attributes<'_>) -> bool {
        if subject::is_account(user, groups) {
            let rights = Rights::Account(self.grants(user, groups));
            return self.holds(&rights, &request.normalized());
        }
        let mut people = groups.iter().filter_map(|it| Subject::of_group(it));
        people.any(|person| self.allows(&person, request))
    }

    /// Returns whether the subject may do everything.
    pub fn is_admin(&self, subject: &Subject) -> bool {
        let everything = Attributes {
            verb: "*",
            group: "*",
            resource: "*",
            ..Attributes::default()
        };
        self.holds(&self.rights(subject), &everything)
    }

    /// Returns the status of a SelfSubjectRulesReview.
    pub fn rules(&self, subject: &Subject, namespace: &str) -> Value {
        let (own, is_complete) = match self.rights(subject) {
            Rights::Person(person) => person.listed_rules(namespace),
            Rights::Account(grants) => {
                let grants = grants.into_iter().filter(|it| it.applies_in(namespace));
                let rules = grants.flat_map(|it| it.rules.iter().cloned());
                (rules.collect(), true)
            }
        };
        let all = own.iter().chain(&self.public);
        let (paths, resources): (Vec<_>, Vec<_>) = all.partition(|it| it.resources.is_empty());
        let mut status = json!({
            "resourceRules": resources,
            "nonResourceRules": paths,
            "incomplete": !is_complete,
        });
        if !is_complete {
            status["evaluationError"] = json!("rights to custom resources are not listed");
        }
        status
    }

    fn rights<'a>(&'a self, subject: &'a Subject) -> Rights<'a> {
        match subject {
            Subject::Person {
                role, namespaces, ..
            } => Rights::Person(Person::new(*role, namespaces)),
            Subject::Account { .. } => {
                Rights::Account(self.grants(&subject.user_name(), &subject.groups()))
            }
        }
    }

    fn grants(&self, user: &str, groups: &[String]) -> Vec<&Grant> {
        let of_groups = groups.iter().filter_map(|it| self.groups.get(it));
        let all = self.users.get(user).into_iter().chain(of_groups);
        all.flatten().collect()
    }

    /// A `*` in the request means all values, so only a right to all of them covers it.
    fn holds(&self, rights: &Rights<'_>, request: &Attributes<'_>) -> bool {
        let is_granted = match rights {
            Rights::Person(person) => person.holds(request),
            Rights::Account(grants) => grants.iter().any(|grant| {
                grant.applies_in(request.namespace)
                    && grant.rules.iter().any(|it| it.allows(request))
            }),
        };
        is_granted || self.public.iter().any(|it| it.allows(request))
    }
}
