//! The canonical spelling of keys in request bodies, derived from the schemas of those bodies.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use schemars::SchemaGenerator;
use serde_json::{Map, Value};
use swarmr_api_types::route::endpoint::endpoints;

use super::shape;

/// Keys that are read, although no type has them.
const UNTYPED: [&str; 3] = ["ExternalCAs", "NetworkAttachmentSpec", "PluginSpec"];

/// Docker's keys that differ only in case from one of swarmr's, each after the key of its object.
const AMBIGUOUS: [(&str, &str); 2] = [("File", "UID"), ("VolumeOptions", "Subpath")];

static KEYS: LazyLock<Keys> = LazyLock::new(Keys::derive);

#[derive(Default)]
struct Keys {
    all: BTreeSet<String>,
    /// The keys of maps, whose own keys the user chooses.
    maps: BTreeSet<String>,
}

impl Keys {
    fn derive() -> Self {
        let mut schemas = SchemaGenerator::default();
        for endpoint in endpoints().filter(|it| it.rule.0 == "POST") {
            endpoint.describe().body_schema(&mut schemas);
        }
        let mut keys = Self::default();
        let definitions = schemas.take_definitions(false);
        for schema in definitions.values() {
            keys.add_properties(schema, &definitions);
        }
        let untyped = [
            shape::SERVICE.keys(),
            shape::CLUSTER.keys(),
            UNTYPED.to_vec(),
        ];
        keys.all
            .extend(untyped.into_iter().flatten().map(str::to_owned));
        keys
    }

    fn add_properties(&mut self, schema: &Value, definitions: &Map<String, Value>) {
        for (key, property) in schema["properties"].as_object().into_iter().flatten() {
            self.all.insert(key.clone());
            if describes_map(property, definitions) {
                self.maps.insert(key.clone());
            }
            self.add_properties(property, definitions);
        }
        for part in parts(schema) {
            self.add_properties(part, definitions);
        }
    }
}

/// Returns the variants of an enum or an option, and flattened structs.
fn parts(schema: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["oneOf", "anyOf", "allOf"].map(|keyword| schema[keyword].as_array());
    lists.into_iter().flatten().flatten()
}

fn describes_map(schema: &Value, definitions: &Map<String, Value>) -> bool {
    let name = schema["$ref"].as_str().and_then(|it| it.rsplit('/').next());
    let schema = name.and_then(|it| definitions.get(it)).unwrap_or(schema);
    schema["additionalProperties"].is_object()
        || parts(schema).any(|part| describes_map(part, definitions))
}

/// Maps a key in any case (`HealthCheck`, `healthcheck`) to the spelling that is read. `parent` is the
/// canonical key of the object that has it.
pub(super) fn canonical(parent: &str, key: String) -> String {
    for (object, spelling) in AMBIGUOUS {
        if parent == object && key.eq_ignore_ascii_case(spelling) {
            return spelling.to_owned();
        }
    }
    if KEYS.all.contains(&key) {
        return key;
    }
    let mut known = KEYS.all.iter();
    known
        .find(|it| it.eq_ignore_ascii_case(&key))
        .cloned()
        .unwrap_or(key)
}

/// Returns whether the user chooses the keys of the object under this canonical key.
pub(super) fn is_map(key: &str) -> bool {
    KEYS.maps.contains(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_typed_and_untyped_parts_are_known() {
        for key in [
            "Autopilot",
            "HoldLevel",
            "SubPath",
            "ReplicatedJob",
            "NoCopy",
            "PluginSpec",
            "ExternalCAs",
        ] {
            assert_eq!(canonical("", key.to_lowercase()), key);
        }
        assert!(is_map("Labels") && is_map("Sysctls") && is_map("Namespaces"));
        assert!(!is_map("Mode"));
    }

    #[test]
    fn keys_that_differ_only_in_case_depend_on_their_object() {
        let shadowed = KEYS
            .all
            .iter()
            .filter(|it| canonical("", it.to_lowercase()) != **it);
        for key in shadowed {
            let is_listed = AMBIGUOUS.iter().any(|(_, it)| it.eq_ignore_ascii_case(key));
            assert!(is_listed, "add {key} to AMBIGUOUS");
        }
        assert_eq!(canonical("File", "Uid".to_owned()), "UID");
        assert_eq!(canonical("Workload", "Uid".to_owned()), "Uid");
        assert_eq!(canonical("VolumeOptions", "SubPath".to_owned()), "Subpath");
    }
}
