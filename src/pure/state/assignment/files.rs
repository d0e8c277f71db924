//! The secrets and configs in an assignment: those that the node's tasks are about to mount, and
//! those that they keep needing while they run.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::config::Templating;
use swarmr_spec::extension::ValueRef;
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ConfigId, SecretId, ServiceId, ServiceSpec};

use super::spec_counts::SpecCounts;
use crate::State;
use crate::objects::document::DocumentKey;
use crate::objects::pod::hash_128;

/// Limit on the payloads in one assignment: half of a session's maximum message size.
const BYTES_MAX: usize = 32 << 20;
/// The limit including the payloads that running tasks keep. Only agents that receive assignments in
/// chunks run such tasks.
const FOLLOWED_BYTES_MAX: usize = 128 << 20;

/// A secret or config that a task refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedFile {
    pub id: FileId,
    /// Whether it has placeholders, which are expanded for each task.
    pub is_template: bool,
    /// `None` if the payload is deferred to a later assignment. It is also `None` in the copy that
    /// an agent saves, because payloads are never written to its disk.
    pub data: Option<SecretPayload>,
}

/// The newest version of a secret or config that a task refers to by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedFile {
    pub kind: FileKind,
    pub name: String,
    pub id: FileId,
}

impl State {
    /// Returns the files that a node's tasks will mount. Nothing is sent for an ordinary task whose
    /// container exists, because it already has its files. Payloads beyond the size limit are deferred
    /// until other tasks have started or ended.
    pub(super) fn assigned_files(&self, specs: &SpecCounts) -> Vec<AssignedFile> {
        let waiting = specs
            .waiting()
            .filter_map(|(service, version)| self.services.get(&service)?.spec_at(version))
            .map(|spec| (&**spec, BYTES_MAX));
        let following = self.following_specs(specs);
        let following = following.map(|(_, spec)| (spec, FOLLOWED_BYTES_MAX));
        let mut files = BTreeMap::new();
        let mut bytes = 0;
        for (spec, limit) in waiting.chain(following) {
            let more = self.files_of(spec, &files);
            let size: usize = more.iter().map(size).sum();
            // Send all of a container's files or none. Otherwise partial sets could fill the size
            // limit, and no container would have all the files that it needs to start.
            let fits = bytes == 0 || bytes + size <= limit;
            bytes += if fits { size } else { 0 };
            for file in more {
                let data = file.data.filter(|_| fits);
                files.insert(file.id, AssignedFile { data, ..file });
            }
        }
        files.into_values().collect()
    }

    pub(super) fn assigned_named_files(&self, specs: &SpecCounts) -> Vec<NamedFile> {
        let mut named = BTreeMap::new();
        for (_, spec) in self.following_specs(specs) {
            let namespace = self.namespace_of(&spec.name);
            for reference in spec.value_refs() {
                let id = if reference.kubernetes {
                    self.document_file(namespace, reference).map(|it| it.id)
                } else {
                    self.file_named(reference.kind, &reference.name)
                };
                named.extend(
                    id.map(|id| ((reference.kind, reference.assigned_name(namespace)), id)),
                );
            }
        }
        named
            .into_iter()
            .map(|((kind, name), id)| NamedFile { kind, name, id })
            .collect()
    }

    /// Returns the document of a ConfigMap or Secret as a file, whose ID changes with every write.
    fn document_file(&self, namespace: &str, reference: &ValueRef) -> Option<AssignedFile> {
        let document = self.document(&DocumentKey::new(
            reference.resource(),
            namespace,
            &reference.name,
        ))?;
        let bits = hash_128(&format!(
            "{} {} {}",
            document.key, document.content.uid, document.meta.version
        ));
        Some(AssignedFile {
            id: match reference.kind {
                FileKind::Secret => SecretId::from_bits(bits).into(),
                FileKind::Config => ConfigId::from_bits(bits).into(),
            },
            is_template: false,
            data: Some(document.content.body.clone()),
        })
    }

    /// Returns the specs of a node's unfinished tasks that keep needing their files.
    fn following_specs<'a>(
        &'a self,
        specs: &'a SpecCounts,
    ) -> impl Iterator<Item = (ServiceId, &'a ServiceSpec)> {
        specs
            .reading()
            .filter_map(|key| Some((key.0, &**self.spec_by_key(key)?)))
    }

    /// Returns the files of a spec whose payloads are not in `included` yet.
    fn files_of(
        &self,
        spec: &ServiceSpec,
        included: &BTreeMap<FileId, AssignedFile>,
    ) -> Vec<AssignedFile> {
        let is_included = |id| included.get(&id).is_some_and(|file| file.data.is_some());
        let named = spec.value_refs().filter(|it| !it.kubernetes);
        let named = named.filter_map(|it| self.file_named(it.kind, &it.name));
        let ids: BTreeSet<FileId> = spec.files().map(|file| file.id).chain(named).collect();
        let missing = ids.into_iter().filter(|id| !is_included(*id));
        let namespace = self.namespace_of(&spec.name);
        let documents = spec
            .value_refs()
            .filter(|it| it.kubernetes)
            .filter_map(|it| self.document_file(namespace, it));
        let documents: BTreeMap<FileId, AssignedFile> = documents
            .filter(|it| !is_included(it.id))
            .map(|it| (it.id, it))
            .collect();
        missing
            .filter_map(|id| self.assigned_file(id))
            .chain(documents.into_values())
            .collect()
    }

    fn assigned_file(&self, id: FileId) -> Option<AssignedFile> {
        let (data, templating) = match id {
            FileId::Secret(id) => {
                let spec = &self.secret(id)?.spec;
                (spec.data.clone(), &spec.templating)
            }
            FileId::Config(id) => {
                let spec = &self.config(id)?.spec;
                (SecretPayload::new(spec.data.0.clone()), &spec.templating)
            }
        };
        let templating = templating.as_ref();
        Some(AssignedFile {
            id,
            is_template: templating.is_some_and(|it| it.name == Templating::GOLANG),
            data: Some(data),
        })
    }
}

fn size(file: &AssignedFile) -> usize {
    file.data.as_ref().map_or(0, |data| data.expose().len())
}
