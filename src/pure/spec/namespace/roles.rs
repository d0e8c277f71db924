//! The roles of a client or user in single namespaces.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::parse::{self, ParseError};
use crate::remote::ClientRole;
use crate::validate::is_dns_label;

/// The role in each namespace, which is viewer or operator. If it is empty, the client's role holds
/// in the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct NamespaceRoles(pub BTreeMap<String, ClientRole>);

impl NamespaceRoles {
    pub fn is_cluster_wide(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the role that is listed for `namespace`. A cluster-wide role is not listed.
    pub fn role_in(&self, namespace: &str) -> Option<ClientRole> {
        self.0.get(namespace).copied()
    }

    pub fn highest(&self) -> Option<ClientRole> {
        self.0.values().copied().max()
    }

    /// Adds a grant of the form `NAMESPACE[=ROLE]`, whose role defaults to `role`.
    pub fn grant(&mut self, text: &str, role: ClientRole) -> Result<(), ParseError> {
        let (namespace, written) = parse::option(text);
        let role = match written {
            None => Some(role).filter(|role| *role != ClientRole::Admin),
            Some("viewer") => Some(ClientRole::Viewer),
            Some("operator") => Some(ClientRole::Operator),
            Some(_) => None,
        };
        let allowed = "NAMESPACE[=ROLE] with the role viewer or operator, such as shop=viewer";
        let role = role.filter(|_| is_dns_label(namespace));
        let role = role.ok_or_else(|| ParseError::new("grant", text, allowed))?;
        self.0.insert(namespace.to_owned(), role);
        Ok(())
    }
}

impl fmt::Display for NamespaceRoles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = parse::OptionList::default();
        for (namespace, role) in &self.0 {
            list.value(namespace, Some(role));
        }
        list.fmt(f)
    }
}
