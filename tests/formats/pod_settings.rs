//! Samples of tokens for an audience, and of affinity rules with expressions.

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
