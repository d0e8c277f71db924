//! The OpenAPI description of this server.

use serde_json::Value;
use swarmr_http_server::query::ApiVersion;

/// Returns the OpenAPI description as JSON.
pub fn document() -> Value {
    swarmr_api_types::route::openapi::document(&ApiVersion::OURS.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::{Path, PathBuf};

    use swarmr_api_types::route::Route;
    use swarmr_api_types::route::endpoint::endpoints;

    use super::*;

    #[test]
    fn operation_ids_are_unique_and_references_resolve() {
        let document = document();
        let mut ids = BTreeSet::new();
        let paths = document["paths"].as_object().unwrap();
        for operation in paths
            .values()
            .flat_map(|path| path.as_object().unwrap().values())
        {
            let id = operation["operationId"].as_str().unwrap();
            assert!(ids.insert(id), "{id} is duplicated");
        }
        assert_eq!(
            ids.len(),
            endpoints()
                .filter(|it| it.example_route() != Route::Unknown)
                .count()
        );
        let mut references = BTreeSet::new();
        collect_references(&document, &mut references);
        assert!(references.len() > 100, "only {references:?}");
        for reference in references {
            let pointer = reference.strip_prefix('#').unwrap();
            assert!(
                document.pointer(pointer).is_some(),
                "{reference} does not resolve"
            );
        }
    }

    fn collect_references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                if let Some(Value::String(reference)) = map.get("$ref") {
                    found.insert(reference.clone());
                }
                map.values()
                    .for_each(|value| collect_references(value, found));
            }
            Value::Array(items) => items
                .iter()
                .for_each(|item| collect_references(item, found)),
            _ => {}
        }
    }

    #[test]
    fn every_parameter_that_a_handler_reads_is_described() {
        let document = document();
        let described: BTreeSet<&str> = document["paths"]
            .as_object()
            .unwrap()
            .values()
            .flat_map(|path| path.as_object().unwrap().values())
            .flat_map(|operation| operation["parameters"].as_array().unwrap())
            .filter(|parameter| parameter["in"] == "query")
            .filter_map(|parameter| parameter["name"].as_str())
            .collect();
        let mut read = BTreeSet::new();
        let api = Path::new(env!("CARGO_MANIFEST_DIR"));
        let crates = [".", "../builder", "../logs"].map(|path| files(&api.join(path)));
        let is_code = |file: &PathBuf| file.extension().is_some_and(|extension| extension == "rs");
        for file in crates.into_iter().flatten().filter(is_code) {
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("#[cfg(test)]").next().unwrap();
            for call in ["query.get(\"", "strict_flag(\"", "loose_flag(\""] {
                for rest in code.split(call).skip(1) {
                    read.insert(rest.split('"').next().unwrap().to_owned());
                }
            }
        }
        assert!(read.len() > 20, "only {read:?} were found");
        let missing: Vec<_> = read
            .iter()
            .filter(|name| !described.contains(name.as_str()))
            .collect();
        assert!(missing.is_empty(), "not described: {missing:?}");
    }

    fn files(folder: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        entries
            .flat_map(|path| {
                if path.is_dir() {
                    files(&path)
                } else {
                    vec![path]
                }
            })
            .collect()
    }

    #[test]
    fn body_schemas_match_the_types() {
        let document = document();
        let schema = |name: &str| &document["components"]["schemas"][name];
        let service = &schema("ServiceSpec")["properties"];
        assert_eq!(
            service["TaskTemplate"]["$ref"],
            "#/components/schemas/TaskSpec"
        );
        assert_eq!(
            schema("Service")["properties"]["ID"]["$ref"],
            "#/components/schemas/ServiceId"
        );
        assert_eq!(schema("ServiceId")["type"], "string");
        assert_eq!(
            schema("SecretSpec")["properties"]["Data"]["$ref"],
            "#/components/schemas/SecretPayload"
        );
        assert!(
            schema("ShownSecretSpec")["properties"]
                .get("Data")
                .is_none()
        );
        let create = &document["paths"]["/services/create"]["post"];
        assert_eq!(create["x-swarmr-role"], "operator");
        assert!(create["responses"]["201"].is_object());
    }
}
