//! A stack's specs with indexes, so that a question about each of its services does not scan all of them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use swarmr_spec::container::Mount;
use swarmr_spec::file::FileKind;
use swarmr_spec::{ContainerSpec, ServiceSpec};

use crate::StackFile;
use crate::references::files_of;

#[derive(Debug, Default)]
pub struct IndexedServices<'a> {
    specs: Cow<'a, [ServiceSpec]>,
    /// The positions in `specs`, by the services' names.
    by_name: BTreeMap<String, usize>,
    /// By the names of the containers other than the main ones.
    by_container: BTreeMap<String, usize>,
    by_mount_source: BTreeMap<String, BTreeSet<usize>>,
    /// The names of the secrets and configs in use, by the names of which they are generations.
    files: BTreeMap<String, BTreeSet<String>>,
    /// The names of which mounted configs are generations.
    configs: BTreeSet<String>,
}

impl<'a> IndexedServices<'a> {
    pub fn new(specs: impl Into<Cow<'a, [ServiceSpec]>>) -> Self {
        let specs: Cow<'a, [ServiceSpec]> = specs.into();
        let mut index = Self::default();
        let mut files = BTreeSet::new();
        for (position, spec) in specs.iter().enumerate() {
            index.by_name.entry(spec.name.clone()).or_insert(position);
            for container in spec.other_containers() {
                let name = container.name.clone();
                index.by_container.entry(name).or_insert(position);
            }
            for mount in spec.mounts() {
                let users = index.by_mount_source.entry(mount.source.clone());
                users.or_default().insert(position);
            }
            files.extend(files_of(spec));
            let configs = spec.container_specs().flat_map(|it| &it.configs);
            let names = configs.filter_map(|reference| FileKind::Config.name_in(reference));
            index
                .configs
                .extend(names.flat_map(StackFile::bases).map(str::to_owned));
        }
        for name in &files {
            for base in StackFile::bases(name) {
                let generations = index.files.entry(base.to_owned()).or_default();
                generations.insert(name.clone());
            }
        }
        Self { specs, ..index }
    }

    pub fn named(&self, name: &str) -> Option<&ServiceSpec> {
        self.specs.get(*self.by_name.get(name)?)
    }

    /// Finds the container of a service of the file, which may be part of another service's tasks.
    pub(crate) fn container(&self, stack: &str, name: &str) -> Option<&ContainerSpec> {
        if let Some(spec) = self.named(&format!("{stack}_{name}")) {
            return Some(&spec.task_template.container_spec);
        }
        let owner = self.specs.get(*self.by_container.get(name)?)?;
        let mut others = owner.other_containers().iter();
        Some(&others.find(|it| it.name == name)?.container_spec)
    }

    /// Returns the mounts of a volume or path, each with its service.
    pub(crate) fn mounts_of(&self, source: &str) -> impl Iterator<Item = (&ServiceSpec, &Mount)> {
        let positions = self.by_mount_source.get(source).into_iter().flatten();
        positions
            .filter_map(move |position| self.specs.get(*position))
            .flat_map(|spec| spec.mounts().map(move |mount| (spec, mount)))
            .filter(move |(_, mount)| mount.source == source)
    }

    /// Returns the names of the secrets and configs in use, each with and without its generation.
    pub(crate) fn file_names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Returns the name of the newest generation of a secret or config that is in use.
    pub(crate) fn newest_generation(&self, base: &str) -> Option<&str> {
        let names = self.files.get(base)?.iter().map(String::as_str);
        names.max_by_key(|name| StackFile::generation(name, base))
    }

    /// Returns whether a container mounts a generation of this config.
    pub(crate) fn mounts_config(&self, base: &str) -> bool {
        self.configs.contains(base)
    }
}

impl Deref for IndexedServices<'_> {
    type Target = [ServiceSpec];

    fn deref(&self) -> &[ServiceSpec] {
        &self.specs
    }
}
