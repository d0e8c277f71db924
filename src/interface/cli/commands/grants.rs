//! `--grant`, which limits a client, a user or a browser session to namespaces.

use clap::Args;
use swarmr_api_types::format::namespace::grants;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;

use super::client::RoleArg;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct GrantFlags {
    /// Give access only to this namespace, as viewer or operator; ROLE defaults to --role; may be
    /// repeated [default: the whole cluster]
    #[arg(long, value_name = "NAMESPACE[=ROLE]")]
    grant: Vec<String>,
}

impl GrantFlags {
    /// Returns the role in each namespace, and the role to send: the highest of those, or else `role`.
    pub(super) fn roles(
        &self,
        role: Option<RoleArg>,
    ) -> Result<(Option<ClientRole>, NamespaceRoles), Failure> {
        let mut roles = NamespaceRoles::default();
        let role = role.map(ClientRole::from);
        for (index, text) in self.grant.iter().enumerate() {
            if role == Some(ClientRole::Admin) {
                let message =
                    "the admin role holds in the whole cluster, and cannot be used with --grant";
                return Err(Failure::usage(message).next("Use the role operator or viewer."));
            }
            if role.is_none() && !text.contains('=') {
                return Err(Failure::usage(format!("--grant {text} has no role"))
                    .next(format!("Add --role, or write --grant {text}=viewer.")));
            }
            roles.grant(text, role.unwrap_or(ClientRole::Viewer))?;
            if roles.0.len() == index {
                return Err(Failure::usage(format!(
                    "--grant {text}: the namespace is named twice"
                )));
            }
        }
        Ok((roles.highest().or(role), roles))
    }

    /// Like [`Self::roles`], for a new client or user, which needs a role.
    pub(super) fn required_roles(
        &self,
        role: Option<RoleArg>,
    ) -> Result<(ClientRole, NamespaceRoles), Failure> {
        let (role, roles) = self.roles(role)?;
        let role = role.ok_or_else(|| Failure::usage("specify --role or --grant"))?;
        Ok((role, roles))
    }
}

/// Formats the ROLE column: the role in the whole cluster, or the role in each namespace.
pub(super) fn role_text(role: ClientRole, namespaces: &NamespaceRoles) -> String {
    if namespaces.is_cluster_wide() {
        role.to_string()
    } else {
        grants(namespaces)
    }
}
