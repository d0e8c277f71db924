//! The parts in which a long list is read.

use serde_json::Value;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, Resource, k8s};
use swarmr_state::State;

use crate::delta::{Key, key};
use crate::{get, kinds, list, pod};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageRange {
    /// The namespace and the name of the previous page's last object. Empty for the first page.
    pub after: (String, String),
    pub limit: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub objects: Vec<Value>,
    /// An upper bound of the number of objects on later pages.
    pub remaining: usize,
}

/// Returns a part of the result of [`list`].
pub fn page(
    state: &State,
    resource: &Resource,
    namespace: Option<&str>,
    filter: &Filter,
    range: &PageRange,
) -> Page {
    let limit = range.limit.unwrap_or(usize::MAX);
    // Without a filter, only the objects of this page need to be rendered.
    if filter.is_empty() && resource.kind != Kind::Event {
        let mut keys = keys(state, resource, namespace);
        keys.retain(|it| *it > range.after);
        if keys.len() > limit || range.after != Key::default() {
            let mut keys = keys.into_iter();
            let objects = keys
                .by_ref()
                .filter_map(|it| get(state, resource, &it.0, &it.1));
            return Page {
                objects: objects.take(limit).collect(),
                remaining: keys.len(),
            };
        }
    }
    let mut objects = list(state, resource, namespace, filter);
    objects.retain(|it| key(k8s::metadata(it).namespace(), k8s::metadata(it).name()) > range.after);
    let remaining = objects.len().saturating_sub(limit);
    objects.truncate(limit);
    Page { objects, remaining }
}

fn keys(state: &State, resource: &Resource, namespace: Option<&str>) -> Vec<Key> {
    if resource.kind == Kind::Pod {
        let pods = pod::find::all(state, namespace).into_iter();
        pods.map(|it| key(it.namespace, &it.name)).collect()
    } else {
        Vec::from_iter(kinds::keys(state, resource, namespace))
    }
}
