//! Typed access to the options of a mount, which a spec stores as the client sent them.

use serde_json::{Map, Value};

use crate::container::Mount;
use crate::nullable::is_trivial;
use crate::service::Labels;

/// The options of one type of mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionGroup {
    Bind,
    Image,
    Tmpfs,
    Volume,
}

impl OptionGroup {
    pub const ALL: [Self; 4] = [Self::Bind, Self::Volume, Self::Tmpfs, Self::Image];

    pub const fn key(self) -> &'static str {
        match self {
            Self::Bind => "BindOptions",
            Self::Image => "ImageOptions",
            Self::Tmpfs => "TmpfsOptions",
            Self::Volume => "VolumeOptions",
        }
    }

    /// Returns the type of the mounts that the options apply to.
    pub const fn mount_type(self) -> &'static str {
        match self {
            Self::Bind => "bind",
            Self::Image => "image",
            Self::Tmpfs => "tmpfs",
            Self::Volume => "volume",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MountOption {
    Consistency,
    Propagation,
    NonRecursive,
    CreateMountpoint,
    ReadOnlyNonRecursive,
    ReadOnlyForceRecursive,
    NoCopy,
    VolumeLabels,
    VolumeSubpath,
    DriverName,
    DriverOptions,
    TmpfsSizeBytes,
    TmpfsMode,
    TmpfsFlags,
    ImageSubpath,
}

impl MountOption {
    /// Returns the keys that lead to the option.
    pub const fn path(self) -> &'static [&'static str] {
        const BIND: &str = OptionGroup::Bind.key();
        const IMAGE: &str = OptionGroup::Image.key();
        const TMPFS: &str = OptionGroup::Tmpfs.key();
        const VOLUME: &str = OptionGroup::Volume.key();
        match self {
            Self::Consistency => &["Consistency"],
            Self::Propagation => &[BIND, "Propagation"],
            Self::NonRecursive => &[BIND, "NonRecursive"],
            Self::CreateMountpoint => &[BIND, "CreateMountpoint"],
            Self::ReadOnlyNonRecursive => &[BIND, "ReadOnlyNonRecursive"],
            Self::ReadOnlyForceRecursive => &[BIND, "ReadOnlyForceRecursive"],
            Self::NoCopy => &[VOLUME, "NoCopy"],
            Self::VolumeLabels => &[VOLUME, "Labels"],
            Self::VolumeSubpath => &[VOLUME, "Subpath"],
            Self::DriverName => &[VOLUME, "DriverConfig", "Name"],
            Self::DriverOptions => &[VOLUME, "DriverConfig", "Options"],
            Self::TmpfsSizeBytes => &[TMPFS, "SizeBytes"],
            Self::TmpfsMode => &[TMPFS, "Mode"],
            Self::TmpfsFlags => &[TMPFS, "Options"],
            Self::ImageSubpath => &[IMAGE, "Subpath"],
        }
    }
}

impl Mount {
    /// Returns an option, or null.
    pub fn option(&self, option: MountOption) -> &Value {
        let path = option.path();
        let outermost = self.options.get(path[0]).unwrap_or(&Value::Null);
        path[1..].iter().fold(outermost, |value, key| &value[key])
    }

    pub fn is_enabled(&self, option: MountOption) -> bool {
        *self.option(option) == true
    }

    /// Returns an option that is a map of strings. It is empty if it is missing or malformed.
    pub fn option_map(&self, option: MountOption) -> Labels {
        serde_json::from_value(self.option(option).clone()).unwrap_or_default()
    }

    /// Returns the name of the volume's driver, or an empty string for the default.
    pub fn volume_driver(&self) -> &str {
        self.option(MountOption::DriverName)
            .as_str()
            .unwrap_or_default()
    }

    /// Returns whether any option of a group has a value other than its default.
    pub fn has_options(&self, group: OptionGroup) -> bool {
        self.options
            .get(group.key())
            .is_some_and(|it| !is_trivial(it))
    }

    pub fn set_option(&mut self, option: MountOption, value: impl Into<Value>) {
        *self.option_entry(option) = value.into();
    }

    /// Adds an entry to an option that is a map of strings.
    pub fn insert_option(&mut self, option: MountOption, key: &str, value: &str) {
        *entry(self.option_entry(option), key) = value.into();
    }

    /// Removes an option, and returns it. Its group stays.
    pub fn remove_option(&mut self, option: MountOption) -> Option<Value> {
        match option.path() {
            [key] => self.options.remove(*key),
            [parents @ .., key] => self.value_mut(parents)?.as_object_mut()?.remove(*key),
            [] => None,
        }
    }

    pub fn remove_options(&mut self, group: OptionGroup) {
        self.options.remove(group.key());
    }

    fn value_mut(&mut self, path: &[&str]) -> Option<&mut Value> {
        let outermost = self.options.get_mut(*path.first()?)?;
        path[1..]
            .iter()
            .try_fold(outermost, |value, key| value.get_mut(key))
    }

    fn option_entry(&mut self, option: MountOption) -> &mut Value {
        let path = option.path();
        let outermost = self.options.entry(path[0].to_owned()).or_default();
        path[1..]
            .iter()
            .fold(outermost, |value, key| entry(value, key))
    }

    /// The values of the volume's labels and driver options, in which placeholders are expanded.
    pub fn volume_templates(&mut self) -> Vec<&mut String> {
        let options = self.options.get_mut(OptionGroup::Volume.key());
        let options = options.and_then(Value::as_object_mut).into_iter().flatten();
        let maps = options.filter_map(|(name, option)| match name.as_str() {
            "Labels" => option.as_object_mut(),
            "DriverConfig" => option.get_mut("Options")?.as_object_mut(),
            _ => None,
        });
        let texts = maps.flatten().filter_map(|(_, value)| match value {
            Value::String(text) => Some(text),
            _ => None,
        });
        texts.collect()
    }

    /// Removes a label of the volume, and the objects that are empty afterwards.
    pub(crate) fn remove_volume_label(&mut self, label: &str) {
        if let Some(Value::Object(labels)) = self.value_mut(MountOption::VolumeLabels.path()) {
            labels.remove(label);
            if labels.is_empty() {
                self.remove_option(MountOption::VolumeLabels);
            }
        }
        let options = self.options.get(OptionGroup::Volume.key());
        if options
            .and_then(Value::as_object)
            .is_some_and(Map::is_empty)
        {
            self.remove_options(OptionGroup::Volume);
        }
    }
}

/// Returns a field of `parent`, which is replaced if it is not an object.
fn entry<'a>(parent: &'a mut Value, key: &str) -> &'a mut Value {
    if !parent.is_object() {
        *parent = Map::new().into();
    }
    &mut parent[key]
}
