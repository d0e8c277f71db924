//! The results and the limits of patches.

use serde_json::{Value, json};

use super::{PatchType, apply};
use crate::{Kind, Status};

fn json_patch(operations: Vec<Value>) -> Result<Value, Status> {
    let current = json!({"data": {"a": "x".repeat(100)}});
    let resource = Kind::ConfigMap.resource();
    apply(resource, PatchType::Json, &current, &operations.into())
}

#[test]
fn patches_have_the_results_that_kubernetes_gives() {
    crate::tests::replay::replay(include_str!("reference.jsonl"));
}

#[test]
fn content_types_may_have_parameters() {
    let parse = PatchType::from_content_type;
    let merge = parse("application/merge-patch+json; charset=utf-8");
    assert_eq!(merge, Some(PatchType::Merge));
    assert_eq!(parse("application/json"), None);
}

#[test]
fn a_json_patch_cannot_build_a_huge_or_deep_object() {
    let test = json!({"op": "test", "path": "/none", "value": null});
    assert!(json_patch(vec![test.clone(); 10_000]).is_ok());
    assert_eq!(json_patch(vec![test; 10_001]).unwrap_err().code, 413);

    let double = |it| json!({"op": "copy", "from": "/data", "path": format!("/data/{it}")});
    let error = json_patch((0..60).map(double).collect()).unwrap_err();
    assert_eq!(error.code, 413);

    let deepen = |it| json!({"op": "add", "path": "/n".repeat(it), "value": {}});
    let error = json_patch((1..200).map(deepen).collect()).unwrap_err();
    assert!(error.message.contains("nesting limit"), "{error}");
}

#[test]
fn an_error_names_the_operation() {
    let remove = |path| json!({"op": "remove", "path": path});
    let error = json_patch(vec![remove("/data/a"), remove("/data/b")]).unwrap_err();
    let start = r#"operation 1 of the JSON patch (remove "/data/b")"#;
    assert!(error.message.starts_with(start), "{error}");
    let replace = json!({"op": "replace", "path": "", "value": 1});
    assert_eq!(json_patch(vec![replace]).unwrap_err().code, 400);
}
