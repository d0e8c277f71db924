//! The fuzzing entry point for the JSONPath of printer columns.

use serde_json::json;

use crate::table::json_path::JsonPath;

pub fn json_path(bytes: &[u8]) -> Option<()> {
    let path = JsonPath::parse(std::str::from_utf8(bytes).ok()?)?;
    let object = json!({"status": {"conditions": [{"type": "Ready", "count": 1}, [true, null]]}});
    std::hint::black_box(path.first(&object));
    Some(())
}
