//! Lists, and the parts in which a long one is read. A page renders only its own objects.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, Resource, k8s};
use swarmr_spec::TaskId;
use swarmr_state::State;

use crate::delta::{Key, document_keys, key};
use crate::network::endpoints;
use crate::pod::{Renderer, find};
use crate::{events, get, json, kinds};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageRange {
    /// The namespace and the name of the previous page's last object. Empty for the first page.
    pub after: (String, String),
    pub limit: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub objects: Vec<Value>,
    pub has_more: bool,
    /// An upper bound of the number of objects on later pages, if there are any and the list has no filter.
    pub remaining: Option<usize>,
}

/// The sorted sources of a list's objects. The first page fills it, and the others can reuse it. It
/// is valid for one state, resource and namespace.
#[derive(Debug, Default)]
pub struct Listing {
    sources: Option<Vec<(Key, Source)>>,
    /// The names of the objects, to count them where a source yields any number.
    names: Option<Vec<Key>>,
}

/// What yields objects of a list. Their names begin with its name.
#[derive(Debug, Clone, Copy)]
enum Source {
    Object,
    Pod(Option<TaskId>),
    ServiceSlices,
    ObjectEvents(Kind),
    PodEvents(Option<TaskId>),
    /// The events of everything that has this name.
    AllEvents,
}

/// Returns a part of the result of [`crate::list`].
pub fn page(
    state: &State,
    resource: &Resource,
    namespace: Option<&str>,
    filter: &Filter,
    range: &PageRange,
    listing: &mut Listing,
) -> Page {
    let namespace = namespace.filter(|_| resource.namespaced);
    let named = named_sources(state, resource, namespace, filter);
    let sources: &[(Key, Source)] = match &named {
        Some(sources) => sources,
        None => listing
            .sources
            .get_or_insert_with(|| all_sources(state, resource, namespace)),
    };
    let mut render = renderer(state, resource, filter);
    let mut unread = sources_after(sources, &range.after).peekable();
    let mut rendered: BTreeMap<Key, Value> = BTreeMap::new();
    let sorted = std::iter::from_fn(|| {
        // A stored object is read after a computed one with its name, and so replaces it.
        while let Some((name, source)) =
            unread.next_if(|(name, _)| rendered.keys().next().is_none_or(|first| name <= first))
        {
            let objects = render(name, *source).into_iter();
            rendered.extend(objects.map(|object| match source {
                Source::Object => (name.clone(), object),
                _ => (key_of(&object), object),
            }));
        }
        rendered.pop_first()
    });
    let mut matching = sorted
        .filter(|(name, object)| *name > range.after && filter.matches(object))
        .map(|(_, object)| object);
    let limit = range.limit.unwrap_or(usize::MAX);
    let objects: Vec<Value> = matching.by_ref().take(limit).collect();
    let has_more = matching.next().is_some();
    let last = objects
        .last()
        .filter(|_| has_more && filter.is_empty())
        .map(key_of);
    let count_after = |last: Key| {
        if !matches!(resource.kind, Kind::Event | Kind::EndpointSlice) {
            return sources.len() - sources.partition_point(|source| source.0 <= last);
        }
        let names = listing.names.get_or_insert_with(|| {
            crate::list(state, resource, namespace, filter)
                .iter()
                .map(key_of)
                .collect()
        });
        names.len() - names.partition_point(|name| *name <= last)
    };
    Page {
        remaining: last.map(count_after),
        objects,
        has_more,
    }
}

pub(crate) fn key_of(object: &Value) -> Key {
    let metadata = k8s::metadata(object);
    key(metadata.namespace(), metadata.name())
}

/// Returns the sources if the filter names one object, or the subject of events.
fn named_sources(
    state: &State,
    resource: &Resource,
    namespace: Option<&str>,
    filter: &Filter,
) -> Option<Vec<(Key, Source)>> {
    let namespace = namespace.or((!resource.namespaced).then_some(""))?;
    if let Some(name) = filter.name() {
        return Some(vec![(key(namespace, name), Source::Object)]);
    }
    let subject = filter
        .field("involvedObject.name")
        .filter(|_| resource.kind == Kind::Event)?;
    let stored = document_keys(state, resource.key(), Some(namespace));
    let mut sources = vec![(key(namespace, subject), Source::AllEvents)];
    sources.extend(stored.into_iter().map(|name| (name, Source::Object)));
    sources.sort_by(|one, other| one.0.cmp(&other.0));
    Some(sources)
}

fn all_sources(state: &State, resource: &Resource, namespace: Option<&str>) -> Vec<(Key, Source)> {
    let objects = |resource: &Resource, source: Source| {
        let names = kinds::keys(state, resource, namespace).into_iter();
        names.map(move |name| (name, source))
    };
    let pods = |source: fn(Option<TaskId>) -> Source| {
        find::all(state, namespace).into_iter().map(move |pod| {
            let task = pod.task.map(|task| task.id);
            ((pod.namespace.to_owned(), pod.name), source(task))
        })
    };
    let mut sources: Vec<(Key, Source)> = Vec::new();
    match resource.kind {
        Kind::Pod => return pods(Source::Pod).collect(),
        Kind::EndpointSlice => {
            sources.extend(objects(Kind::Service.resource(), Source::ServiceSlices))
        }
        Kind::Event => {
            for kind in events::object::KINDS {
                sources.extend(objects(kind.resource(), Source::ObjectEvents(kind)));
            }
            sources.extend(pods(Source::PodEvents));
        }
        _ => {}
    }
    sources.extend(objects(resource, Source::Object));
    sources.sort_by(|one, other| one.0.cmp(&other.0));
    sources
}

/// Returns the sources that can yield objects after this one, in order.
fn sources_after<'a>(
    sources: &'a [(Key, Source)],
    after: &'a Key,
) -> impl Iterator<Item = &'a (Key, Source)> {
    let (namespace, name) = after;
    let prefixes = (1..=name.len()).filter_map(move |end| name.get(..end));
    let begun = prefixes.flat_map(move |prefix| {
        let prefix = (namespace.as_str(), prefix);
        let order =
            move |source: &(Key, Source)| (source.0.0.as_str(), source.0.1.as_str()).cmp(&prefix);
        let start = sources.partition_point(|source| order(source).is_lt());
        let end = sources.partition_point(|source| order(source).is_le());
        &sources[start..end]
    });
    begun.chain(&sources[sources.partition_point(|source| source.0 <= *after)..])
}

/// Returns a function that renders a source's objects. It may skip those that the filter excludes.
fn renderer(
    state: &State,
    resource: &Resource,
    filter: &Filter,
) -> impl FnMut(&Key, Source) -> Vec<Value> {
    let mut pods = Renderer::new(state);
    let subject_kind = filter.field("involvedObject.kind");
    move |name: &Key, source: Source| {
        let is_subject =
            |kind: Kind| subject_kind.is_none_or(|only| only == kind.resource().kind_name);
        let pod = |task: Option<TaskId>| find::Pod {
            namespace: &name.0,
            name: name.1.clone(),
            task: task.and_then(|id| state.task(id)),
            document: json::document(state, Kind::Pod, &name.0, &name.1),
        };
        match source {
            Source::Object => Vec::from_iter(get(state, resource, &name.0, &name.1)),
            Source::Pod(task) => Vec::from_iter(pods.unless_excluded(&pod(task), filter)),
            Source::ServiceSlices => endpoints::all_slices(state, name),
            Source::AllEvents => events::events_for(state, name),
            Source::ObjectEvents(kind) if is_subject(kind) => {
                events::object::events(state, kind, name)
            }
            Source::PodEvents(task) if is_subject(Kind::Pod) => {
                events::pod::events(state, &pod(task))
            }
            Source::ObjectEvents(_) | Source::PodEvents(_) => Vec::new(),
        }
    }
}
