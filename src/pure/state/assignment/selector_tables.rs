//! The selector services of all networks, kept up to date, and the differences between two versions
//! of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{NetworkId, ServiceId};

use super::selectors::{AssignedSelector, SelectorMember};
use super::splice::{Splice, diff, patch};
use crate::{SelectorService, State, Table};

/// The selector services of one network, by name.
pub(super) type SelectorTable = Table<String, AssignedSelector>;

/// For each service, the names of the selector services that may have selected its tasks so far.
#[derive(Debug, Default)]
pub(super) struct SelectorCache(BTreeMap<ServiceId, BTreeSet<String>>);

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
        let mut due: BTreeSet<String> = BTreeSet::new();
        for id in services {
            due.extend(self.0.remove(id).into_iter().flatten());
            if let Some(service) = state.service(*id) {
                due.extend(
                    state
                        .selectors_that_may_select(service)
                        .map(|selector| selector.name().to_owned()),
                );
            }
        }
        for (before, after) in state.changed_selector_services(old) {
            due.extend(after.map(|selector| selector.name().to_owned()));
            let Some(before) = before else { continue };
            for id in candidates(state, before) {
                if let Some(names) = self.0.get_mut(&id) {
                    names.remove(before.name());
                }
            }
            if after.is_none_or(|it| it.network != before.network) {
                entries.push((before.network, before.name().to_owned(), None));
            }
        }
        for name in due {
            let Some(selector) = state.selector_service(&name) else {
                continue;
            };
            for id in candidates(state, selector) {
                self.0.entry(id).or_default().insert(name.clone());
            }
            entries.push((selector.network, name, state.assigned_selector(selector)));
        }
        entries
    }
}

fn candidates(state: &State, selector: &SelectorService) -> Vec<ServiceId> {
    if !selector.spec.selects_tasks() {
        return Vec::new();
    }
    state
        .services_that_may_match(state.namespace_of(selector.name()), &selector.spec.selector)
        .map(|service| service.id)
        .collect()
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
