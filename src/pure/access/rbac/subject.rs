//! The callers of the Kubernetes API, and their user and group names.

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;

const ACCOUNT_PREFIX: &str = "system:serviceaccount:";
pub(super) const ALL_ACCOUNTS: &str = "system:serviceaccounts";
pub(super) const AUTHENTICATED: &str = "system:authenticated";
/// Starts the groups that represent a person's roles: `swarmr:ROLE[:NAMESPACE]`.
const ROLE_PREFIX: &str = "swarmr:";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The holder of a client certificate.
    Person {
        name: String,
        role: ClientRole,
        namespaces: NamespaceRoles,
    },
    /// A service account.
    Account { namespace: String, name: String },
}

impl Subject {
    /// Parses `system:serviceaccount:NAMESPACE:NAME`.
    pub fn account(user_name: &str) -> Option<Self> {
        let (namespace, name) = user_name.strip_prefix(ACCOUNT_PREFIX)?.split_once(':')?;
        Some(Self::Account {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Returns the account that a pod names. An empty name means `default`.
    pub(crate) fn pod_account(namespace: &str, name: &str) -> Self {
        Self::Account {
            namespace: namespace.to_owned(),
            name: if name.is_empty() { "default" } else { name }.to_owned(),
        }
    }

    pub fn user_name(&self) -> String {
        match self {
            Self::Person { name, .. } => name.clone(),
            Self::Account { namespace, name } => format!("{ACCOUNT_PREFIX}{namespace}:{name}"),
        }
    }

    pub fn groups(&self) -> Vec<String> {
        let mut groups = match self {
            Self::Person {
                role, namespaces, ..
            } if namespaces.is_cluster_wide() => vec![format!("{ROLE_PREFIX}{role}")],
            Self::Person { namespaces, .. } => (namespaces.0.iter())
                .map(|(namespace, role)| format!("{ROLE_PREFIX}{role}:{namespace}"))
                .collect(),
            Self::Account { namespace, .. } => {
                vec![
                    ALL_ACCOUNTS.to_owned(),
                    format!("{ALL_ACCOUNTS}:{namespace}"),
                ]
            }
        };
        groups.push(AUTHENTICATED.to_owned());
        groups
    }

    /// Returns a person who has only the role that one of [`Self::groups`] represents.
    pub(super) fn of_group(group: &str) -> Option<Self> {
        let mut parts = group.strip_prefix(ROLE_PREFIX)?.splitn(2, ':');
        let name = parts.next()?;
        let mut roles = [ClientRole::Viewer, ClientRole::Operator, ClientRole::Admin].into_iter();
        let role = roles.find(|it| it.to_string() == name)?;
        Some(Self::Person {
            name: String::new(),
            role,
            namespaces: NamespaceRoles(parts.map(|it| (it.to_owned(), role)).collect()),
        })
    }
}

pub(super) fn is_account(user: &str, groups: &[String]) -> bool {
    user.starts_with(ACCOUNT_PREFIX) || groups.iter().any(|it| it.starts_with(ALL_ACCOUNTS))
}
