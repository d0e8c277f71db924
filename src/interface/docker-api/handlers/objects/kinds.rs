//! The differences between the handlers of namespaces, selector services and network policies.

use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::{namespace, network_policy, selector};
use swarmr_control::references::resolve_selector_network;
use swarmr_http_server::error::ApiError;
use swarmr_spec::namespace::{NamespaceSpec, QuotaResource};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::{LabelSelector, SelectorServiceSpec};
use swarmr_spec::service::Labels;
use swarmr_spec::validate::{
    Problem, validate_namespace, validate_network_policy, validate_selector_service,
};
use swarmr_state::{Op, State, Task};

use super::ObjectSpec;

impl ObjectSpec for NamespaceSpec {
    const KIND: ObjectKind = ObjectKind::Namespace;
    type Rendered = namespace::Namespace;

    fn name(&self) -> &str {
        &self.name
    }

    fn labels(&self) -> &Labels {
        &self.labels
    }

    fn validate(&self) -> Vec<Problem> {
        validate_namespace(self)
    }

    fn exists(state: &State, name: &str) -> bool {
        state.namespace(name).is_some()
    }

    fn render(state: &State, is_wanted: impl Fn(&Self) -> bool) -> Vec<Self::Rendered> {
        let matching = state.namespaces().filter(|it| is_wanted(&it.spec));
        matching.map(|it| namespace::render(it, state)).collect()
    }

    fn resolve(&mut self, state: &State) -> Result<Vec<String>, ApiError> {
        let shared = self.shared_networks.iter();
        let missing = shared.filter(|name| state.find_any_network(name).is_err());
        let missing = missing.map(|name| format!("the shared network {name} does not exist yet"));
        let exceeded = QuotaResource::ALL.into_iter().filter_map(|resource| {
            let limit = self.quota.limit(resource)?;
            let used = state.quota_used(&self.name, resource);
            (used > limit).then(|| {
                format!(
                    "the namespace already exceeds its quota for {resource}: it uses {} of {}; nothing is stopped \
                     or removed, but it gets no more",
                    resource.format(used),
                    resource.format(limit)
                )
            })
        });
        Ok(missing.chain(exceeded).collect())
    }

    fn write(self, version: Option<u64>) -> Op {
        let spec = Box::new(self);
        Op::WriteNamespace { version, spec }
    }

    fn remove(name: String) -> Op {
        Op::RemoveNamespace { name }
    }
}

impl ObjectSpec for SelectorServiceSpec {
    const KIND: ObjectKind = ObjectKind::SelectorService;
    type Rendered = selector::SelectorService;

    fn name(&self) -> &str {
        &self.name
    }

    fn labels(&self) -> &Labels {
        &self.labels
    }

    fn validate(&self) -> Vec<Problem> {
        validate_selector_service(self)
    }

    fn exists(state: &State, name: &str) -> bool {
        state.selector_service(name).is_some()
    }

    fn render(state: &State, is_wanted: impl Fn(&Self) -> bool) -> Vec<Self::Rendered> {
        let matching = state.selector_services().filter(|it| is_wanted(&it.spec));
        matching.map(|it| selector::render(it, state)).collect()
    }

    fn resolve(&mut self, state: &State) -> Result<Vec<String>, ApiError> {
        let (network, network_name) = resolve_selector_network(self, state)?;
        let is_member = |task: &Task| {
            task.is_serving() && task.attachments.iter().any(|it| it.network == network)
        };
        let has_member = selected(state, &self.name, &self.selector).any(is_member);
        let warning = (!has_member && !self.publish_not_ready).then(|| {
            format!(
                "no ready task on network {} matches the selector {}, so connections to {} fail until one does",
                network_name,
                self.selector,
                self.name
            )
        });
        Ok(Vec::from_iter(warning))
    }

    fn write(self, version: Option<u64>) -> Op {
        let spec = Box::new(self);
        Op::WriteSelectorService { version, spec }
    }

    fn remove(name: String) -> Op {
        Op::RemoveSelectorService { name }
    }
}

impl ObjectSpec for NetworkPolicySpec {
    const KIND: ObjectKind = ObjectKind::NetworkPolicy;
    type Rendered = network_policy::NetworkPolicy;

    fn name(&self) -> &str {
        &self.name
    }

    fn labels(&self) -> &Labels {
        &self.labels
    }

    fn validate(&self) -> Vec<Problem> {
        validate_network_policy(self)
    }

    fn exists(state: &State, name: &str) -> bool {
        state.network_policy(name).is_some()
    }

    fn render(state: &State, is_wanted: impl Fn(&Self) -> bool) -> Vec<Self::Rendered> {
        let matching = state.network_policies().filter(|it| is_wanted(&it.spec));
        network_policy::render_all(matching.map(|it| &**it), state)
    }

    /// A policy is often created before the services that it protects, so it is no mistake if it
    /// selects nothing.
    fn resolve(&mut self, _: &State) -> Result<Vec<String>, ApiError> {
        Ok(Vec::new())
    }

    fn write(self, version: Option<u64>) -> Op {
        let spec = Box::new(self);
        Op::WriteNetworkPolicy { version, spec }
    }

    fn remove(name: String) -> Op {
        Op::RemoveNetworkPolicy { name }
    }
}

/// Returns the tasks that a selector of the object `name` matches in that object's namespace.
fn selected<'a>(
    state: &'a State,
    name: &'a str,
    selector: &'a LabelSelector,
) -> impl Iterator<Item = &'a Task> {
    let namespace = state.namespace_of(name);
    let services = state.services();
    let services = services.filter(move |it| state.namespace_of(it.name()) == namespace);
    let tasks = services.flat_map(|service| state.tasks_of(service.id));
    let tasks = tasks.map(|task| &**task);
    tasks.filter(|task| state.selects(selector, task))
}
