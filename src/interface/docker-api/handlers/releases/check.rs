//! The check before a rollback, so that it does not stop halfway: permissions, conflicts, and the secrets,
//! configs, networks and images that the release needs.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use swarmr_control::{admission, compute, status};
use swarmr_http_server::error::ApiError;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{ServiceId, ServiceSpec, build};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::release::Release;
use swarmr_state::{Command, Op, State};

use crate::context::Api;
use crate::handlers::images::check_obtainable;

/// Number of images that are looked up concurrently.
const CONCURRENCY: usize = 8;

pub(super) struct Checker<'a> {
    pub(super) api: &'a Api,
    /// What the caller may see of `unrestricted`.
    pub(super) state: &'a State,
    pub(super) unrestricted: &'a State,
    pub(super) stack: &'a str,
    pub(super) release: &'a Release,
}

impl Checker<'_> {
    pub(super) async fn problems(&self) -> Vec<String> {
        let mut problems = compute::run(|| self.state_problems()).await;
        // Only a caller who may run the images gets to query the nodes and registries for them.
        // The fake engine has neither images nor a registry.
        if problems.is_empty() && !self.api.engine.is_fake() {
            problems = self.image_problems().await;
        }
        problems
    }

    fn state_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for released in &self.release.services {
            let spec = self.state.restorable_spec(self.release, &released.spec);
            let missing = self.missing_objects(&spec);
            let name = &released.spec.name;
            for object in &missing {
                problems.push(format!(
                    "service {name} needs {object}, which was removed: create it again, with the label \
                     {STACK_LABEL}={} if it was the stack's own",
                    self.stack
                ));
            }
            if missing.is_empty()
                && let Err(error) = self.try_service(spec)
            {
                problems.push(format!("service {name}: {}", error.body.message));
            }
        }
        for selector in &self.release.selector_services {
            if let Some(network) = self.missing_network(&selector.network) {
                problems.push(format!(
                    "selector service {} needs {network}, which was removed: create it again",
                    selector.name
                ));
            }
        }
        for service in self.state.stack_services(self.stack) {
            if self.release.service(service.name()).is_none()
                && let Err(error) = self.api.authorize(&Op::RemoveService { id: service.id })
            {
                problems.push(format!("cannot remove service {}: {error}", service.name()));
            }
        }
        problems
    }

    /// Describes the networks, secrets and configs of a spec that do not exist.
    fn missing_objects(&self, spec: &ServiceSpec) -> BTreeSet<String> {
        let networks = spec.networks().iter();
        let networks = networks.filter_map(|it| self.missing_network(&it.target));
        let files = spec
            .files()
            .filter(|it| self.state.newest_file_id(it.kind, &it.name).is_none())
            .map(|it| format!("{} {}", it.kind.word(), it.name));
        let by_name = status::missing_references(self.state, spec);
        networks.chain(files).chain(by_name).collect()
    }

    /// Takes a name or an ID. Networks of the nodes, such as `host`, are not in the release.
    fn missing_network(&self, target: &str) -> Option<String> {
        let mut networks = self.release.networks.iter();
        let (_, name) = networks.find(|(id, name)| *id == target || *name == target)?;
        let is_gone = self.state.find_any_network(name).is_err();
        is_gone.then(|| format!("network {name}"))
    }

    /// Checks that the write which restores a service would be accepted.
    fn try_service(&self, mut spec: ServiceSpec) -> Result<(), ApiError> {
        admission::service::resolve_networks(&mut spec, self.state)?;
        let name = spec.name.clone();
        let op = match self.state.service_named(&name) {
            Some(service) if *service.spec == spec => return Ok(()),
            Some(service) => Op::UpdateService {
                id: service.id,
                version: service.meta.version,
                change: Box::new(ServiceChange::Spec(spec)),
                login: None,
            },
            None => Op::CreateService {
                id: ServiceId::from_bits(self.api.control.fresh_id()),
                spec: Box::new(spec),
                login: None,
            },
        };
        self.api.authorize(&op)?;
        // The rest of the stack may hold a port, route or name that the rollback frees first.
        self.api
            .try_out(self.unrestricted, &op)
            .or_else(|_| self.api.try_out(&self.without_rest_of_stack(&name), &op))?;
        Ok(())
    }

    fn without_rest_of_stack(&self, service: &str) -> State {
        let services = self.state.stack_services(self.stack);
        let services = services.filter(|it| it.name() != service);
        let selectors = self.state.selector_services().filter(|selector| {
            let stack = selector.spec.labels.get(STACK_LABEL);
            stack.is_some_and(|it| it == self.stack)
        });
        let removals = services
            .map(|it| Op::RemoveService { id: it.id })
            .chain(selectors.map(|it| Op::RemoveSelectorService {
                name: it.name().to_owned(),
            }));
        let mut state = self.unrestricted.clone();
        let at = state.to_steady_time(state.clock());
        for op in removals {
            state.apply(state.index() + 1, Command::new(at, op));
        }
        state
    }

    /// Looks up the images that the rollback would bring back.
    async fn image_problems(&self) -> Vec<String> {
        let mut images: BTreeSet<String> = BTreeSet::new();
        for released in &self.release.services {
            let current = self.state.service_named(&released.spec.name);
            let is_in_use =
                |image: &str| current.is_some_and(|it| it.spec.images().any(|it| it == image));
            let needed = released.spec.images().filter(|image| !is_in_use(image));
            images.extend(needed.map(str::to_owned));
        }
        let results = futures::stream::iter(images)
            .map(|image| async move {
                let error = check_obtainable(self.api, &image).await.err()?;
                let pull_failure = if build::is_internal(&image) {
                    String::new()
                } else {
                    format!(", and it cannot be pulled ({})", error.body.message.trim())
                };
                Some(format!(
                    "no reachable node has image {image}{pull_failure}: start a node that has it, or \
                     deploy that release's commit again"
                ))
            })
            .buffered(CONCURRENCY);
        let results: Vec<Option<String>> = results.collect().await;
        results.into_iter().flatten().collect()
    }
}
