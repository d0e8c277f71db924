//! The roles that a caller may pass on with a sign-in link.

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;

use crate::Denied;

/// Returns the role and namespaces of a link, which never grant more than its issuer's. Without
/// requested namespaces it has the issuer's, and the requested role is an upper bound for each.
pub fn delegate(
    (own_role, own_namespaces): (ClientRole, Option<&NamespaceRoles>),
    (role, mut namespaces): (Option<ClientRole>, NamespaceRoles),
) -> Result<(ClientRole, NamespaceRoles), Denied> {
    let higher = |needs, scope: &str| Denied {
        needs,
        why: format!("a sign-in link cannot grant a higher role than your own{scope}"),
    };
    for (name, &needs) in &namespaces.0 {
        if own_namespaces.map_or(Some(own_role), |it| it.role_in(name)) < Some(needs) {
            return Err(higher(needs, &format!(" in namespace {name}")));
        }
    }
    let role = role.unwrap_or(own_role);
    if role > own_role {
        return Err(higher(role, ""));
    }
    if let Some(own) = own_namespaces.filter(|_| namespaces.is_cluster_wide()) {
        let bounded = own
            .0
            .iter()
            .map(|(name, own)| (name.clone(), role.min(*own)));
        namespaces = NamespaceRoles(bounded.collect());
    }
    let highest = namespaces.0.values().copied().max();
    Ok((highest.unwrap_or(role), namespaces))
}
