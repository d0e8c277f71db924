//! Samples of tokens for an audience, of affinity rules with expressions, and of `idle=pause`.

use serde_json::json;
use swarmr_state::Op;

use super::samples::WEB;

pub(super) fn operations() -> Vec<Op> {
    let token = json!({"Path": "token", "Field": {"TokenFor": "vault"}});
    let expression = json!({"Key": "tier", "Operator": "NotIn", "Values": ["test"]});
    let extension = json!({
        "TaskVolumes": [{"Name": "vault", "Fields": [token]}],
        "AntiAffinities": [{"MatchExpressions": [expression], "Topology": "node.id"}],
    });
    vec![Op::CreateService {
        id: WEB,
        spec: serde_json::from_value(json!({"Name": "web", "Swarmr": extension})).unwrap(),
        login: None,
    }]
}

pub(super) fn idle_pause() -> Vec<Op> {
    let extension = json!({"Autoscale": {"Min": 0, "Max": 3, "Idle": "pause"}});
    vec![Op::CreateService {
        id: WEB,
        spec: serde_json::from_value(json!({"Name": "web", "Swarmr": extension})).unwrap(),
        login: None,
    }]
}
