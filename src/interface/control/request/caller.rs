//! The sender of a request: a local user, a task, a service account, or a remote client with the role
//! that it was given.

use std::net::IpAddr;
use std::sync::Arc;

use swarmr_access::rbac::Subject;
use swarmr_access::{Denied, Policy};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ClientId, Nanos};
use swarmr_state::objects::oidc::OidcSession;
use swarmr_state::objects::user::User;
use swarmr_state::{Client, Record};

#[derive(Debug, Clone)]
pub enum Caller {
    /// A user of the local socket, which is equivalent to root. The kernel reports the UID.
    Socket {
        uid: Option<u32>,
        /// Who is logged in under that UID, as far as the host knows.
        person: Option<Arc<str>>,
    },
    /// A task that mounts the engine's socket, which is equivalent to root on its node.
    Task {
        name: Arc<str>,
    },
    Remote {
        client: Arc<Client>,
        from: IpAddr,
    },
    /// A web UI user who signed in with a link.
    Guest {
        invitation: Arc<Invitation>,
        from: IpAddr,
    },
    /// A web UI user who signed in with a name and a password.
    User {
        user: Arc<User>,
        from: IpAddr,
    },
    /// A web UI user who signed in through the OpenID Connect provider.
    Oidc {
        session: Arc<OidcSession>,
        from: IpAddr,
    },
    /// A service account, for one request that RBAC has allowed.
    Account {
        /// The name in the audit log. It ends with the account's user name.
        name: Arc<str>,
        role: ClientRole,
        namespaces: NamespaceRoles,
        /// Whether no operator controls its token, or the binding that allows the request.
        is_trusted: bool,
        from: IpAddr,
    },
}

impl Caller {
    /// Returns the role. If it is limited to namespaces, this is the highest of the roles in them.
    pub fn role(&self) -> ClientRole {
        let role = match self {
            Self::Socket { .. } | Self::Task { .. } => ClientRole::Admin,
            Self::Remote { client, .. } => client.role,
            Self::Guest { invitation, .. } => invitation.role,
            Self::User { user, .. } => user.role,
            Self::Oidc { session, .. } => session.role,
            Self::Account { role, .. } => *role,
        };
        // Admins skip every check, so this must hold whatever is stored.
        match self.namespaces() {
            Some(_) => role.min(ClientRole::Operator),
            None => role,
        }
    }

    /// Returns the caller's roles by namespace, or `None` if its role holds in the whole cluster.
    pub fn namespaces(&self) -> Option<&NamespaceRoles> {
        let namespaces = match self {
            Self::Socket { .. } | Self::Task { .. } => return None,
            Self::Remote { client, .. } => &client.namespaces,
            Self::Guest { invitation, .. } => &invitation.namespaces,
            Self::User { user, .. } => &user.namespaces,
            Self::Oidc { session, .. } => &session.namespaces,
            Self::Account { namespaces, .. } => namespaces,
        };
        (!namespaces.is_cluster_wide()).then_some(namespaces)
    }

    pub fn role_in(&self, namespace: &str) -> Option<ClientRole> {
        match self.namespaces() {
            Some(namespaces) => namespaces.role_in(namespace),
            None => Some(self.role()),
        }
    }

    /// Returns whether the caller's role is viewer in the cluster, or in one of its namespaces.
    pub fn is_viewer_anywhere(&self) -> bool {
        let mut grants = self.namespaces().into_iter().flat_map(|it| it.0.values());
        self.role() == ClientRole::Viewer || grants.any(|role| *role == ClientRole::Viewer)
    }

    /// Returns the caller's namespace if it has a role in exactly one.
    pub fn only_namespace(&self) -> Option<&str> {
        let namespaces = &self.namespaces()?.0;
        let first = namespaces.keys().next().map(String::as_str);
        first.filter(|_| namespaces.len() == 1)
    }

    /// Returns the caller's name in the audit log. Client names cannot contain colons, so they never
    /// collide with those of local users.
    pub fn name(&self) -> String {
        match self {
            Self::Socket { uid, person } => match (uid, person) {
                (Some(uid), Some(person)) => format!("uid:{uid} ({person})"),
                (Some(uid), None) => format!("uid:{uid}"),
                (None, _) => "uid:unknown".to_owned(),
            },
            Self::Task { name } => format!("task:{name}"),
            Self::Remote { client, .. } => client.name.clone(),
            Self::Guest { invitation, .. } => invitation.by.clone(),
            Self::User { user, .. } => format!("user:{}", user.name),
            Self::Oidc { session, .. } => session.audit_name(),
            Self::Account { name, .. } => name.to_string(),
        }
    }

    /// Returns the user name of the service account that the caller is or impersonates.
    pub fn account(&self) -> Option<&str> {
        let Self::Account { name, .. } = self else {
            return None;
        };
        let last = name.rsplit(' ').next();
        last.filter(|it| Subject::account(it).is_some())
    }

    /// Returns the caller as the Kubernetes API's authorization knows it.
    pub fn subject(&self) -> Subject {
        let account = self.account().and_then(Subject::account);
        account.unwrap_or_else(|| Subject::Person {
            name: self.name(),
            role: self.role(),
            namespaces: self.namespaces().cloned().unwrap_or_default(),
        })
    }

    /// Returns whether the caller may act on reserved workloads: an admin, or a trusted controller.
    pub fn is_trusted(&self) -> bool {
        self.role() == ClientRole::Admin
            || matches!(
                self,
                Self::Account {
                    is_trusted: true,
                    ..
                }
            )
    }

    /// Limits a policy for operators to this caller's namespaces and service account.
    pub fn limit<'a>(&'a self, policy: Policy<'a>) -> Policy<'a> {
        let policy = policy.limited_to(self.namespaces());
        policy.acting_as(self.account()).trusted(self.is_trusted())
    }

    pub fn address(&self) -> String {
        let from = self.ip().map(|from| from.to_string());
        from.unwrap_or_else(|| "socket".to_owned())
    }

    /// Returns the source address of a request that arrived over the network.
    pub const fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Socket { .. } | Self::Task { .. } => None,
            Self::Remote { from, .. }
            | Self::Guest { from, .. }
            | Self::User { from, .. }
            | Self::Oidc { from, .. }
            | Self::Account { from, .. } => Some(*from),
        }
    }

    /// Returns the client whose certificate authorizes the request, if there is one.
    pub fn client(&self) -> Option<ClientId> {
        match self {
            Self::Socket { .. }
            | Self::Task { .. }
            | Self::User { .. }
            | Self::Oidc { .. }
            | Self::Account { .. } => None,
            Self::Remote { client, .. } => Some(client.id),
            Self::Guest { invitation, .. } => invitation.client,
        }
    }

    /// Runs `authorize` unless the caller is an admin, who may do everything.
    pub fn check(&self, authorize: impl FnOnce() -> Result<(), Denied>) -> Result<(), Forbidden> {
        match self.role() {
            ClientRole::Admin => Ok(()),
            _ => authorize().map_err(|denied| self.refuse(&denied)),
        }
    }

    /// Adds the caller's name and role to a denial.
    pub fn refuse(&self, denied: &Denied) -> Forbidden {
        let role = match self.namespaces() {
            Some(namespaces) => {
                let roles = namespaces.0.iter();
                let roles = roles.map(|(name, role)| format!("{role} in namespace {name}"));
                roles.collect::<Vec<_>>().join(" and ")
            }
            None => self.role().to_string(),
        };
        Forbidden(match self {
            Self::Socket { .. } | Self::Task { .. } => denied.to_string(),
            Self::Remote { client, .. } => {
                format!("client {} has the role {role}: {denied}", client.name)
            }
            Self::Guest { .. } => format!("you are signed in as {role}: {denied}"),
            Self::User { user, .. } => format!("user {} has the role {role}: {denied}", user.name),
            Self::Oidc { session, .. } => format!("{} has the role {role}: {denied}", session.name),
            Self::Account { name, .. } => format!("{name} acts as {role}: {denied}"),
        })
    }

    /// Returns whether the caller may learn the outcome of a recorded write.
    pub fn may_look_up(&self, record: &Record) -> bool {
        self.namespaces().is_none() || record.by == self.name()
    }
}

/// The caller's role does not permit the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Forbidden(String);

/// The permissions that a sign-in link grants, and its issuer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    /// The caller who requested the link, as named in the audit log.
    pub by: String,
    /// The issuer's client ID. Revoking that client also revokes the link's session.
    pub client: Option<ClientId>,
    pub role: ClientRole,
    /// The namespaces to which the role is limited, if any.
    pub namespaces: NamespaceRoles,
    /// Lifetime of the session.
    pub lifetime: Nanos,
}
