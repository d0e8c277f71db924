//! The settings of an OpenID Connect provider, and the roles that its groups give.

use std::net::IpAddr;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::namespace::NamespaceRoles;
use crate::parse::ParseError;
use crate::remote::ClientRole;
use crate::validate::{Problem, is_dns_label};

const GROUPS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 512;

/// An OpenID Connect provider through which people sign in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct OidcSpec {
    /// The issuer's URL, exactly as its discovery document states it.
    pub issuer: String,
    #[serde(rename = "ClientID")]
    pub client_id: String,
    /// The claim that lists a person's groups.
    #[serde(default = "usual_groups_claim")]
    pub groups_claim: String,
    /// Only the members of these groups may sign in.
    pub groups: Vec<GroupRole>,
    /// Whether passwords are refused.
    #[serde(default)]
    pub required: bool,
}

/// A role of a group's members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct GroupRole {
    pub group: String,
    pub role: ClientRole,
    /// Absent if the role holds in the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

fn usual_groups_claim() -> String {
    OidcSpec::GROUPS_CLAIM.to_owned()
}

impl OidcSpec {
    pub const GROUPS_CLAIM: &str = "groups";

    /// Returns the roles of a member of `groups`, if any. A role in the whole cluster wins, unless
    /// one in a namespace is higher.
    pub fn roles_of(&self, groups: &[String]) -> Option<(ClientRole, NamespaceRoles)> {
        let mut cluster_wide = None;
        let mut namespaces = NamespaceRoles::default();
        for given in self.groups.iter().filter(|it| groups.contains(&it.group)) {
            if let Some(namespace) = &given.namespace {
                let role = namespaces.0.entry(namespace.clone()).or_insert(given.role);
                *role = given.role.max(*role);
            } else {
                cluster_wide = cluster_wide.max(Some(given.role));
            }
        }
        if cluster_wide >= namespaces.highest() {
            Some((cluster_wide?, NamespaceRoles::default()))
        } else {
            Some((namespaces.highest()?, namespaces))
        }
    }

    /// Returns all validation errors.
    pub fn problems(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        let mut require = |holds: bool, field: &str, got: &str, allowed: &str| {
            if !holds {
                found.push(Problem {
                    field: field.to_owned(),
                    got: format!("{got:?}"),
                    allowed: allowed.to_owned(),
                    fix: String::new(),
                });
            }
        };
        let is_issuer = is_private_channel(&self.issuer) && !self.issuer.contains(['?', '#']);
        let allowed =
            "expected an https:// URL without a query; http:// is allowed only on loopback";
        require(is_issuer, "Issuer", &self.issuer, allowed);
        let texts = [
            ("Issuer", &self.issuer),
            ("ClientID", &self.client_id),
            ("GroupsClaim", &self.groups_claim),
        ];
        let groups = self.groups.iter().map(|it| ("Groups.Group", &it.group));
        let allowed = format!("expected 1 to {TEXT_BYTES_MAX} bytes without control characters");
        for (field, text) in texts.into_iter().chain(groups) {
            let is_text =
                (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
            require(is_text, field, text, &allowed);
        }
        let count = self.groups.len();
        let allowed = format!("expected 1 to {GROUPS_MAX} groups, whose members may sign in");
        let is_in_range = (1..=GROUPS_MAX).contains(&count);
        require(is_in_range, "Groups", &count.to_string(), &allowed);
        found
    }
}

/// Returns whether nobody on the network can read or change a request for this URL.
pub fn is_private_channel(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else {
        return false;
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback = host == "localhost" || address.is_ok_and(|it| it.is_loopback());
    !host.is_empty()
        && !authority.contains('@')
        && (scheme == "https" || (scheme == "http" && is_loopback))
}

/// Parses `GROUP=[NAMESPACE:]ROLE`. The group may contain `=`, as names from LDAP do.
impl FromStr for GroupRole {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let allowed = "GROUP=viewer|operator|admin, or GROUP=NAMESPACE:viewer|operator";
        let invalid = || ParseError::new("group", text, allowed);
        let (group, role) = text.rsplit_once('=').ok_or_else(invalid)?;
        let (namespace, role) = match role.split_once(':') {
            Some((namespace, role)) => (Some(namespace), role),
            None => (None, role),
        };
        let role = match role {
            "viewer" => ClientRole::Viewer,
            "operator" => ClientRole::Operator,
            "admin" if namespace.is_none() => ClientRole::Admin,
            _ => return Err(invalid()),
        };
        if group.is_empty() || !namespace.is_none_or(is_dns_label) {
            return Err(invalid());
        }
        Ok(Self {
            group: group.to_owned(),
            role,
            namespace: namespace.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_give_their_highest_roles() {
        let groups = [
            "all=viewer",
            "cn=ops,dc=test=admin",
            "shop=shop:operator",
            "readers=shop:viewer",
            "readers=blog:viewer",
        ];
        let spec = OidcSpec {
            issuer: "https://id.test".to_owned(),
            client_id: "swarmr".to_owned(),
            groups_claim: usual_groups_claim(),
            groups: groups.map(|it| it.parse().unwrap()).into(),
            required: false,
        };
        assert!(spec.problems().is_empty());
        for (groups, expected) in [
            ("", None),
            ("others ALL", None),
            ("all readers", Some("viewer ")),
            ("shop cn=ops,dc=test", Some("admin ")),
            ("all shop", Some("operator shop=operator")),
            ("shop readers", Some("operator blog=viewer,shop=operator")),
        ] {
            let groups = Vec::from_iter(groups.split(' ').map(str::to_owned));
            let roles = spec.roles_of(&groups);
            let roles = roles.map(|(role, namespaces)| format!("{role} {namespaces}"));
            assert_eq!(roles.as_deref(), expected, "{groups:?}");
        }
        for invalid in ["a", "=admin", "a=root", "a=shop:admin", "a=:viewer"] {
            assert!(invalid.parse::<GroupRole>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn plain_http_is_allowed_only_on_loopback() {
        for (url, is_allowed) in [
            ("https://id.test/realms/a", true),
            ("http://127.0.0.1:8080/token", true),
            ("http://[::1]", true),
            ("http://localhost:1", true),
            ("http://id.test", false),
            ("http://127.0.0.1.id.test", false),
            ("http://localhost:1@id.test", false),
            ("https://", false),
            ("id.test", false),
        ] {
            assert_eq!(is_private_channel(url), is_allowed, "{url}");
        }
    }
}
