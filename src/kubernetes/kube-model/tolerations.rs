//! The tolerations that Kubernetes gives every pod.
//!
//! Patches append to the list without checking that it exists. They have no effect in swarmr, whose
//! nodes get no such taints.

use serde_json::{Value, json};

use crate::k8s;

const TAINTS: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];

fn default_for(taint: &str) -> Value {
    json!({"key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300})
}

pub fn is_default(toleration: k8s::Toleration<'_>) -> bool {
    TAINTS.contains(&toleration.key()) && *toleration.json() == default_for(toleration.key())
}

/// Adds the tolerations for which a pod has none of its own. A pod that an earlier release stored
/// without them stays so, because its spec cannot change.
pub fn add_defaults(pod: &mut Value, current: Option<&Value>) {
    for taint in TAINTS {
        let tolerates = |pod: &Value| {
            let mut tolerations = k8s::Pod::new(pod).spec().tolerations();
            tolerations.any(|it| {
                ["", taint].contains(&it.key()) && matches!(it.effect(), "" | "NoExecute")
            })
        };
        if !tolerates(pod) && current.is_none_or(tolerates) {
            k8s::Pod::edit(pod)
                .spec()
                .tolerations()
                .push(default_for(taint));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(tolerations: Value, current: Option<&Value>) -> Value {
        let mut pod = json!({"spec": {"tolerations": tolerations}});
        add_defaults(&mut pod, current);
        pod["spec"]["tolerations"].take()
    }

    #[test]
    fn a_pod_gets_the_tolerations_that_it_lacks() {
        assert_eq!(completed(json!([]), None), json!(TAINTS.map(default_for)));
        let own = json!({"key": TAINTS[0], "operator": "Exists"});
        let expected = json!([own, default_for(TAINTS[1])]);
        assert_eq!(completed(json!([own]), None), expected);
        let all = json!([{"operator": "Exists"}]);
        assert_eq!(completed(all.clone(), None), all);
    }

    #[test]
    fn an_update_keeps_the_default_tolerations_but_adds_none() {
        let defaults = json!(TAINTS.map(default_for));
        let stored = json!({"spec": {"tolerations": defaults}});
        assert_eq!(completed(json!([]), Some(&stored)), defaults);
        assert_eq!(completed(json!([]), Some(&json!({"spec": {}}))), json!([]));
    }
}
