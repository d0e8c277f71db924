//! Ships the client's files as secrets, which viewers cannot read.
//!
//! A file is a config instead if no secret can hold it, or if it is deployed as one. Replacing that would
//! restart its services, and run its jobs again. Both kinds have the label [`SHIPPED_LABEL`].

use std::path::Path;

use swarmr_spec::file::{FileKind, SHIPPED_LABEL, target_in};
use swarmr_spec::validate::SECRET_BYTES_LIMIT;

use super::{LocalFile, LocalMount, LocalPath, define, file_name, full_name, key};
use crate::StackFile;
use crate::application::defaults::nested;
use crate::application::{
    Application, Environment, is_credential_name, items, items_mut, map, set, set_default, text,
};
use crate::load::Request;
use crate::node::{Node, Value};
use crate::redeploy::container_of;
use crate::references::files_of;

impl Application {
    /// Defines a secret or config for the file, and adds it to the mount's service.
    pub(super) fn ship(
        &self,
        mount: &LocalMount,
        file: &LocalFile,
        tree: &mut Node,
        request: &Request,
    ) {
        let place = &mount.place;
        let path = format!("{}{}", mount.source, file.suffix);
        let target = format!("{}{}", mount.target.trim_end_matches('/'), file.suffix);
        let Some(service) = mount.service_mut(tree) else {
            return;
        };
        let others = ["volumes", "configs", "secrets"].map(|key| items(service, key));
        let mut others = others
            .iter()
            .copied()
            .flatten()
            .filter_map(|other| text(other, "target"));
        if others
            .any(|other| other.len() > mount.target.len() && Path::new(&target).starts_with(other))
        {
            return;
        }
        let key = key(&path, request);
        let fits_secret = (1..SECRET_BYTES_LIMIT).contains(&file.content.len());
        let section = if fits_secret && !self.has_config(&full_name(&path, request)) {
            "secrets"
        } else {
            "configs"
        };
        // The container's user is not known, so all may read it.
        let mode = if file.is_executable { "0555" } else { "0444" };
        set_default(service, section, Value::List(Vec::new()));
        if let Some(references) = items_mut(service, section) {
            references.push(map(
                place,
                &[("source", &key), ("target", &target), ("mode", mode)],
            ));
        }
        let mut definition = if file.content.is_empty() {
            // A config cannot be empty, but its expansion can.
            map(
                place,
                &[("content", "{{\"\"}}"), ("template_driver", "golang")],
            )
        } else {
            map(place, &[("file", &path)])
        };
        let labels = map(place, &[(SHIPPED_LABEL, "true")]);
        set(&mut definition, "labels", labels);
        define(tree, section, &key, definition);
    }

    fn has_config(&self, name: &str) -> bool {
        let containers = self.deployed.iter().flat_map(|spec| spec.container_specs());
        containers
            .flat_map(|container| &container.configs)
            .filter_map(|reference| FileKind::Config.name_in(reference))
            .any(|deployed| StackFile::generation(deployed, name).is_some())
    }

    /// Returns whether the deployed service has files from the mount's source.
    pub(super) fn has_shipped(&self, mount: &LocalMount, request: &Request) -> bool {
        let Some(container) = container_of(&self.deployed, &request.name, &mount.service) else {
            return false;
        };
        let names = Vec::from_iter(self.deployed.iter().flat_map(files_of));
        container.written_files().any(|(_, file)| {
            target_in(file)
                .strip_prefix(mount.target.trim_end_matches('/'))
                .is_some_and(|suffix| {
                    let key = key(&format!("{}{suffix}", mount.source), request);
                    names.iter().any(|name| name.contains(&key))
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
        let inspect = |path: &str| (self.inspect)(path, &request.folder.path);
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

impl LocalFile {
    pub fn has_private_key(&self) -> bool {
        String::from_utf8_lossy(&self.content).contains("PRIVATE KEY-----")
    }
}
