//! The references of a stack's services to its secrets and configs.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileKind;
use swarmr_spec::routing::HttpRoute;

/// The name and ID of the secret or config that a service will reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileRef {
    pub name: String,
    pub id: String,
}

/// Returns the names of the files in config directories, whose new versions running tasks receive.
pub fn followed_files(services: &[ServiceSpec], kind: FileKind) -> BTreeSet<&String> {
    let volumes = services.iter().flat_map(ServiceSpec::task_volumes);
    let sources = volumes
        .flat_map(|volume| &volume.files)
        .map(|file| &file.from);
    sources
        .filter(|from| from.kind == kind)
        .map(|from| &from.name)
        .collect()
}

/// Rewrites a service's references from the names in the Compose file to the objects' names and IDs.
pub fn resolve_all(
    spec: &mut ServiceSpec,
    secrets: &BTreeMap<String, FileRef>,
    configs: &BTreeMap<String, FileRef>,
) {
    spec.rename_route_secrets(|name| secrets.get(name).map(|file| file.name.clone()));
    for container in spec.container_specs_mut() {
        resolve_references(&mut container.secrets, FileKind::Secret, secrets);
        resolve_references(&mut container.configs, FileKind::Config, configs);
    }
    for reference in spec.value_refs_mut() {
        let file_refs = match reference.kind {
            FileKind::Secret => secrets,
            FileKind::Config => configs,
        };
        if let Some(file) = file_refs.get(&reference.name) {
            reference.name.clone_from(&file.name);
        }
    }
}

fn resolve_references(
    references: &mut [Value],
    kind: FileKind,
    file_refs: &BTreeMap<String, FileRef>,
) {
    for reference in references {
        if let Some(object) = kind.name_in(reference).and_then(|name| file_refs.get(name)) {
            kind.set_id(reference, &object.id);
            kind.set_name(reference, &object.name);
        }
    }
}

/// Returns the names of the secrets and configs that a service's containers and routes use.
pub fn files_of(spec: &ServiceSpec) -> Vec<String> {
    names_of(spec, None)
}

/// Like [`files_of`], without the configs.
pub fn secrets_of(spec: &ServiceSpec) -> Vec<String> {
    names_of(spec, Some(FileKind::Secret))
}

fn names_of(spec: &ServiceSpec, only: Option<FileKind>) -> Vec<String> {
    let routes = spec.routes();
    let references = spec.container_specs().flat_map(|it| it.written_files());
    let mounted = references.filter_map(|(kind, reference)| Some((kind, kind.name_in(reference)?)));
    let of_routes = routes.iter().flat_map(HttpRoute::secrets);
    let names = mounted
        .chain(spec.value_refs().map(|it| (it.kind, it.name.as_str())))
        .chain(of_routes.map(|name| (FileKind::Secret, name)))
        .filter(|(kind, _)| only.is_none_or(|only| only == *kind));
    names.map(|(_, name)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_follow_the_newest_object() {
        let mut references = [json!({"ConfigID": "", "ConfigName": "s_a", "File": {"Name": "/a"}})];
        let file_refs = FileRef {
            name: "s_a.2".to_owned(),
            id: "x".to_owned(),
        };
        resolve_references(
            &mut references,
            FileKind::Config,
            &[("s_a".to_owned(), file_refs)].into(),
        );
        assert_eq!(
            references[0],
            json!({"ConfigID": "x", "ConfigName": "s_a.2", "File": {"Name": "/a"}})
        );
    }
}
