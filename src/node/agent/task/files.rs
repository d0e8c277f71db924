//! Computes the contents of a container's secret and config files.

use std::io;

use swarmr_spec::ContainerSpec;
use swarmr_spec::file::{FileKind, FileReference};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::template::{FileTemplateError, Lookup, TemplateFields, expand_file};
use swarmr_state::assignment::AssignedFile;

use super::config::TaskConfig;

/// The memory that the files of all tasks on a node may take. It cannot be swapped or reclaimed, and
/// no container's limit covers it.
pub(crate) const FILES_BYTES_MAX: usize = 128 << 20;

/// A file as it appears in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContainerFile {
    pub(crate) path: String,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
    pub(crate) data: SecretPayload,
}

/// Why a container's files cannot be prepared.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FileError {
    /// The content will arrive with the next assignment from a manager.
    #[error("waiting for a manager to send {kind} {name}, which workers do not store on disk")]
    Awaited { kind: &'static str, name: String },
    /// A secret or config that is referred to by name, or its key, may be created later.
    #[error("waiting for {kind} {name}: {why}")]
    Missing {
        kind: &'static str,
        name: String,
        why: String,
    },
    /// Like `Missing`, in the kubelet's words.
    #[error("{0}")]
    Unresolved(String),
    #[error("the container's variables and arguments exceed the kernel's limit of 6 MiB")]
    TooLong,
    #[error("{kind} {name} cannot be the value of {variable}: it must be UTF-8 without NUL bytes")]
    InvalidVariable {
        kind: &'static str,
        name: String,
        variable: String,
    },
    #[error("{kind} {name} was removed")]
    Gone { kind: &'static str, name: String },
    #[error("{kind} {name}: {problem}")]
    Template {
        kind: &'static str,
        name: String,
        problem: FileTemplateError,
    },
    #[error("{kind} {name}: a template must be valid UTF-8")]
    NotText { kind: &'static str, name: String },
    #[error("cannot store secrets and configs in memory: {0}")]
    Memory(String),
}

impl FileError {
    pub(crate) fn memory(error: io::Error) -> Self {
        Self::Memory(error.to_string())
    }
}

/// Maximum total size of a container's expanded templates. A template that is referenced several
/// times counts each time.
const EXPANDED_BYTES_MAX: usize = 64 << 20;

/// Returns the files that `spec` references, with templates expanded. The spec's environment must
/// already be complete.
pub(crate) fn container_files(
    config: &TaskConfig,
    spec: &ContainerSpec,
    fields: &TemplateFields,
) -> Result<Vec<ContainerFile>, FileError> {
    let mut expanded_bytes = 0;
    let files = spec.files().map(|reference| {
        let file = find(config, &reference)?;
        let mut data = payload_of(file, &reference)?.clone();
        if file.is_template {
            data = expand_template(
                config,
                spec,
                fields,
                (reference.kind, &reference.name),
                &data,
            )?;
            expanded_bytes += data.expose().len();
        }
        if expanded_bytes > EXPANDED_BYTES_MAX {
            let why = format!("the expanded templates exceed {EXPANDED_BYTES_MAX} bytes");
            return Err(FileError::Memory(why));
        }
        Ok(ContainerFile {
            path: reference.path(),
            uid: reference.uid,
            gid: reference.gid,
            mode: reference.mode,
            data,
        })
    });
    files.collect()
}

fn find<'a>(
    config: &'a TaskConfig,
    reference: &FileReference,
) -> Result<&'a AssignedFile, FileError> {
    let found = config.files.iter().find(|file| file.id == reference.id);
    found.ok_or_else(|| FileError::Gone {
        kind: reference.kind.word(),
        name: reference.name.clone(),
    })
}

fn payload_of<'a>(
    file: &'a AssignedFile,
    reference: &FileReference,
) -> Result<&'a SecretPayload, FileError> {
    file.data.as_ref().ok_or_else(|| FileError::Awaited {
        kind: reference.kind.word(),
        name: reference.name.clone(),
    })
}

/// Expands the template of a secret or config for the container with this `spec`.
pub(super) fn expand_template(
    config: &TaskConfig,
    spec: &ContainerSpec,
    fields: &TemplateFields,
    (kind, name): (FileKind, &str),
    data: &SecretPayload,
) -> Result<SecretPayload, FileError> {
    let kind = kind.word();
    let name = name.to_owned();
    let Ok(text) = std::str::from_utf8(data.expose()) else {
        return Err(FileError::NotText { kind, name });
    };
    // Included files are not expanded, even if they are templates, which rules out recursion.
    let file = |kind: FileKind, target: &str| {
        let named = |file: &FileReference| file.kind == kind && file.target == target;
        let data = find(config, &spec.files().find(named)?)
            .ok()?
            .data
            .as_ref()?;
        String::from_utf8(data.expose().to_vec()).ok()
    };
    let resolve = |lookup: Lookup<'_>| match lookup {
        // An unset variable is empty, as in Docker.
        Lookup::Env(name) => Some(variable(&spec.env, name).unwrap_or_default().to_owned()),
        Lookup::Secret(target) => file(FileKind::Secret, target),
        Lookup::Config(target) => file(FileKind::Config, target),
    };
    expand_file(text, fields, resolve)
        .map(SecretPayload::new)
        .map_err(|problem| FileError::Template {
            kind,
            name,
            problem,
        })
}

/// Looks up an environment variable. The last definition wins, as it does for a process.
fn variable<'a>(environment: &'a [String], name: &str) -> Option<&'a str> {
    let mut pairs = environment.iter().rev().filter_map(|it| it.split_once('='));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}
