//! Asks the nodes for the [`SlotFacts`] of a release, and has them adopt its anonymous volumes.
//!
//! An image's volumes must be known before its first task. If no node has the image, one that could run the
//! task pulls it. That can take minutes, so a request only begins the pull, and the client asks again.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use swarmr_control::daemon::NodeRequestError;
use swarmr_control::releases::{Predecessor, SlotChange, SlotFacts};
use swarmr_control::request::RequestError;
use swarmr_control::status::name;
use swarmr_control::volumes::wait_for_report;
use swarmr_protocol::slot::{
    Adoption, AnonymousVolume, ContainerData, ImagePull, SlotRequest, SlotResponse,
};
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec, build, image};
use swarmr_state::assignment::SHORT_ID;
use swarmr_state::{Node, RegistryAuth, Service, State, Task};

use crate::context::Api;

/// Number of concurrent requests to nodes.
const CONCURRENCY: usize = 16;
/// Number of nodes that try in turn to pull an image.
const PULLERS: usize = 3;

/// The services of a release.
pub(super) struct Survey<'a> {
    pub(super) api: &'a Api,
    /// That of the whole cluster.
    pub(super) state: &'a State,
    pub(super) stack: &'a str,
    pub(super) specs: &'a [ServiceSpec],
    /// The registry credentials of services, by their names.
    pub(super) logins: &'a BTreeMap<String, RegistryAuth>,
    /// Whether a node pulls each new image that none has.
    pub(super) pulls: bool,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) facts: SlotFacts,
    /// The new images that no node has or pulls.
    pub(super) missing: Vec<String>,
    pub(super) pulling: Vec<String>,
    /// The pulls that have failed, with their remedies.
    pub(super) failures: Vec<String>,
}

/// A service that needs to know an image.
#[derive(Clone, Copy)]
struct ImageUser<'a> {
    spec: &'a ServiceSpec,
    is_new: bool,
}

impl<'a> Survey<'a> {
    pub(super) async fn run(&self) -> Findings {
        let mut findings = Findings::default();
        let images = self.images(&findings.facts);
        let mut lookups = Vec::new();
        for (image, user) in &images {
            lookups.push(self.look_up(image, *user));
        }
        for ((image, user), response) in images.iter().zip(concurrently(lookups).await) {
            let image = image.clone();
            match response {
                SlotResponse::ImageVolumes(paths) => {
                    findings.facts.images.insert(image, paths);
                }
                SlotResponse::Pulling => findings.pulling.push(image),
                SlotResponse::PullFailed(error) => findings.failures.push(format!(
                    "no node has image {image} of service {}, and it cannot be pulled ({error}); correct \
                     its name, build it, or store a login with \"swarmr registry login\"",
                    user.spec.name
                )),
                _ if user.is_new => findings.missing.push(image),
                _ => {}
            }
        }
        let mut requests = Vec::new();
        for spec in self.specs {
            let change = self.change(spec, &findings.facts);
            if let Some(service) = self.deployed(spec).filter(|_| change.needs_predecessors()) {
                for (task, container, id) in containers(self.state, service) {
                    requests.push(self.predecessor(change, task, container, id));
                }
            }
        }
        let predecessors = concurrently(requests).await;
        for (service, predecessor) in predecessors.into_iter().flatten() {
            let known = findings.facts.predecessors.entry(service);
            known.or_default().push(predecessor);
        }
        findings
    }

    fn deployed(&self, spec: &ServiceSpec) -> Option<&'a Service> {
        let service: &'a Service = self.state.service_named(&spec.name)?;
        let is_own = service.name().starts_with(&format!("{}_", self.stack));
        (is_own && service.spec.stack() == Some(self.stack)).then_some(service)
    }

    fn change<'b>(&self, spec: &'b ServiceSpec, facts: &'b SlotFacts) -> SlotChange<'b>
    where
        'a: 'b,
    {
        SlotChange {
            spec,
            deployed: self.deployed(spec).map(|it| &*it.spec),
            facts,
        }
    }

    /// Returns the images that the services run and will run.
    fn images(&self, facts: &SlotFacts) -> BTreeMap<String, ImageUser<'a>> {
        let namespace = self.state.namespace_of(&format!("{}_", self.stack));
        let is_restricted = self.api.caller.namespaces().is_some();
        let mut images = BTreeMap::new();
        for spec in self.specs {
            let change = self.change(spec, facts);
            for (container, image) in change.images() {
                let old = change.old_image(container);
                if let Some(old) = old {
                    let user = ImageUser {
                        spec,
                        is_new: false,
                    };
                    images.entry(old.to_owned()).or_insert(user);
                }
                // The release refuses these with a better message.
                let is_foreign = build::namespace_of(image).is_some_and(|it| it != namespace);
                let is_refused =
                    image::check_reference(image).is_err() || (is_restricted && is_foreign);
                if old != Some(image) && !is_refused {
                    images.insert(image.to_owned(), ImageUser { spec, is_new: true });
                }
            }
        }
        images
    }

    async fn look_up(&self, reference: &str, user: ImageUser<'a>) -> SlotResponse {
        let own = self.api.control.member().map(|(node, _)| node);
        let tasks = self.deployed(user.spec).into_iter();
        let running = tasks
            .flat_map(|service| self.state.tasks_of(service.id))
            .find(|task| task.is_wanted())
            .and_then(|task| task.node);
        let nearby = distinct([own, running].into_iter().flatten().collect());
        if let Some(found) = self.inspect(reference, nearby).await {
            return found;
        }
        let holders = self.api.control.image_holders(reference).await;
        let holders = Vec::from_iter(holders.iter().map(|it| it.node));
        if let Some(found) = self.inspect(reference, holders).await {
            return found;
        }
        if !self.pulls || !user.is_new {
            return SlotResponse::NoImage;
        }
        let eligible = self.api.control.eligible_nodes(self.state, user.spec);
        let mut pullers = Vec::from_iter(running);
        pullers.extend(own.filter(|node| eligible.contains(node)));
        pullers.extend(eligible.into_iter().take(PULLERS));
        let mut pullers = distinct(pullers);
        pullers.truncate(PULLERS);
        // This node can copy the image from one of an older release, which cannot be asked.
        pullers.extend(own);
        self.pull(reference, user.spec, distinct(pullers)).await
    }

    async fn inspect(&self, reference: &str, nodes: Vec<NodeId>) -> Option<SlotResponse> {
        for node in nodes {
            let request = SlotRequest::ImageVolumes {
                reference: reference.to_owned(),
                pull: None,
            };
            let response = ask(self.api, self.state, node, request).await;
            if let Ok(found @ SlotResponse::ImageVolumes(_)) = response {
                return Some(found);
            }
        }
        None
    }

    async fn pull(&self, reference: &str, spec: &ServiceSpec, nodes: Vec<NodeId>) -> SlotResponse {
        let registry = image::registry(reference);
        let deployed = self.deployed(spec);
        let sent = self.logins.get(&spec.name);
        let sent = sent.filter(|it| it.registry == registry).map(|it| &it.auth);
        let auth = sent.or_else(|| deployed?.logins.get(registry));
        let service = deployed.map_or(ServiceId::from_bits(0), |it| it.id);
        let logins = self.state.logins_of(service, registry, auth.cloned());
        let pull = ImagePull {
            service,
            logins: logins.into_iter().flatten().collect(),
        };
        let mut failure = None;
        let mut error = "no node answers".to_owned();
        for node in nodes {
            let request = SlotRequest::ImageVolumes {
                reference: reference.to_owned(),
                pull: Some(pull.clone()),
            };
            match ask(self.api, self.state, node, request).await {
                Ok(SlotResponse::PullFailed(reason)) => failure = failure.or(Some(reason)),
                Ok(response) => return response,
                Err(reason) => error = reason.to_string(),
            }
        }
        SlotResponse::PullFailed(failure.unwrap_or(error))
    }

    /// Also returns the name of the service.
    async fn predecessor(
        &self,
        change: SlotChange<'_>,
        task: &Task,
        container: String,
        id: String,
    ) -> Option<(String, Predecessor)> {
        let node = task.node?;
        let request = SlotRequest::Container(id.clone());
        let (data, error) = match ask(self.api, self.state, node, request).await {
            Ok(SlotResponse::Container(data)) => (data?, None),
            Ok(_) => return None,
            Err(error) => {
                let data = presumed_data(change, task, self.state.node(node)?, &container, &id);
                (data, Some(error.to_string()))
            }
        };
        let predecessor = Predecessor {
            slot: task.slot,
            container,
            node,
            data,
            error,
        };
        Some((change.spec.name.clone(), predecessor))
    }
}

/// Returns the containers of the tasks that fill a service's slots: each with its name and its ID.
fn containers<'a>(state: &'a State, service: &Service) -> Vec<(&'a Task, String, String)> {
    let mut containers = Vec::new();
    let mut slots = BTreeSet::new();
    let tasks = state.tasks_of(service.id);
    let mut tasks = Vec::from_iter(tasks.filter(|it| it.is_wanted() && !it.has_ended()));
    // While a slot has two, the one that has run longer has the data.
    tasks.sort_by_key(|task| task.meta.created_at);
    for task in tasks {
        let task: &'a Task = task;
        let Some(status) = task.status.container.as_deref() else {
            continue;
        };
        let main = status.id.to_string();
        if task.running_since.is_none() || main.is_empty() || !slots.insert(task.slot) {
            continue;
        }
        containers.push((task, String::new(), main));
        for other in status.detail.iter().flat_map(|it| &it.containers) {
            let id = other.id.to_string();
            if matches!(other.role, ContainerRole::Sidecar | ContainerRole::Peer) && !id.is_empty()
            {
                containers.push((task, other.name.clone(), id));
            }
        }
    }
    containers
}

/// Returns what the state shows of a container whose node cannot be asked. Any volume may have data.
fn presumed_data(
    change: SlotChange<'_>,
    task: &Task,
    node: &Node,
    container: &str,
    id: &str,
) -> ContainerData {
    let known = change.old_anonymous_volumes().into_iter();
    let known = known.filter(|at| at.container == container);
    let mut paths = BTreeSet::from_iter(known.map(|at| at.path));
    // The engine names a container after its ID, or after that of its sandbox.
    let has_sandbox = change.deployed.is_some_and(ServiceSpec::needs_sandbox);
    let mut hostname = String::new();
    if !has_sandbox {
        hostname.extend(id.chars().take(SHORT_ID));
        let reported = node.description.anonymous_volumes.iter();
        let reported = reported.filter(|(service, _)| *service == task.service);
        paths.extend(reported.map(|(_, path)| path.clone()));
    }
    let volumes = paths.iter().map(|path| AnonymousVolume {
        name: String::new(),
        path: path.clone(),
        is_empty: false,
    });
    ContainerData {
        hostname,
        anonymous_volumes: volumes.collect(),
        image_volumes: Vec::from_iter(paths),
    }
}

/// Returns once the cluster knows where the volumes are, so that it places the new tasks there.
pub(super) async fn adopt(
    api: &Api,
    state: &State,
    adoptions: &[(NodeId, Adoption)],
) -> Result<(), RequestError> {
    let failed = |node: NodeId, adoption: &Adoption, reason: &str| {
        RequestError::Conflict(format!(
            "node {} has not taken the data of a running task into volume {}: {reason}; the services were \
             not changed, so try again",
            state.node(node).map_or("", |it| name(it)),
            adoption.to
        ))
    };
    for (node, adoption) in adoptions {
        let adopted = ask(api, state, *node, SlotRequest::Adopt(adoption.clone())).await;
        adopted.map_err(|error| failed(*node, adoption, &error.to_string()))?;
    }
    let unlisted = |state: &State| {
        let mut all = adoptions.iter();
        all.position(|(node, it)| !state.volume_holders(&it.to).contains(node))
    };
    wait_for_report(api, |state| unlisted(state).is_none()).await;
    match unlisted(&api.control.local_state()).map(|index| &adoptions[index]) {
        Some((node, adoption)) => Err(failed(*node, adoption, "it does not list the volume yet")),
        None => Ok(()),
    }
}

async fn ask(
    api: &Api,
    state: &State,
    node: NodeId,
    request: SlotRequest,
) -> Result<SlotResponse, NodeRequestError> {
    match state.node(node) {
        Some(node) => api.control.slots().ask(node, request).await,
        None => Err(NodeRequestError::new("it is not in the cluster")),
    }
}

async fn concurrently<T>(requests: Vec<impl Future<Output = T>>) -> Vec<T> {
    let responses = futures::stream::iter(requests).buffered(CONCURRENCY);
    responses.collect().await
}

fn distinct(mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    let mut seen = BTreeSet::new();
    nodes.retain(|node| seen.insert(*node));
    nodes
}
