//! Translation of the response of `GET /images/json`.

use serde_json::{Value, json};

use super::Gap;
use crate::json_path::{is_set, items, object};

/// The placeholder that API versions before 1.43 list for an image without a name.
const PLACEHOLDERS: [(&str, &str); 2] = [
    ("RepoTags", "<none>:<none>"),
    ("RepoDigests", "<none>@<none>"),
];

/// Translates an image list across `gap`. `disk_usage` is the engine's response to `GET
/// /system/df`, passed if the list lacks the shared sizes.
pub(crate) fn translate_list(gap: Gap, list: &mut Value, disk_usage: Option<&Value>) {
    for image in list.as_array_mut().into_iter().flatten() {
        let is_unnamed = PLACEHOLDERS
            .iter()
            .all(|(field, _)| !is_set(image, &[field]));
        let image = object(image);
        for (field, placeholder) in PLACEHOLDERS {
            let names = image.entry(field).or_insert(Value::Null);
            if gap.lacks(43) && (names.is_null() || *names == json!([placeholder])) {
                *names = json!([]);
            } else if gap.imposes(43) && is_unnamed {
                *names = json!([placeholder]);
            }
        }
        if let Some(size) = image.get("Size").filter(|_| gap.imposes(44)).cloned() {
            image.insert("VirtualSize".to_owned(), size);
        }
        let mut measured = disk_usage
            .into_iter()
            .flat_map(|usage| items(usage, &["Images"]));
        if let Some(measured) = measured.find(|it| it.get("Id") == image.get("Id")) {
            image.insert("SharedSize".to_owned(), measured["SharedSize"].clone());
        }
    }
}

/// Sets each image's number of containers, which engines before API 1.51 give as -1.
pub(crate) fn count_containers(list: &mut Value, containers: &[Value]) {
    for image in list.as_array_mut().into_iter().flatten() {
        let count = containers
            .iter()
            .filter(|it| it["ImageID"] == image["Id"])
            .count();
        object(image).insert("Containers".to_owned(), count.into());
    }
}
