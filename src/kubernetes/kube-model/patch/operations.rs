//! JSON patch (RFC 6902), with limits on its cost and with the leniency that Kubernetes has.

use json_patch::PatchOperation;
use serde::Deserialize;
use serde_json::Value;
use swarmr_spec::budget::Budget;

use crate::Status;
use crate::decode::MAX_DEPTH;
use crate::json::text;

const OPERATIONS_MAX: usize = 10_000;
/// Limit on the data that one patch copies, moves or shifts. Each `copy` can double the object.
const WORK_BYTES_MAX: usize = 3 << 20;

pub(super) fn apply(object: &mut Value, patch: &Value, budget: &Budget) -> Result<(), Status> {
    let steps = patch
        .as_array()
        .filter(|it| it.iter().all(Value::is_object));
    let steps = steps.ok_or_else(|| {
        Status::bad_request("error decoding patch: a JSON patch must be an array of operations")
    })?;
    if steps.len() > OPERATIONS_MAX {
        return Err(too_large(&format!(
            "The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {}",
            steps.len()
        )));
    }
    let mut work = 0;
    for (index, step) in steps.iter().enumerate() {
        let verb = text(&step["op"]);
        let path = text(&step["path"]);
        let failed = |why: &dyn std::fmt::Display| {
            let message = format!("operation {index} of the JSON patch ({verb} {path:?}): {why}");
            Status {
                details: serde_json::json!({}),
                ..Status::new(422, "Invalid", message)
            }
        };
        let source = object.pointer(text(&step["from"]));
        let source = source.filter(|_| matches!(verb, "copy" | "move"));
        let (bytes, depth) = measure(source.unwrap_or(&step["value"]));
        let parent = path.rsplit_once('/').and_then(|it| object.pointer(it.0));
        let length = parent.and_then(Value::as_array).map_or(0, Vec::len);
        work += source.map_or(0, |_| bytes) + length / 64;
        if work > WORK_BYTES_MAX {
            return Err(too_large("a JSON patch may copy or move at most 3 MiB"));
        }
        if let Some(copied) = source.filter(|_| verb == "copy") {
            budget.charge_value(copied)?;
        }
        if path.matches('/').count() + depth > MAX_DEPTH {
            return Err(failed(&format_args!("the nesting limit is {MAX_DEPTH}")));
        }
        // Kubernetes treats a missing field as null, and manifests rely on that.
        let is_missing = parent.is_some_and(Value::is_object) && object.pointer(path).is_none();
        let mut step = step.clone();
        // It also counts a negative index from the end of the list.
        if let Some((list, back)) = path.rsplit_once("/-").filter(|_| length > 0)
            && let Ok(back @ 1..) = back.parse::<usize>()
            && let Some(position) = (length + usize::from(verb == "add")).checked_sub(back)
        {
            step["path"] = format!("{list}/{position}").into();
        }
        match verb {
            "test" if is_missing && step["value"].is_null() => continue,
            "replace" if is_missing => step["op"] = "add".into(),
            _ => {}
        }
        let operation = PatchOperation::deserialize(&step).map_err(|it| failed(&it))?;
        json_patch::patch_unsafe(object, &[operation]).map_err(|it| failed(&it.kind))?;
    }
    Ok(())
}

fn too_large(why: &str) -> Status {
    let message = format!("Request entity too large: {why}");
    Status::new(413, "RequestEntityTooLarge", message)
}

/// Returns a value's approximate size as JSON, and its depth.
fn measure(value: &Value) -> (usize, usize) {
    let add = |(bytes, depth): (usize, usize), (key, child): (usize, &Value)| {
        let child = measure(child);
        (bytes + key + child.0, depth.max(child.1 + 1))
    };
    match value {
        Value::Array(items) => items.iter().map(|it| (1, it)).fold((2, 1), add),
        Value::Object(fields) => (fields.iter().map(|it| (it.0.len() + 4, it.1))).fold((2, 1), add),
        Value::String(text) => (text.len() + 2, 0),
        _ => (4, 0),
    }
}
