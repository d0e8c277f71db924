//! Resolves references to secrets and configs by name, for variables and for directories.

use swarmr_runtime::container::DesiredContainer;
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::LABEL_SECRET_ENV;
use swarmr_spec::extension::{EnvSource, TaskVolume, ValueRef};
use swarmr_spec::file::FileKind;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::template::TemplateFields;
use swarmr_state::assignment::AssignedFile;

use super::config::TaskConfig;
use super::files::{ContainerFile, FileError, filled_in};
use super::pod::fs_group;

/// The values that one container can refer to.
pub(crate) struct Values<'a> {
    pub(crate) config: &'a TaskConfig,
    pub(crate) fields: &'a TemplateFields,
}

impl Values<'_> {
    /// Sets the variables of `sources`, and labels the container with those that are secret.
    pub(crate) fn set_variables(
        &self,
        sources: &[EnvSource],
        want: &mut DesiredContainer,
    ) -> Result<(), FileError> {
        let mut secret = Vec::new();
        for EnvSource { name, from, .. } in sources {
            let Some(value) = self.resolve(from, &want.spec)? else {
                continue;
            };
            let text = String::from_utf8(value).ok();
            let text = text.filter(|text| !text.contains('\0'));
            let text = text.ok_or_else(|| FileError::NoVariable {
                kind: from.kind.word(),
                name: from.name.clone(),
                variable: name.clone(),
            })?;
            let env = &mut want.spec.env;
            env.retain(|entry| entry.split('=').next() != Some(name));
            env.push(format!("{name}={text}"));
            // A template can include a secret.
            if from.kind == FileKind::Secret || self.file(from).is_some_and(|it| it.is_template) {
                secret.push(name.as_str());
            }
        }
        if !secret.is_empty() {
            let label = LABEL_SECRET_ENV.to_owned();
            want.labels.insert(label, secret.join(","));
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
        let mut files = Vec::new();
        for file in &volume.files {
            let value = self.resolve(&file.from, main)?;
            files.extend(value.map(|value| ContainerFile {
                path: file.path.clone(),
                uid: 0,
                gid: group.unwrap_or(0),
                mode: file.mode() | group.map_or(0, |_| 0o440),
                data: SecretPayload::new(value),
            }));
        }
        Ok(files)
    }

    fn file(&self, from: &ValueRef) -> Option<&AssignedFile> {
        let mut named = self.config.named_files.iter();
        let named = named.find(|it| it.kind == from.kind && it.name == from.name)?;
        self.config.files.iter().find(|file| file.id == named.id)
    }

    /// Returns the value, or `None` if it is optional and does not exist.
    fn resolve(&self, from: &ValueRef, spec: &ContainerSpec) -> Result<Option<Vec<u8>>, FileError> {
        let (kind, name) = (from.kind.word(), from.name.clone());
        let value = match self.file(from) {
            None => Err("it does not exist".to_owned()),
            Some(AssignedFile { data: None, .. }) => return Err(FileError::Awaited { kind, name }),
            Some(AssignedFile {
                data: Some(data),
                is_template,
                ..
            }) => match is_template {
                true => {
                    let template = (from.kind, from.name.as_str());
                    let data = filled_in(self.config, spec, self.fields, template, data)?;
                    from.extract(data.expose())
                }
                false => from.extract(data.expose()),
            },
        };
        match value {
            Ok(value) => Ok(Some(value)),
            Err(_) if from.optional => Ok(None),
            Err(why) => Err(FileError::Missing { kind, name, why }),
        }
    }
}
