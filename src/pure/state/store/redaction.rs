//! The state as viewers see it: without the values of variables, the configs of projects and the
//! Compose files and inputs of releases. [`swarmr_spec::redact`] has the rules for single objects.
//!
//! A redacted state is for reading and for dry runs. Nothing from it may be proposed.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use swarmr_spec::redact::{REDACTED, redacted_json};
use swarmr_spec::{ConfigId, ServiceId, ServiceSpec, TaskId};

use crate::objects::document::TaskMetadata;
use crate::objects::files::Config;
use crate::objects::release::{Release, StackHistory};
use crate::objects::service::Service;
use crate::{State, Table};

/// Redacts successive states. The cost is proportional to the changes since the previous one.
#[derive(Debug, Default)]
pub struct Redactor {
    /// The tables of the previous state.
    source: Tables,
    redacted: Tables,
}

/// The tables that hold something to redact.
#[derive(Debug, Default)]
struct Tables {
    services: Table<ServiceId, Service>,
    departed: Table<ServiceId, Service>,
    configs: Table<ConfigId, Config>,
    releases: Table<String, StackHistory>,
    task_metadata: Table<TaskId, TaskMetadata>,
}

impl Redactor {
    pub fn redact(&mut self, state: &State) -> State {
        let Self { source, redacted } = self;
        let mut specs = RedactedSpecs::default();
        let mut view = state.clone();
        view.services = follow(
            &mut source.services,
            &mut redacted.services,
            &state.services,
            |service| specs.redact_service(service),
        );
        view.departed = follow(
            &mut source.departed,
            &mut redacted.departed,
            &state.departed,
            |service| specs.redact_service(service),
        );
        view.configs.all = follow(
            &mut source.configs,
            &mut redacted.configs,
            &state.configs.all,
            |config| config.spec.redact(),
        );
        view.releases = follow(
            &mut source.releases,
            &mut redacted.releases,
            &state.releases,
            |history| {
                for release in &mut history.releases {
                    specs.redact_release(Arc::make_mut(release));
                }
            },
        );
        view.task_metadata = follow(
            &mut source.task_metadata,
            &mut redacted.task_metadata,
            &state.task_metadata,
            redact_task_metadata,
        );
        view
    }
}

impl State {
    /// Takes the objects of the namespaces that pass `is_viewed` from `redacted`, which is the redacted
    /// form of the whole state that this one was restricted from.
    #[must_use]
    pub fn with_redacted(mut self, redacted: &Self, is_viewed: impl Fn(&str) -> bool) -> Self {
        let hides = |name: &str| is_viewed(redacted.namespace_of(name));
        self.services = merged(&self.services, &redacted.services, |_, it| hides(it.name()));
        self.departed = merged(&self.departed, &redacted.departed, |_, it| hides(it.name()));
        self.configs.all = merged(&self.configs.all, &redacted.configs.all, |_, config| {
            hides(&config.spec.name)
        });
        self.releases = merged(&self.releases, &redacted.releases, |stack, _| {
            hides(&format!("{stack}_"))
        });
        self.task_metadata = merged(&self.task_metadata, &redacted.task_metadata, |id, _| {
            let task = redacted.task(*id);
            task.is_none_or(|task| is_viewed(redacted.namespace_of_service(task.service)))
        });
        self
    }
}

/// Brings `redacted`, which was made from `source`, up to date with `current`, and returns it.
fn follow<K: Ord + Clone, V: Clone + PartialEq>(
    source: &mut Table<K, V>,
    redacted: &mut Table<K, V>,
    current: &Table<K, V>,
    mut redact: impl FnMut(&mut V),
) -> Table<K, V> {
    for item in source.diff(current) {
        let (key, object) = match item {
            DiffItem::Add(key, object) => (key, object),
            DiffItem::Update { new, .. } => new,
            DiffItem::Remove(key, _) => {
                redacted.remove(key);
                continue;
            }
        };
        let mut object = V::clone(object);
        redact(&mut object);
        redacted.insert(key.clone(), Arc::new(object));
    }
    source.clone_from(current);
    redacted.clone()
}

fn merged<K: Ord + Clone, V>(
    table: &Table<K, V>,
    redacted: &Table<K, V>,
    hides: impl Fn(&K, &V) -> bool,
) -> Table<K, V> {
    let mut merged = Table::new();
    for (key, own) in table {
        let object = if hides(key, own) {
            redacted.get(key)
        } else {
            Some(own)
        };
        if let Some(object) = object {
            merged.insert(key.clone(), Arc::clone(object));
        }
    }
    merged
}

/// The redacted specs of one state, by the address of the original. Revisions and releases share most
/// of theirs.
#[derive(Default)]
struct RedactedSpecs(BTreeMap<usize, Arc<ServiceSpec>>);

impl RedactedSpecs {
    fn redact(&mut self, spec: &mut Arc<ServiceSpec>) {
        let original = Arc::clone(spec);
        let entry = self.0.entry(Arc::as_ptr(&original).addr());
        let redacted = entry.or_insert_with(|| {
            let mut copy = ServiceSpec::clone(&original);
            copy.redact();
            if copy == *original {
                original
            } else {
                Arc::new(copy)
            }
        });
        *spec = Arc::clone(redacted);
    }

    fn redact_service(&mut self, service: &mut Service) {
        self.redact(&mut service.spec);
        let previous = service.previous.iter_mut().map(|it| &mut it.spec);
        let revisions = service.revisions.iter_mut().map(|it| &mut it.spec);
        for spec in service.specs.values_mut().chain(previous).chain(revisions) {
            self.redact(spec);
        }
    }

    fn redact_release(&mut self, release: &mut Release) {
        release.inputs = None;
        for file in &mut Arc::make_mut(&mut release.source).files {
            file.content = REDACTED.to_owned();
        }
        for service in &mut release.services {
            self.redact(&mut service.spec);
        }
        if let Some(progress) = &mut release.progress {
            let undo = &mut Arc::make_mut(progress).undo;
            for saved in undo.services.values_mut().flatten() {
                self.redact(&mut saved.target.spec);
            }
            for config in undo.configs.values_mut() {
                Arc::make_mut(config).spec.redact();
            }
        }
    }
}

fn redact_task_metadata(metadata: &mut TaskMetadata) {
    for text in metadata.annotations.values_mut().flatten() {
        *text = redacted_json(text);
    }
    for ephemeral in &mut metadata.ephemeral_containers {
        ephemeral.definition = redacted_json(&ephemeral.definition).into();
        ephemeral.container.redact();
    }
}
