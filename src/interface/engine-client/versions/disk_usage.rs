//! Translation of the response of `GET /system/df`.

use serde_json::{Value, json};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;

use super::Gap;
use crate::json_path::{items, object};

/// For each object type: its value in the `type` parameter, the response key of its list (before
/// API 1.52), and the response key of its summary (from 1.52 on).
const KINDS: [(&str, &str, &str); 4] = [
    ("image", "Images", "ImageUsage"),
    ("container", "Containers", "ContainerUsage"),
    ("volume", "Volumes", "VolumeUsage"),
    ("build-cache", "BuildCache", "BuildCacheUsage"),
];

pub(crate) fn translate(gap: Gap, query: &Query, usage: &mut Value) -> Result<(), ApiError> {
    let requested_kinds: Vec<&str> = query.all("type").collect();
    let is_known = |kind: &&str| KINDS.iter().any(|(known, ..)| known == kind);
    if let Some(unknown) = requested_kinds
        .iter()
        .find(|kind| !is_known(kind))
        .filter(|_| gap.lacks(42))
    {
        return Err(ApiError::bad_request(format!(
            "unknown object type: {unknown}"
        )));
    }
    let is_verbose = query.loose_flag("verbose");
    for (kind, list, summary) in KINDS {
        if !requested_kinds.is_empty() && !requested_kinds.contains(&kind) {
            if gap.lacks(42) {
                object(usage).insert(list.to_owned(), Value::Null);
            }
        } else if gap.lacks(52) {
            let mut totals = summarize(list, usage);
            // A request without `verbose` may come from a client that sends no API version, so its
            // response has both the list and the summary.
            if is_verbose {
                totals["Items"] = object(usage).remove(list).unwrap_or_default();
            }
            object(usage).insert(summary.to_owned(), totals);
        }
    }
    Ok(())
}

fn summarize(list: &str, usage: &Value) -> Value {
    // The engine reports -1 for values that it has not measured.
    let bytes = |value: &Value| value.as_u64().unwrap_or(0);
    let mut active = 0_u64;
    let mut total = 0_u64;
    let mut in_use = 0_u64;
    let all = items(usage, &[list]);
    for item in all {
        let (is_active, size) = match list {
            "Images" => (
                bytes(&item["Containers"]) > 0,
                bytes(&item["Size"]).saturating_sub(bytes(&item["SharedSize"])),
            ),
            "Containers" => (
                matches!(
                    item["State"].as_str(),
                    Some("running" | "paused" | "restarting")
                ),
                bytes(&item["SizeRw"]),
            ),
            "Volumes" => (
                bytes(&item["UsageData"]["RefCount"]) > 0,
                bytes(&item["UsageData"]["Size"]),
            ),
            _ if item["Shared"] == true => (item["InUse"] == true, 0),
            _ => (item["InUse"] == true, bytes(&item["Size"])),
        };
        total = total.saturating_add(size);
        if is_active {
            active += 1;
            in_use = in_use.saturating_add(size);
        }
    }
    // Images share layers, which the engine counts once.
    if list == "Images" {
        total = bytes(&usage["LayersSize"]);
    }
    json!({
        "ActiveCount": active,
        "TotalCount": all.len(),
        "TotalSize": total,
        "Reclaimable": total.saturating_sub(in_use),
    })
}
