//! Finding the services that a selector may match, and the selectors that may match a service.
//!
//! Selectors form a trie of the labels that they require. Filing each under one label would not do,
//! because applications share most of theirs.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::selector::{LabelSelector, Operator};
use swarmr_spec::service::Labels;
use swarmr_spec::{ServiceId, TaskId};

use super::inverted_index::{InvertedIndex, Term};
use super::lookup::Key;
use crate::objects::task_labels::shared_part;
use crate::{NetworkPolicy, SelectorService, Service, State, Task};

impl State {
    /// Returns a superset of the services in a namespace with a spec or a task that `selector`
    /// matches, ordered by ID. It includes removed services.
    pub fn services_that_may_match<'a>(
        &'a self,
        namespace: &str,
        selector: &LabelSelector,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let exact = selector.match_labels.iter();
        let exact = exact.map(|(key, value)| (key, std::slice::from_ref(value)));
        let listed = selector
            .match_expressions
            .iter()
            .filter(|requirement| requirement.operator == Operator::In)
            .map(|requirement| (&requirement.key, requirement.values.as_slice()));
        let lists = exact.chain(listed).filter_map(|(key, values)| {
            let labels: Option<Vec<Term>> =
                values.iter().map(|value| label_term(key, value)).collect();
            Some(
                labels?
                    .into_iter()
                    .flat_map(move |label| self.services_labelled(namespace, label)),
            )
        });
        let mut services = match shortest(lists) {
            Some(ids) => self.distinct_services(ids),
            None => self.services_and_departed_in(namespace),
        };
        services.retain(|service| self.namespace_of(service.name()) == namespace);
        services.into_iter()
    }

    fn services_labelled(&self, namespace: &str, label: Term) -> impl Iterator<Item = ServiceId> {
        let by_spec = self
            .lookups
            .services
            .get(Term::of(Key::Label(namespace, label)));
        let tasks = self.lookups.labelled_tasks.get(label);
        by_spec
            .copied()
            .chain(tasks.filter_map(|id| Some(self.task(*id)?.service)))
    }

    /// Returns a superset of the selector services that select a spec or a task of a service. They
    /// are in its namespace, and ordered by name.
    pub fn selectors_that_may_select<'a>(
        &'a self,
        service: &Service,
    ) -> impl Iterator<Item = &'a Arc<SelectorService>> + use<'a> {
        let labels = || self.all_label_terms(service);
        let names = self.search_trie(
            &self.lookups.selectors,
            self.namespace_of(service.name()),
            labels,
        );
        names
            .into_iter()
            .filter_map(|name| self.selector_service(name))
    }

    /// Like [`Self::selectors_that_may_select`], for one task.
    pub fn selectors_that_may_select_task<'a>(
        &'a self,
        task: &Task,
    ) -> impl Iterator<Item = &'a Arc<SelectorService>> + use<'a> {
        let labels = || label_terms(&self.pod_labels(task));
        let names = self.search_trie(
            &self.lookups.selectors,
            self.namespace_of_service(task.service),
            labels,
        );
        names
            .into_iter()
            .filter_map(|name| self.selector_service(name))
    }

    /// Like [`Self::selectors_that_may_select`], for the selectors of policies, but not of their peers.
    pub fn policies_that_may_select<'a>(
        &'a self,
        service: &Service,
    ) -> impl Iterator<Item = &'a Arc<NetworkPolicy>> + use<'a> {
        let labels = || self.all_label_terms(service);
        let names = self.search_trie(
            &self.lookups.policies,
            self.namespace_of(service.name()),
            labels,
        );
        names
            .into_iter()
            .filter_map(|name| self.network_policy(name))
    }

    /// Returns the names of a namespace's objects whose selectors require only these labels.
    fn search_trie<'a>(
        &self,
        index: &'a InvertedIndex<Arc<str>>,
        namespace: &str,
        labels: impl FnOnce() -> BTreeSet<Term>,
    ) -> BTreeSet<&'a str> {
        let root = Term::of(Key::Namespace(namespace));
        if !index.contains(root) {
            return BTreeSet::new();
        }
        let mut reached = vec![root];
        for label in labels() {
            let children = reached
                .iter()
                .map(|parent| Term::of(Key::Branch(*parent, label)));
            let children: Vec<Term> = children.filter(|child| index.contains(*child)).collect();
            reached.extend(children);
        }
        reached
            .into_iter()
            .flat_map(|node| index.get(Term::of(Key::Leaf(node))))
            .map(|name| &**name)
            .filter(|name| self.namespace_of(name) == namespace)
            .collect()
    }

    pub(super) fn spec_label_terms(&self, service: &Service) -> BTreeSet<Term> {
        let mut terms = BTreeSet::new();
        for spec in service.specs.values() {
            let labels = self.spec_labels(&service.spec, spec);
            terms.extend(label_terms(&labels.all()));
            if spec.is_workload() {
                terms.extend(label_terms(&labels.in_first_slot().all()));
            }
        }
        terms
    }

    fn all_label_terms(&self, service: &Service) -> BTreeSet<Term> {
        let mut terms = self.spec_label_terms(service);
        if !self.task_metadata.is_empty() {
            terms.extend(
                self.tasks_of(service.id)
                    .flat_map(|task| self.added_label_terms(task.id)),
            );
        }
        terms
    }

    fn added_label_terms(&self, id: TaskId) -> BTreeSet<Term> {
        let labels = self
            .task_metadata(id)
            .into_iter()
            .flat_map(|metadata| &metadata.labels);
        labels
            .filter_map(|(key, value)| label_term(key, value.as_deref()?))
            .collect()
    }

    /// Updates the index after the metadata of a task was changed or removed.
    pub(crate) fn index_task_labels(&mut self, id: TaskId) {
        let terms = self.added_label_terms(id);
        self.lookups_mut().labelled_tasks.set(id, terms);
    }
}

/// Returns a selector's path through the trie.
pub(super) fn selector_terms(namespace: &str, selector: &LabelSelector) -> BTreeSet<Term> {
    let mut labels = label_terms(&selector.match_labels);
    for requirement in &selector.match_expressions {
        if let (Operator::In, [value]) = (requirement.operator, requirement.values.as_slice()) {
            labels.extend(label_term(&requirement.key, value));
        }
    }
    let mut node = Term::of(Key::Namespace(namespace));
    let mut terms = BTreeSet::from([node]);
    for label in labels {
        node = Term::of(Key::Branch(node, label));
        terms.insert(node);
    }
    terms.insert(Term::of(Key::Leaf(node)));
    terms
}

fn label_term(key: &str, value: &str) -> Option<Term> {
    Some(Term::of((key, shared_part(key, value)?)))
}

fn label_terms(labels: &Labels) -> BTreeSet<Term> {
    let terms = labels
        .iter()
        .filter_map(|(key, value)| label_term(key, value));
    terms.collect()
}

/// Returns the shortest list, and reads no more than that of the others.
fn shortest<T>(lists: impl Iterator<Item = impl Iterator<Item = T>>) -> Option<Vec<T>> {
    let mut lists: Vec<_> = lists.map(|rest| (Vec::new(), rest)).collect();
    if lists.is_empty() {
        return None;
    }
    loop {
        for (read, rest) in &mut lists {
            match rest.next() {
                Some(item) => read.push(item),
                None => return Some(std::mem::take(read)),
            }
        }
    }
}
