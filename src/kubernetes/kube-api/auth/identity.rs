//! An authenticated user, and its rights in Kubernetes' terms and in the cluster's own.

use std::net::IpAddr;
use std::sync::Arc;

use serde_json::json;
use swarmr_access::rbac::{Attributes, Rbac, Subject};
use swarmr_control::request::caller::Caller;
use swarmr_kube_model::{Resource, Status};
use swarmr_kube_view::Redaction;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::Client;

use crate::error::forbidden;

pub(crate) struct Identity {
    pub(crate) name: String,
    /// `None` for an impersonated user that does not exist, and so has no rights.
    pub(crate) subject: Option<Subject>,
    /// The client whose certificate was presented, unless it impersonates a user.
    pub(super) client: Option<Arc<Client>>,
    pub(super) impersonator: Option<String>,
    /// Whether no operator can have obtained the credentials of this service account.
    pub(super) has_trusted_credentials: bool,
}

impl Identity {
    pub(super) fn of(subject: Subject) -> Self {
        Self {
            name: subject.user_name(),
            subject: Some(subject),
            client: None,
            impersonator: None,
            has_trusted_credentials: false,
        }
    }

    pub(super) fn of_client(client: Arc<Client>) -> Self {
        let subject = Subject::Person {
            name: client.name.clone(),
            role: client.role,
            namespaces: client.namespaces.clone(),
        };
        Self {
            client: Some(client),
            ..Self::of(subject)
        }
    }

    pub(super) fn of_account(namespace: &str, name: &str) -> Self {
        Self::of(Subject::Account {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    }

    pub(crate) fn groups(&self) -> Vec<String> {
        match &self.subject {
            Some(subject) => subject.groups(),
            None => vec!["system:authenticated".to_owned()],
        }
    }

    pub(crate) fn allows(&self, rbac: &Rbac, attributes: &Attributes<'_>) -> bool {
        match &self.subject {
            Some(subject) => rbac.allows(subject, attributes),
            None => {
                let is_review = matches!(
                    attributes.group,
                    "authorization.k8s.io" | "authentication.k8s.io"
                );
                is_review && attributes.resource.starts_with("selfsubject")
            }
        }
    }

    /// Fails with Kubernetes' message unless RBAC allows the request.
    pub(crate) fn require(&self, rbac: &Rbac, attributes: &Attributes<'_>) -> Result<(), Status> {
        if self.allows(rbac, attributes) {
            return Ok(());
        }
        let Attributes {
            verb,
            group,
            resource,
            subresource,
            namespace,
            name,
            ..
        } = *attributes;
        let joined = |first: &str, separator: &str, second: &str| match second {
            "" => first.to_owned(),
            _ => format!("{first}{separator}{second}"),
        };
        let mut object = joined(resource, ".", group);
        if !name.is_empty() {
            object = format!("{object} {name:?}");
        }
        let scope = match namespace {
            "" => "at the cluster scope".to_owned(),
            _ => format!("in the namespace {namespace:?}"),
        };
        let user = &self.name;
        let path = joined(resource, "/", subresource);
        let mut status = forbidden(format!(
            "{object} is forbidden: User {user:?} cannot {verb} resource {path:?} in API group {group:?} {scope}"
        ));
        status.details = json!({"kind": resource});
        for (field, value) in [("group", group), ("name", name)] {
            if !value.is_empty() {
                status.details[field] = value.into();
            }
        }
        Err(status)
    }

    /// Returns what the user does not see of the objects that a request returns. Who may write them
    /// sees all, and so never writes a placeholder back. What RBAC lets an account read, it reads as in
    /// Kubernetes, but a Swarm service's author has not agreed to that.
    pub(crate) fn redaction(
        &self,
        rbac: &Rbac,
        resource: &Resource,
        request: &Attributes<'_>,
    ) -> Redaction {
        let may = |verb: &'static str| {
            let write = Attributes {
                verb,
                subresource: "",
                ..*request
            };
            self.allows(rbac, &write)
        };
        if !resource.namespaced || may("update") || may("patch") {
            Redaction::Nothing
        } else if matches!(self.subject, Some(Subject::Account { .. })) {
            Redaction::SwarmServices
        } else {
            Redaction::Everything
        }
    }

    /// Checks that the user has all rights of a service account, before it gets to act as that.
    pub(crate) fn require_account(
        &self,
        rbac: &Rbac,
        namespace: &str,
        account: &str,
    ) -> Result<(), String> {
        match &self.subject {
            Some(subject) => rbac.check_account(subject, namespace, account),
            None => Err(format!("user {:?} does not exist", self.name)),
        }
    }

    pub(crate) fn is_admin(&self, rbac: &Rbac) -> bool {
        self.subject
            .as_ref()
            .is_some_and(|subject| rbac.is_admin(subject))
    }

    /// Returns whether the user makes a request as a trusted controller.
    pub(crate) fn is_trusted(&self, rbac: &Rbac, request: &Attributes<'_>) -> bool {
        self.has_trusted_credentials
            && self
                .subject
                .as_ref()
                .is_some_and(|subject| rbac.admins_allow(subject, request))
    }

    /// Returns the caller to which the cluster's own rules apply, once RBAC has allowed a request
    /// in `namespace`.
    pub(crate) fn caller(
        &self,
        rbac: &Rbac,
        request: &Attributes<'_>,
        namespace: Option<&str>,
        from: IpAddr,
    ) -> Caller {
        if let Some(client) = self.client.clone() {
            return Caller::Remote { client, from };
        }
        let (role, namespaces) = match &self.subject {
            None => (ClientRole::Viewer, NamespaceRoles::default()),
            Some(Subject::Person {
                role, namespaces, ..
            }) => (*role, namespaces.clone()),
            Some(account) if rbac.is_admin(account) => {
                (ClientRole::Admin, NamespaceRoles::default())
            }
            Some(Subject::Account { .. }) => {
                let namespace_role = namespace.map(|it| (it.to_owned(), ClientRole::Operator));
                (
                    ClientRole::Operator,
                    NamespaceRoles(namespace_role.into_iter().collect()),
                )
            }
        };
        Caller::Account {
            name: match &self.impersonator {
                Some(admin) => format!("{admin} as {}", self.name).into(),
                None => self.name.as_str().into(),
            },
            role,
            namespaces,
            is_trusted: self.is_trusted(rbac, request),
            from,
        }
    }
}
