//! Resolves references to secrets and configs by name, for variables and for directories.

use std::collections::BTreeMap;

use swarmr_runtime::container::DesiredContainer;
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::LABEL_SECRET_ENV;
use swarmr_spec::extension::{EnvSource, PodField, TaskVolume, ValueRef};
use swarmr_spec::file::FileKind;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::template::TemplateFields;
use swarmr_state::assignment::AssignedFile;
use swarmr_state::objects::node::NodeDescription;

use super::config::TaskConfig;
use super::files::{ContainerFile, FILES_BYTES_MAX, FileError, expand_template};
use super::pod::fs_group;

/// The values that one container can refer to.
pub(crate) struct Values<'a> {
    pub(crate) config: &'a TaskConfig,
    pub(crate) fields: &'a TemplateFields,
    pub(crate) node_description: &'a NodeDescription,
}

impl Values<'_> {
    /// Sets the variables of `sources`, and labels the container with those that are secret.
    pub(crate) fn set_variables(
        &self,
        sources: &[EnvSource],
        desired: &mut DesiredContainer,
    ) -> Result<(), FileError> {
        let mut secret = Vec::new();
        for EnvSource { name, from, .. } in sources {
            let Some(value) = self.resolve(from, &desired.spec)? else {
                continue;
            };
            let text = variable_text(value, from, name)?;
            let env = &mut desired.spec.env;
            env.retain(|entry| entry.split('=').next() != Some(name));
            env.push(format!("{name}={text}"));
            // A template can include a secret.
            if from.kind == FileKind::Secret || self.file(from).is_some_and(|it| it.is_template) {
                secret.push(name.as_str());
            }
        }
        if !secret.is_empty() {
            let label = LABEL_SECRET_ENV.to_owned();
            desired.labels.insert(label, secret.join(","));
        }
        Ok(())
    }

    /// Returns the files of a directory, with paths relative to it. Templates see `main`.
    pub(crate) fn directory(
        &self,
        volume: &TaskVolume,
        main: &ContainerSpec,
    ) -> Result<Vec<ContainerFile>, FileError> {
        let group = fs_group(&self.config.spec);
        // Of two sources with the same path, the later one counts.
        let mut files = BTreeMap::new();
        let mut bytes = 0;
        let mut add = |path: String, (uid, mode): (u32, u32), value: Vec<u8>| {
            bytes += value.len();
            if bytes > FILES_BYTES_MAX {
                let limit = FILES_BYTES_MAX >> 20;
                return Err(FileError::Memory(format!(
                    "the files of volume {} exceed {limit} MiB; mount fewer or smaller ones",
                    volume.name
                )));
            }
            let file = ContainerFile {
                path: path.clone(),
                uid,
                gid: group.unwrap_or(0),
                mode: mode | group.map_or(0, |_| 0o440),
                data: SecretPayload::new(value),
            };
            files.insert(path, file);
            Ok(())
        };
        for file in &volume.files {
            if file.is_all_keys() {
                for (key, value) in self.document_values(&file.from)? {
                    let path = match file.path.as_str() {
                        "" => key,
                        directory => format!("{directory}/{key}"),
                    };
                    add(path, (0, file.mode()), value)?;
                }
            } else if let Some(value) = self.resolve(&file.from, main)? {
                add(file.path.clone(), (0, file.mode()), value)?;
            }
        }
        for file in &volume.fields {
            let owner = self.common_user().filter(|_| file.field.is_token());
            let access = (owner.unwrap_or(0), file.mode());
            add(file.path.clone(), access, self.field(&file.field)?)?;
        }
        Ok(files.into_values().collect())
    }

    /// Returns the user ID that all containers request, if they do.
    fn common_user(&self) -> Option<u32> {
        let specs = self.config.spec.container_specs();
        let mut users = specs.map(|it| it.user.split(':').next()?.parse().ok());
        let first = users.next()?;
        first.filter(|_| users.all(|other| other == first))
    }

    pub(crate) fn field(&self, field: &PodField) -> Result<Vec<u8>, FileError> {
        match self.config.pod.as_ref().zip(self.config.spec.workload()) {
            Some((pod, workload)) => pod.field(field, workload, self.node_description),
            None => Err(FileError::Unresolved(
                "waiting for a manager to send the pod's identity".to_owned(),
            )),
        }
    }

    /// Returns all keys of a ConfigMap or Secret, or none if it is optional and does not exist.
    pub(crate) fn document_values(
        &self,
        from: &ValueRef,
    ) -> Result<Vec<(String, Vec<u8>)>, FileError> {
        let kind = from.resource().trim_end_matches('s');
        let name = from.name.clone();
        match self.file(from).map(|file| &file.data) {
            None if from.optional => Ok(Vec::new()),
            None => Err(FileError::Unresolved(format!("{kind} {name:?} not found"))),
            Some(None) => Err(FileError::Awaited { kind, name }),
            Some(Some(data)) => from
                .extract_all(data.expose())
                .map_err(FileError::Unresolved),
        }
    }

    /// Returns one key of a ConfigMap or Secret, or `None` if it is optional and does not exist.
    pub(crate) fn document_value(&self, from: &ValueRef) -> Result<Option<Vec<u8>>, FileError> {
        let mut values = self.document_values(from)?.into_iter();
        match values.find(|(key, _)| *key == from.key) {
            None if !from.optional => Err(FileError::Unresolved(format!(
                "couldn't find key {} in {}",
                from.key,
                from.subject()
            ))),
            found => Ok(found.map(|(_, value)| value)),
        }
    }

    fn file(&self, from: &ValueRef) -> Option<&AssignedFile> {
        let name = from.assigned_name(&self.config.namespace);
        let mut named = self.config.named_files.iter();
        let named = named.find(|it| it.kind == from.kind && it.name == name)?;
        self.config.files.iter().find(|file| file.id == named.id)
    }

    /// Returns the value, or `None` if it is optional and does not exist.
    fn resolve(&self, from: &ValueRef, spec: &ContainerSpec) -> Result<Option<Vec<u8>>, FileError> {
        if from.kubernetes {
            return self.document_value(from);
        }
        let kind = from.kind.word();
        let name = from.name.clone();
        let value = match self.file(from) {
            None => Err("it does not exist".to_owned()),
            Some(AssignedFile { data: None, .. }) => return Err(FileError::Awaited { kind, name }),
            Some(AssignedFile {
                data: Some(data),
                is_template,
                ..
            }) => {
                if *is_template {
                    let template = (from.kind, from.name.as_str());
                    let data = expand_template(self.config, spec, self.fields, template, data)?;
                    from.extract(data.expose())
                } else {
                    from.extract(data.expose())
                }
            }
        };
        match value {
            Ok(value) => Ok(Some(value)),
            Err(_) if from.optional => Ok(None),
            Err(why) => Err(FileError::Missing { kind, name, why }),
        }
    }
}

/// Checks that a value can be that of an environment variable.
pub(super) fn variable_text(
    value: Vec<u8>,
    from: &ValueRef,
    variable: &str,
) -> Result<String, FileError> {
    let text = String::from_utf8(value).ok();
    let text = text.filter(|text| !text.contains('\0'));
    text.ok_or_else(|| FileError::InvalidVariable {
        kind: from.kind.word(),
        name: from.name.clone(),
        variable: variable.to_owned(),
    })
}
