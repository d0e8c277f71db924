//! Validation of roles, bindings, access reviews and token requests.

use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names};

const GROUP: &str = "rbac.authorization.k8s.io";

pub(super) fn role(role: Cursor<'_, '_>, is_namespaced: bool) {
    for rule in role.get("rules").items() {
        rule.get("verbs")
            .require_with("verbs must contain at least one value");
        let Some(urls) = rule.optional("nonResourceURLs") else {
            (rule.get("apiGroups"))
                .require_with("resource rules must supply at least one api group");
            (rule.get("resources"))
                .require_with("resource rules must supply at least one resource");
            continue;
        };
        if is_namespaced {
            urls.invalid("namespaced rules cannot apply to non-resource URLs");
        }
        if rule.has("apiGroups") || rule.has("resources") || rule.has("resourceNames") {
            urls.invalid("rules cannot apply to both regular resources and non-resource URLs");
        }
    }
    if role.has("aggregationRule") {
        let selectors = role.get("aggregationRule.clusterRoleSelectors");
        selectors.require_with(
            "at least one clusterRoleSelector required if aggregationRule is non-nil",
        );
        selectors.items().for_each(metadata::selector);
    }
}

pub(super) fn binding(binding: Cursor<'_, '_>, is_namespaced: bool, old: Option<&Value>) {
    let role = binding.get("roleRef");
    role.get("apiGroup").one_of(&[GROUP]);
    role.get("kind")
        .one_of(&["Role", "ClusterRole"][usize::from(!is_namespaced)..]);
    role.get("name").check_required(names::path_segment);
    for subject in binding.get("subjects").items() {
        let name = subject.get("name");
        let group = subject.get("apiGroup");
        name.require();
        match subject.get("kind").text() {
            "ServiceAccount" => {
                name.check_if_set(names::subdomain);
                group.one_of(&[""]);
                if !is_namespaced {
                    subject.get("namespace").require();
                }
            }
            "User" | "Group" => group.one_of(&[GROUP]),
            _ => subject
                .get("kind")
                .one_of(&["ServiceAccount", "User", "Group"]),
        }
    }
    if old.is_some_and(|old| old["roleRef"] != *role.value) {
        role.invalid("cannot change roleRef");
    }
}

pub(super) fn access_review(spec: Cursor<'_, '_>, names_subject: bool) {
    let resource = spec.get("resourceAttributes");
    let other = spec.get("nonResourceAttributes");
    match (resource.is_set(), other.is_set()) {
        (true, true) => other.invalid("cannot be specified in combination with resourceAttributes"),
        (false, false) => {
            resource.invalid(
                "exactly one of nonResourceAttributes or resourceAttributes must be specified",
            );
        }
        _ => {}
    }
    if names_subject && !spec.has("user") && !spec.has("groups") {
        (spec.get("user")).invalid_as("", "at least one of user or group must be specified");
    }
}

pub(super) fn token_request(spec: Cursor<'_, '_>) {
    let lifetime = spec.get("expirationSeconds");
    lifetime.at_least(600, "may not specify a duration less than 10 minutes");
    if lifetime.integer() > Some(1 << 32) {
        lifetime.invalid("may not specify a duration larger than 2^32 seconds");
    }
}
