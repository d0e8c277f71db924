//! The selector services of all networks, kept up to date, and the differences between two versions
//! of them.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{NetworkId, ServiceId};

use super::label_groups::LabelGroup;
use super::selectors::{AssignedSelector, SelectorMember};
use super::splice::{Splice, diff, patch};
use crate::{State, Table};

/// The selector services of one network, by name.
pub(super) type SelectorTable = Table<String, AssignedSelector>;

/// For each selector service, the services whose tasks it selects. With it, a change of a task tests
/// that task against the selectors of its namespace, and recomputes only those that it concerns, from
/// their own services.
#[derive(Debug, Default)]
pub(super) struct SelectorCache(BTreeMap<String, BTreeSet<ServiceId>>);

impl SelectorCache {
    /// Returns the entries that can differ from those of `old`, by network and name. `services` are
    /// those that changed, or whose tasks did.
    pub(super) fn update(
        &mut self,
        old: &State,
        state: &State,
        services: &BTreeSet<ServiceId>,
    ) -> Vec<(NetworkId, String, Option<AssignedSelector>)> {
        let mut entries = Vec::new();
        for (before, after) in state.changed_selector_services(old) {
            let Some(before) = before else { continue };
            self.0.remove(before.name());
            if after.is_none_or(|it| it.network != before.network) {
                entries.push((before.network, before.name().to_owned(), None));
            }
        }
        let changed = LazyCell::new(|| by_namespace(state.changed_label_groups(old, services)));
        let all =
            LazyCell::new(|| by_namespace(state.label_groups(state.services.keys().copied())));
        for selector in state.selector_services() {
            let name = selector.name();
            let known = self.0.get(name);
            let candidates = if known.is_some() { &*changed } else { &*all };
            let candidates = candidates
                .get(state.namespace_of(name))
                .into_iter()
                .flatten();
            let selected = candidates.filter(|group| group.is_selected_by(selector));
            let mut concerned: BTreeSet<ServiceId> = selected.map(|group| group.service).collect();
            if concerned.is_empty() && known.is_some_and(|it| it.is_disjoint(services)) {
                continue;
            }
            concerned.extend(known.into_iter().flatten());
            let existing = concerned
                .into_iter()
                .filter(|id| state.service(*id).is_some());
            let mut groups = state.label_groups(existing);
            groups.retain(|group| group.is_selected_by(selector));
            self.0.insert(
                name.to_owned(),
                groups.iter().map(|it| it.service).collect(),
            );
            entries.push((
                selector.network,
                name.to_owned(),
                state.selector_with(selector, &groups),
            ));
        }
        entries
    }
}

fn by_namespace(groups: Vec<LabelGroup<'_>>) -> BTreeMap<&str, Vec<LabelGroup<'_>>> {
    let mut all: BTreeMap<&str, Vec<LabelGroup<'_>>> = BTreeMap::new();
    for group in groups {
        all.entry(group.namespace).or_default().push(group);
    }
    all
}

/// A new or changed entry of a [`SelectorTable`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SelectorDelta {
    /// The selector service without its members.
    selector: AssignedSelector,
    members: Vec<Splice<SelectorMember>>,
}

impl SelectorDelta {
    pub(super) fn between(old: &SelectorTable, new: &AssignedSelector) -> Self {
        let before = members_of(old, &new.name);
        Self {
            members: diff(before, &new.members, SelectorMember::key, Clone::clone),
            selector: AssignedSelector {
                name: new.name.clone(),
                namespace: new.namespace.clone(),
                aliases: new.aliases.clone(),
                external_name: new.external_name.clone(),
                ports: new.ports.clone(),
                members: Vec::new(),
                endpoints: new.endpoints.clone(),
                ..*new
            },
        }
    }

    pub(super) fn patch(self, old: &SelectorTable) -> Option<(String, Arc<AssignedSelector>)> {
        let mut selector = self.selector;
        selector.members = patch(members_of(old, &selector.name), self.members, Some)?;
        Some((selector.name.clone(), Arc::new(selector)))
    }
}

fn members_of<'a>(table: &'a SelectorTable, name: &str) -> &'a [SelectorMember] {
    table.get(name).map_or(&[], |it| &it.members)
}
