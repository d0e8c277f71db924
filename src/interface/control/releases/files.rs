//! The secrets and configs of a deployment. New content becomes a new object, so that old tasks keep theirs:
//! `s_key`, then `s_key.2`, and so on. One that is in a config directory gets a new version under its name
//! instead, which running tasks receive.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::StackFile;
use swarmr_compose::references::{FileRef, files_of, followed_files};
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::{FileId, FileKind};
use swarmr_state::File;
use swarmr_state::objects::files::{FileSpec as _, payload_digest};
use swarmr_state::objects::release::KEPT_RELEASES;

use super::Planner;
use crate::files::FileObject;
use crate::request::RequestError;

/// A secret or config of a Compose file.
#[derive(Debug)]
pub enum FileEntry<S> {
    /// The name of an object that must exist.
    External(String),
    Defined {
        spec: S,
        warnings: Vec<String>,
    },
}

/// The objects that one entry of a Compose file has had.
struct Generations<'a, S: FileObject> {
    all: BTreeMap<u64, &'a File<S>>,
    /// The newest one that the stack uses, or else the newest. They differ after a rollback.
    current: &'a File<S>,
}

impl Planner<'_> {
    /// Returns the object of each entry, by the entry's name.
    pub(super) fn plan_files<S: FileObject>(
        &mut self,
        entries: Vec<FileEntry<S>>,
        services: &[ServiceSpec],
    ) -> Result<BTreeMap<String, FileRef>, RequestError> {
        let mut references = BTreeMap::new();
        if entries.is_empty() {
            return Ok(references);
        }
        let newest = S::newest(self.state);
        let mut stored: BTreeMap<&str, Vec<&File<S>>> = BTreeMap::new();
        for file in &newest {
            for base in StackFile::bases(file.spec.name()) {
                stored.entry(base).or_default().push(file);
            }
        }
        let followed = followed_files(services, S::FILE_KIND);
        let used = self
            .state
            .stack_services(self.stack)
            .flat_map(|it| files_of(&it.spec))
            .collect();
        for entry in entries {
            let (spec, warnings) = match entry {
                FileEntry::Defined { spec, warnings } => (spec, warnings),
                FileEntry::External(name) => {
                    let generations = self
                        .generations(&stored, &name, &used)
                        .ok_or_else(|| missing::<S>(&name))?;
                    references
                        .entry(name)
                        .or_insert_with(|| reference(generations.current));
                    continue;
                }
            };
            let name = spec.name().to_owned();
            if references.contains_key(&name) {
                continue;
            }
            let effects = self.effects.len();
            let reference = match self.generations(&stored, &name, &used) {
                Some(generations) => {
                    let planned = self.plan_file(spec, &generations, followed.contains(&name))?;
                    // The highest number stays, or other content would get its name.
                    let last = generations.all.keys().next_back().copied();
                    let highest = last.max(StackFile::generation(&planned.name, &name));
                    for (number, file) in generations.all {
                        if Some(number) < highest && self.is_disposable(file) {
                            self.evictable.insert(file.id.into());
                        }
                    }
                    planned
                }
                None => self.create_file(spec),
            };
            if self.effects.len() > effects {
                self.preview
                    .warnings
                    .extend(warnings.iter().map(|it| format!("{name}: {it}")));
            }
            references.insert(name, reference);
        }
        Ok(references)
    }

    /// Returns whether an unused generation may go without `--prune`. A rotated secret may be in no file,
    /// while the data in a backup or a deleted volume still needs it.
    pub(super) fn is_disposable<S: FileObject>(&self, file: &File<S>) -> bool {
        let is_rotated = S::FILE_KIND == FileKind::Secret && file.number > 1;
        self.has_label(file.spec.labels()) && !is_rotated
    }

    /// `stored` has the objects by the names of which they are generations.
    fn generations<'f, S: FileObject>(
        &self,
        stored: &BTreeMap<&str, Vec<&'f File<S>>>,
        name: &str,
        used: &BTreeSet<String>,
    ) -> Option<Generations<'f, S>> {
        let numbered = stored
            .get(name)?
            .iter()
            .filter_map(|it| Some((StackFile::generation(it.spec.name(), name)?, *it)));
        let all: BTreeMap<u64, &File<S>> = numbered.collect();
        let in_use = all
            .values()
            .rfind(|it| self.has_label(it.spec.labels()) && used.contains(it.spec.name()));
        let current = *in_use.or(all.values().next_back())?;
        Some(Generations { all, current })
    }

    fn plan_file<S: FileObject>(
        &mut self,
        spec: S,
        generations: &Generations<'_, S>,
        is_followed: bool,
    ) -> Result<FileRef, RequestError> {
        let current = generations.current;
        let name = current.spec.name();
        let kind = S::KIND.word();
        let relabel = |file: &File<S>| {
            S::update(
                file.id,
                file.meta.version,
                Box::new(spec.renamed(file.spec.name())),
            )
        };
        // The plan would let the caller test guesses of the content. The write is refused instead.
        let is_redacted = current.spec.payload().is_empty();
        if (S::FILE_KIND == FileKind::Secret || is_redacted)
            && let Some(file) = generations
                .all
                .values()
                .find(|it| self.api.authorize(&relabel(it)).is_err())
        {
            self.preview.notes.push(format!(
                "{kind} {name}: your role cannot see whether its content changes"
            ));
            self.effects.push(relabel(file));
            return Ok(reference(current));
        }
        if S::FILE_KIND == FileKind::Secret {
            let digest = payload_digest(spec.payload());
            if spec.payload() != current.spec.payload()
                && generations
                    .all
                    .values()
                    .any(|it| it.revoked.contains(&digest))
                && !self.has_rolled_back_to(name, spec.payload())
            {
                if self.changes_variables {
                    return Err(RequestError::Conflict(format!(
                        "a rotation has replaced this value of secret {name}; to return to it, run \
                         \"swarmr secret update {name} FILE\""
                    )));
                }
                self.preview.warnings.push(format!(
                    "secret {name} keeps its rotated value, because the stack's file has an earlier one; put the new \
                     value into the file, or return to the old one with \"swarmr secret update {name} FILE\""
                ));
                return Ok(reference(current));
            }
        }
        let (last_number, last) = generations
            .all
            .last_key_value()
            .map_or((1, current), |(number, file)| (*number, *file));
        let has_content = |file: &&File<S>| {
            file.spec.payload() == spec.payload()
                && file
                    .spec
                    .relabelled(spec.renamed(file.spec.name()))
                    .is_some()
        };
        if let Some(file) = [current, last].into_iter().find(has_content) {
            if file.spec.labels() != spec.labels() {
                self.describe(PlannedAction::Update, kind, file.spec.name(), "labels");
                self.effects.push(relabel(file));
            }
            return Ok(reference(file));
        }
        if !is_followed {
            for file in generations.all.values().rev().skip(KEPT_RELEASES) {
                if self.is_disposable(file) {
                    self.old_generations
                        .insert(file.id.into(), file.spec.name().to_owned());
                }
            }
            let next = format!("{}.{}", spec.name(), last_number.saturating_add(1));
            return Ok(self.create_file(spec.renamed(&next)));
        }
        let id = S::id(self.api.control.fresh_id());
        self.describe(PlannedAction::Update, kind, name, "content");
        self.effects.push(S::renew(
            current.id,
            current.meta.version,
            id,
            Box::new(spec.renamed(name)),
        ));
        Ok(FileRef {
            name: name.to_owned(),
            id: id.to_string(),
        })
    }

    /// Returns whether all services that mount a secret have this content, because its rotation was rolled back.
    fn has_rolled_back_to(&self, name: &str, payload: &[u8]) -> bool {
        let services = self
            .state
            .stack_services(self.stack)
            .filter(|it| !self.state.runs_once(it));
        let mut mounted = services
            .flat_map(|service| service.spec.files())
            .filter(|file| file.kind == FileKind::Secret && file.name == name)
            .peekable();
        mounted.peek().is_some()
            && mounted.all(|file| {
                let FileId::Secret(id) = file.id else {
                    return false;
                };
                self.state
                    .secret(id)
                    .is_some_and(|secret| secret.spec.payload() == payload)
            })
    }

    fn create_file<S: FileObject>(&mut self, spec: S) -> FileRef {
        let id = S::id(self.api.control.fresh_id());
        let name = spec.name().to_owned();
        self.describe(PlannedAction::Create, S::KIND.word(), &name, "");
        self.effects.push(S::create(id, Box::new(spec)));
        FileRef {
            name,
            id: id.to_string(),
        }
    }
}

fn reference<S: FileObject>(file: &File<S>) -> FileRef {
    FileRef {
        name: file.spec.name().to_owned(),
        id: file.id.to_string(),
    }
}

fn missing<S: FileObject>(name: &str) -> RequestError {
    let kind = S::KIND.word();
    let message = format!(
        "{kind} {name} is declared as external, but the cluster has no such {kind}; create it with \"swarmr {kind} create {name} FILE\""
    );
    RequestError::NotFound(message)
}
