//! Resolves the names of configs, secrets and networks to the IDs that the API requires.

use serde::Deserialize;
use serde_json::Value;
use swarmr_client::api;
use swarmr_spec::file::{FileKind, FileTarget, target_in};
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::parse::FileReference;
use swarmr_spec::service::NetworkAttachmentConfig;

use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    #[serde(rename = "ID")]
    id: String,
    spec: NamedSpec,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NamedSpec {
    name: String,
}

/// Resolves references into entries of `ContainerSpec.Configs`.
pub(super) async fn configs(
    context: &Context,
    references: &[FileReference],
) -> Result<Vec<Value>, Failure> {
    resolve(context, "configs", FileKind::Config, references).await
}

/// Resolves references into entries of `ContainerSpec.Secrets`.
pub(super) async fn secrets(
    context: &Context,
    references: &[FileReference],
) -> Result<Vec<Value>, Failure> {
    resolve(context, "secrets", FileKind::Secret, references).await
}

async fn resolve(
    context: &Context,
    path: &str,
    kind: FileKind,
    references: &[FileReference],
) -> Result<Vec<Value>, Failure> {
    if references.is_empty() {
        return Ok(Vec::new());
    }
    let mut references = references.to_vec();
    for reference in &mut references {
        reference.source = context.scope.qualify(&reference.source);
    }
    let names: Vec<(String, String)> = references
        .iter()
        .map(|reference| ("name".to_owned(), reference.source.clone()))
        .collect();
    let filters = filters(&names).unwrap_or_default();
    let request = api::collections::list(path)
        .query(&[("filters", &filters)])
        .decode_as();
    let known: Vec<Named> = context.call(request).await?;
    references
        .iter()
        .map(|reference| {
            let object = known
                .iter()
                // The filter also matches name prefixes.
                .find(|object| object.spec.name == reference.source)
                .ok_or_else(|| {
                    Failure::new(
                        Exit::NotFound,
                        format!("{} not found: {}", kind.word(), reference.source),
                    )
                })?;
            Ok(file_reference(kind, &object.id, reference))
        })
        .collect()
}

pub(super) fn file_reference(kind: FileKind, id: &str, reference: &FileReference) -> Value {
    // Docker mounts configs below the root and secrets below /run/secrets.
    let is_below_root = kind == FileKind::Config && !reference.target.starts_with('/');
    let root = if is_below_root { "/" } else { "" };
    let target = FileTarget {
        name: &format!("{root}{}", reference.target),
        uid: &reference.uid,
        gid: &reference.gid,
        mode: reference.mode,
    };
    kind.reference(id, &reference.source, &target)
}

/// Returns the mount target of a config or secret reference in a spec.
pub(super) fn mount_target(reference: &Value) -> String {
    target_in(reference).to_owned()
}

/// Returns the name of a config or secret reference in a spec.
pub(super) fn name_of(reference: &Value) -> String {
    let name = FileKind::Config
        .name_in(reference)
        .or(FileKind::Secret.name_in(reference));
    name.unwrap_or_default().to_owned()
}

/// Resolves network names to IDs, for comparison with those in a stored spec.
pub(super) async fn network_ids(
    context: &Context,
    names: &[String],
) -> Result<Vec<String>, Failure> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Network {
        id: String,
    }
    let mut ids = Vec::new();
    for name in names {
        // Specs store these networks by name, because their IDs differ between nodes.
        if is_nodes_own(name) {
            ids.push(name.clone());
            continue;
        }
        let name = context.resolve("networks", name).await?;
        let request = api::networks::inspect(&name).decode_as();
        let network: Network = context.call(request).await?;
        ids.push(network.id);
    }
    Ok(ids)
}

/// Returns the attachments with network names replaced by IDs.
pub(super) async fn with_ids(
    context: &Context,
    networks: &[NetworkAttachmentConfig],
) -> Result<Vec<NetworkAttachmentConfig>, Failure> {
    let names: Vec<String> = networks
        .iter()
        .map(|network| network.target.clone())
        .collect();
    let ids = network_ids(context, &names).await?;
    Ok(networks
        .iter()
        .zip(ids)
        .map(|(network, target)| NetworkAttachmentConfig {
            target,
            ..network.clone()
        })
        .collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::parse;

    use super::*;

    #[test]
    fn references_are_written_as_docker_stores_them() {
        let reference = parse::file_reference("source=site,target=etc/site,mode=0440").unwrap();
        let config = file_reference(FileKind::Config, "abc", &reference);
        assert_eq!(
            config,
            json!({
                "File": {"Name": "/etc/site", "UID": "0", "GID": "0", "Mode": 0o440},
                "ConfigID": "abc",
                "ConfigName": "site"
            })
        );
        assert_eq!(mount_target(&config), "/etc/site");
        assert_eq!(name_of(&config), "site");
        let secret = file_reference(FileKind::Secret, "abc", &reference);
        assert_eq!(secret["File"]["Name"], "etc/site");
        assert_eq!(name_of(&secret), "site");
    }
}
