//! Ships the client's files as secrets, which viewers cannot read.
//!
//! A file is a config instead if no secret can hold it, or if it is deployed as one. Replacing that would
//! restart its services, and run its jobs again. Both kinds have the label [`SHIPPED_LABEL`].

use std::path::Path;

use swarmr_spec::file::{SHIPPED_LABEL, target_in};
use swarmr_spec::validate::SECRET_BYTES_LIMIT;

use super::{Definitions, LocalFile, LocalMount, LocalPath, file_name, full_name, key};
use crate::application::defaults::nested;
use crate::application::{
    Application, Environment, is_credential_name, items, items_mut, map, set, set_default, text,
};
use crate::load::Request;
use crate::node::{Node, Place, Value};

impl Application {
    /// Defines a secret or config for each file, and adds it to the mount's service.
    pub(super) fn ship(
        &self,
        mount: &LocalMount,
        files: &[LocalFile],
        tree: &mut Node,
        definitions: &mut Definitions,
        request: &Request,
    ) {
        let place = &mount.place;
        let Some(service) = mount.service_mut(tree) else {
            return;
        };
        let inner_targets: Vec<String> = ["volumes", "configs", "secrets"]
            .into_iter()
            .flat_map(|key| items(service, key))
            .filter_map(|other| text(other, "target"))
            .filter(|other| other.len() > mount.target.len())
            .map(str::to_owned)
            .collect();
        for file in files {
            let path = format!("{}{}", mount.source, file.suffix);
            let target = format!("{}{}", mount.target.trim_end_matches('/'), file.suffix);
            if inner_targets
                .iter()
                .any(|inner| Path::new(&target).starts_with(inner))
            {
                continue;
            }
            let key = key(&path, request);
            let fits_secret = (1..SECRET_BYTES_LIMIT).contains(&file.content.0.len());
            let section = if fits_secret && !self.deployed.mounts_config(&full_name(&path, request))
            {
                "secrets"
            } else {
                "configs"
            };
            // The container's user is not known, so all may read it.
            let mode = if file.is_executable { "0555" } else { "0444" };
            if let Some(service) = mount.service_mut(tree) {
                set_default(service, section, Value::List(Vec::new()));
                if let Some(references) = items_mut(service, section) {
                    references.push(map(
                        place,
                        &[("source", &key), ("target", &target), ("mode", mode)],
                    ));
                }
            }
            definitions.add(tree, section, &key, || definition(file, &path, place));
        }
    }

    /// Returns whether the deployed service has files from the mount's source.
    pub(super) fn has_shipped(&self, mount: &LocalMount, request: &Request) -> bool {
        let Some(container) = self.deployed.container(&request.name, &mount.service) else {
            return false;
        };
        container.written_files().any(|(_, file)| {
            target_in(file)
                .strip_prefix(mount.target.trim_end_matches('/'))
                .is_some_and(|suffix| {
                    let key = key(&format!("{}{suffix}", mount.source), request);
                    self.deployed.file_names().any(|name| name.contains(&key))
                })
        })
    }

    /// Removes the shipped files that an environment inherits from production's secrets, each of which it
    /// must replace. Those are the files that hold no credential, and of which it has no version.
    pub(in crate::application) fn share_shipped_files(
        &self,
        production: &mut Node,
        environment: &Environment,
        request: &Request,
    ) {
        let inspect = |path: &str| self.inspect(path, request);
        let must_be_replaced = |path: &str| {
            let name = file_name(path);
            let mut suffixes = environment.suffixes.iter();
            is_credential_name(name)
                || name.split('.').any(|part| part == "env")
                || suffixes.any(|suffix| inspect(&format!("{path}.{suffix}")) != LocalPath::Missing)
                || matches!(inspect(path), LocalPath::File(file) if file.has_private_key())
        };
        if let Some(secrets) = production.get_mut("secrets").and_then(Node::as_map_mut) {
            secrets.retain(|secret| {
                nested(&secret.node, "labels", SHIPPED_LABEL).is_none()
                    || text(&secret.node, "file").is_some_and(must_be_replaced)
            });
        }
    }
}

fn definition(file: &LocalFile, path: &str, place: &Place) -> Node {
    let mut definition = if file.content.0.is_empty() {
        // A config cannot be empty, but its expansion can.
        map(
            place,
            &[("content", "{{\"\"}}"), ("template_driver", "golang")],
        )
    } else {
        map(place, &[("file", path)])
    };
    let labels = map(place, &[(SHIPPED_LABEL, "true")]);
    set(&mut definition, "labels", labels);
    definition
}
