//! Compares what the indexes find with a scan of the tables.

use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::selector::LabelSelector;

use crate::objects::namespace::prefix_of;
use crate::store::namespace_index::with_prefix;
use crate::{Service, State};

pub(in crate::tests) fn assert_lookups_match_scans(state: &State) {
    for namespace in state.namespaces() {
        assert_counts(state, namespace.name());
    }
    for service in state.services_and_departed() {
        assert_selection(state, service);
        assert_references(state, service);
    }
    assert_eq!(
        state.ingress(),
        state.networks().find(|network| network.spec.ingress)
    );
    for network in state.all_networks() {
        let id = network.id();
        assert_eq!(state.find_any_network(network.name()).unwrap().id(), id);
        let selectors = state
            .selector_services()
            .filter(|selector| selector.network == id);
        assert!(selectors.eq(state.selector_services_on(id)));
    }
    for node in state.nodes() {
        let name = state.kubernetes_node_name(node);
        let first = state
            .nodes()
            .find(|other| state.kubernetes_node_name(other) == name);
        assert_eq!(state.kubernetes_node(&name), first);
    }
}

fn assert_counts(state: &State, namespace: &str) {
    let mut objects: Vec<(QuotaResource, String)> = Vec::new();
    let mut add = |resource: QuotaResource, name: &str, count: usize| {
        objects.extend(std::iter::repeat_n((resource, name.to_owned()), count));
    };
    let mut volumes: Vec<String> = state
        .volume_names()
        .into_iter()
        .map(str::to_owned)
        .collect();
    for service in state.services() {
        add(QuotaResource::Services, service.name(), 1);
        add(
            QuotaResource::PublishedPorts,
            service.name(),
            service.spec.ports().len(),
        );
        volumes.extend(state.planned_volumes(service.id, &service.spec));
    }
    volumes.sort();
    volumes.dedup();
    for volume in &volumes {
        add(QuotaResource::Volumes, volume, 1);
    }
    for selector in state.selector_services() {
        add(
            QuotaResource::PublishedPorts,
            selector.name(),
            selector.published_ports().count(),
        );
    }
    for secret in state.secrets() {
        add(QuotaResource::Secrets, &secret.spec.name, 1);
    }
    for config in state.configs() {
        add(QuotaResource::Configs, &config.spec.name, 1);
    }
    for network in state.networks().filter(|network| !network.spec.ingress) {
        add(QuotaResource::Networks, network.name(), 1);
    }
    for network in state.local_networks() {
        add(QuotaResource::Networks, network.name(), 1);
    }
    objects.retain(|(_, name)| state.namespace_of(name) == namespace);
    let usage = state.namespace_usage(namespace);
    for resource in QuotaResource::ALL {
        let count = objects.iter().filter(|object| object.0 == resource).count();
        let expected = usage.amount(resource).unwrap_or(count as i64);
        assert_eq!(
            state.quota_used(namespace, resource),
            expected,
            "{resource} in {namespace}"
        );
    }
}

fn assert_selection(state: &State, service: &Service) {
    let namespace = state.namespace_of(service.name());
    let is_found = |selector: &LabelSelector| {
        state
            .services_that_may_match(namespace, selector)
            .any(|found| found.id == service.id)
    };
    let matches = |name: &str, selector: &LabelSelector| {
        state.namespace_of(name) == namespace
            && state
                .possible_labels(service)
                .any(|labels| labels.satisfy(selector))
    };
    for selector in state.selector_services() {
        if selector.spec.selects_tasks() && matches(selector.name(), &selector.spec.selector) {
            assert!(is_found(&selector.spec.selector));
            assert!(
                state
                    .selectors_that_may_select(service)
                    .any(|found| found == selector)
            );
        }
    }
    for policy in state.network_policies() {
        if matches(policy.name(), &policy.spec.selector) {
            assert!(
                state
                    .policies_that_may_select(service)
                    .any(|found| found == policy)
            );
        }
    }
    for task in state.tasks_of(service.id) {
        assert!(is_found(&LabelSelector {
            match_labels: state.pod_labels(task),
            ..LabelSelector::default()
        }));
        let is_published = state.selector_services().any(|selector| {
            selector.spec.publish_not_ready
                && state.namespace_of(selector.name()) == namespace
                && state.selects(&selector.spec.selector, task)
        });
        assert_eq!(state.is_published_before_ready(task), is_published);
    }
}

fn assert_references(state: &State, service: &Service) {
    let namespace = state.namespace_of(service.name());
    let mut results = vec![state.services_and_departed_in(namespace)];
    for network in state.all_networks_of(&service.spec) {
        results.push(state.possible_network_users(network));
    }
    for task in state.tasks_of(service.id) {
        results.push(state.services_that_may_own_pod(namespace, &state.pod_name(task)));
        for used in state.task_volumes(task) {
            results.push(state.possible_volume_users(&used.name));
        }
    }
    for result in results {
        assert!(
            result.iter().any(|found| found.id == service.id),
            "{service:?}"
        );
    }
}

#[test]
fn namespace_prefixes_are_found_in_any_case() {
    let names = [
        "A-B_1", "A-b_2", "A_3", "a-B_4", "a-b", "a-b_5", "a-b_6_7", "a-bc_8", "a_b_9",
    ];
    let table: imbl::OrdMap<String, ()> = names.iter().map(|name| (name.to_string(), ())).collect();
    for namespace in ["a-b", "a", "b"] {
        let found = with_prefix(&table, namespace)
            .into_iter()
            .map(|(name, ())| name.as_str());
        let expected = names
            .into_iter()
            .filter(|name| prefix_of(name).as_deref() == Some(namespace));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}
