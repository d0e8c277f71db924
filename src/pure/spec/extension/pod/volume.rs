//! Volumes that live as long as their task: scratch volumes, and directories of secrets and configs.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ContainerOptions, FieldFile, ValueRef};
use crate::file::FileKind;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};

/// One entry of `Swarmr.TaskVolumes`. Without files, it is an empty, writable directory. With files,
/// it is a read-only directory in memory that follows their newest versions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskVolume {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    /// Keeps a scratch volume in memory instead of on the node's disk.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub memory: bool,
    /// Size limit of a scratch volume. In memory, writes beyond it fail. On disk, the task is evicted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub files: Vec<VolumeFile>,
    /// Files that hold fields of a Kubernetes pod.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub fields: Vec<FieldFile>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl TaskVolume {
    /// Returns whether it starts empty and is writable.
    pub const fn is_scratch(&self) -> bool {
        self.files.is_empty() && self.fields.is_empty()
    }
}

/// One file of a task volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeFile {
    /// The file's path, relative to the volume.
    #[serde(deserialize_with = "nullable")]
    pub path: String,
    #[serde(deserialize_with = "nullable")]
    pub from: ValueRef,
    /// The permission bits. Defaults to 0444.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl VolumeFile {
    /// Returns whether it means all keys of a ConfigMap or Secret, as files in the directory `path`.
    pub const fn is_all_keys(&self) -> bool {
        self.from.kubernetes && self.from.key.is_empty()
    }

    pub fn mode(&self) -> u32 {
        self.mode.unwrap_or(crate::file::MODE)
    }
}

/// A mount of a task volume in one container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskVolumeMount {
    /// The task volume's name.
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub target: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// Mounts this path within the volume instead of its root.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sub_path: String,
    /// Expands `$(NAME)` in `SubPath` from the variables of a Kubernetes container.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub expand_sub_path: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl ContainerOptions {
    /// Adds a mount, in place of one that has the same target.
    fn mount(&mut self, mount: TaskVolumeMount) {
        let mut mounts = self.volume_mounts.iter_mut();
        match mounts.find(|it| it.target == mount.target) {
            Some(existing) => *existing = mount,
            None => self.volume_mounts.push(mount),
        }
    }
}

/// A scratch volume with one mount: `NAME:TARGET[,ro][,memory][,size=SIZE][,subpath=PATH]`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScratchMount {
    pub name: String,
    pub target: String,
    pub read_only: bool,
    pub memory: bool,
    pub size_bytes: Option<u64>,
    pub sub_path: String,
}

impl ScratchMount {
    /// Adds the mount to a container, and the volume to its task unless it exists. `memory` and
    /// `size` apply to the volume, so one of its mounts is enough to set them.
    pub fn add_to(&self, volumes: &mut Vec<TaskVolume>, options: &mut ContainerOptions) {
        // If a directory of files has this name, validation reports the duplicate.
        let mut scratch = volumes.iter_mut().filter(|it| it.is_scratch());
        match scratch.find(|it| it.name == self.name) {
            Some(volume) => {
                volume.memory |= self.memory;
                volume.size_bytes = self.size_bytes.or(volume.size_bytes);
            }
            None => volumes.push(TaskVolume {
                name: self.name.clone(),
                memory: self.memory,
                size_bytes: self.size_bytes,
                ..TaskVolume::default()
            }),
        }
        options.mount(TaskVolumeMount {
            name: self.name.clone(),
            target: self.target.clone(),
            read_only: self.read_only,
            sub_path: self.sub_path.clone(),
            ..TaskVolumeMount::default()
        });
    }
}

impl FromStr for ScratchMount {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        const SYNTAX: &str = "NAME:TARGET[,ro][,memory][,size=SIZE][,subpath=PATH] with an absolute \
                              target, such as cache:/var/cache";
        let invalid = |allowed| ParseError::new("scratch volume", text, allowed);
        let mut fields = parse::fields(text)?.into_iter();
        let first = fields.next().unwrap_or_default();
        let (name, target) = first.split_once(':').unwrap_or_default();
        if name.is_empty() || !target.starts_with('/') || target.ends_with(":ro") {
            return Err(invalid(SYNTAX));
        }
        let mut mount = Self {
            name: name.to_owned(),
            target: target.to_owned(),
            ..Self::default()
        };
        for field in fields {
            match parse::option(&field) {
                ("ro" | "readonly", value) => mount.read_only = parse::switch(value)?,
                ("memory", value) => mount.memory = parse::switch(value)?,
                ("size", Some(size)) => mount.size_bytes = Some(parse::bytes(size)?.unsigned_abs()),
                ("subpath", Some(path)) => mount.sub_path = path.to_owned(),
                _ => return Err(invalid(SYNTAX)),
            }
        }
        Ok(mount)
    }
}

impl fmt::Display for ScratchMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.push(format_args!("{}:{}", self.name, self.target));
        list.switch("ro", self.read_only);
        list.switch("memory", self.memory);
        list.value("size", self.size_bytes.map(parse::exact_size));
        list.text("subpath", &self.sub_path);
        list.fmt(f)
    }
}

/// A directory of secrets and configs with one mount:
/// `TARGET,(config|secret)=NAME[:PATH][,key=KEY]…[,mode=MODE][,optional]`. A key belongs to the file
/// before it, and the other options to all files.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigDirectory {
    pub target: String,
    pub files: Vec<VolumeFile>,
}

impl ConfigDirectory {
    /// Adds the mount to a container, and the volume to its task unless one has the same files.
    pub fn add_to(&self, volumes: &mut Vec<TaskVolume>, options: &mut ContainerOptions) {
        let name = match volumes.iter().find(|it| it.files == self.files) {
            Some(volume) => volume.name.clone(),
            None => {
                let mut names = (1..=volumes.len() + 1).map(|number| format!("files-{number}"));
                let free = names.find(|name| volumes.iter().all(|it| it.name != *name));
                let name = free.unwrap_or_default();
                volumes.push(TaskVolume {
                    name: name.clone(),
                    files: self.files.clone(),
                    ..TaskVolume::default()
                });
                name
            }
        };
        options.mount(TaskVolumeMount {
            name,
            target: self.target.clone(),
            read_only: true,
            ..TaskVolumeMount::default()
        });
    }
}

impl FromStr for ConfigDirectory {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        const SYNTAX: &str = "an absolute TARGET, then config=NAME[:PATH] or secret=NAME[:PATH] for each \
            file, and optionally key=KEY, mode=MODE and optional, such as /etc/app,config=app:app.conf";
        let invalid = |allowed| ParseError::new("config directory", text, allowed);
        let mut fields = parse::fields(text)?.into_iter();
        let target = fields.next().unwrap_or_default();
        let mut files = Vec::<VolumeFile>::new();
        let mut mode = None;
        let mut optional = false;
        for field in fields {
            match parse::option(&field) {
                (kind @ ("config" | "secret"), Some(source)) => {
                    let (name, path) = source.split_once(':').unwrap_or((source, ""));
                    let mut file = VolumeFile {
                        path: path.to_owned(),
                        ..VolumeFile::default()
                    };
                    file.from.name = name.to_owned();
                    if kind == "config" {
                        file.from.kind = FileKind::Config;
                    }
                    files.push(file);
                }
                ("key", Some(key)) => {
                    let file = files.last_mut().filter(|file| file.from.key.is_empty());
                    let file =
                        file.ok_or_else(|| invalid("each key after its config or secret"))?;
                    file.from.key = key.to_owned();
                }
                ("mode", Some(octal)) => {
                    let bits = u32::from_str_radix(octal, 8).ok().filter(|it| *it <= 0o777);
                    mode = Some(bits.ok_or_else(|| invalid("an octal mode up to 0777"))?);
                }
                ("optional", value) => optional = parse::switch(value)?,
                _ => return Err(invalid(SYNTAX)),
            }
        }
        let has_unnamed = files.iter().any(|file| file.from.name.is_empty());
        if !target.starts_with('/') || files.is_empty() || has_unnamed {
            return Err(invalid(SYNTAX));
        }
        for file in &mut files {
            file.mode = mode;
            file.from.optional = optional;
            if file.path.is_empty() {
                let key = &file.from.key;
                let name = &file.from.name;
                file.path = if key.is_empty() { name } else { key }.clone();
            }
        }
        Ok(Self { target, files })
    }
}

impl fmt::Display for ConfigDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.push(&self.target);
        for VolumeFile { path, from, .. } in &self.files {
            list.push(format_args!("{}={}:{path}", from.kind.word(), from.name));
            list.text("key", &from.key);
        }
        if let Some(first) = self.files.first() {
            list.value("mode", first.mode.map(|mode| format!("{mode:04o}")));
            list.switch("optional", first.from.optional);
        }
        list.fmt(f)
    }
}
