//! Formats the usage of namespaces, and the roles that hold in them.

use swarmr_spec::namespace::NamespaceRoles;

use crate::namespace::QuotaUsage;

/// Formats the use and the limit of a resource: `3/10`, or `3` without a limit.
pub fn usage(usage: &QuotaUsage) -> String {
    let used = usage.resource.format(usage.used);
    match usage.limit {
        Some(limit) => format!("{used}/{}", usage.resource.format(limit)),
        None => used,
    }
}

/// Formats a dominant share as a percentage: `66.7%`.
pub fn share(fraction: f64) -> String {
    format!("{}%", (fraction * 1000.0).round() / 10.0)
}

/// Formats the namespaces of a client or a user: `shop=operator, web=viewer`, or `all`.
pub fn grants(roles: &NamespaceRoles) -> String {
    if roles.is_cluster_wide() {
        return "all".to_owned();
    }
    let grants = roles.0.iter().map(|(name, role)| format!("{name}={role}"));
    grants.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use swarmr_spec::namespace::QuotaResource;
    use swarmr_spec::remote::ClientRole;

    use super::*;

    #[test]
    fn quota_usage_is_formatted_with_its_limit() {
        let tasks = |limit| QuotaUsage {
            resource: QuotaResource::Tasks,
            used: 3,
            limit,
        };
        assert_eq!(usage(&tasks(Some(10))), "3/10");
        assert_eq!(usage(&tasks(None)), "3");
    }

    #[test]
    fn shares_have_one_decimal() {
        assert_eq!([0.0, 2.0 / 3.0, 1.0].map(share), ["0%", "66.7%", "100%"]);
    }

    #[test]
    fn a_cluster_wide_role_holds_in_all_namespaces() {
        assert_eq!(grants(&NamespaceRoles::default()), "all");
        let roles = [("web", ClientRole::Viewer), ("shop", ClientRole::Operator)];
        let roles = NamespaceRoles(roles.map(|(name, role)| (name.to_owned(), role)).into());
        assert_eq!(grants(&roles), "shop=operator, web=viewer");
    }
}
