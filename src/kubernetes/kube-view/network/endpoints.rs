//! Endpoints and EndpointSlices, which are views of a selector service's members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::endpoints::{MANAGED_BY, SELECTOR_CONTROLLER, SERVICE_NAME};
use swarmr_kube_model::k8s;
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Document, SelectorService, State, Task};

use super::{mirror, service};
use crate::delta::{Delta, Key, covers};
use crate::json::{self, compact, computed, controlled_by, derived_uid, hash};
use crate::pod::find::{affected_tasks, is_withheld};
use crate::pod::swarm::protocol_name;

/// Kubernetes truncates an Endpoints object at this many addresses.
const ADDRESSES_MAX: usize = 1_000;
/// A slice holds one block of 2^9 addresses, so a pod never moves to another slice, and a slice
/// stays below the limit of 1,000 endpoints.
const BLOCK_BITS: u32 = 9;

#[derive(PartialEq)]
struct Member {
    address: Ipv4Addr,
    /// `None` for a manager behind the `kubernetes` Service.
    task: Option<TaskId>,
    node: NodeId,
    hostname: String,
    /// Whether it gets new connections.
    ready: bool,
    serving: bool,
    terminating: bool,
    /// Its target for each port of the Service.
    targets: Vec<Option<u16>>,
}

/// A Service whose endpoints are computed.
struct Backends<'a> {
    state: &'a State,
    document: &'a Document,
    native: &'a SelectorService,
    /// Ordered by address.
    members: Vec<Member>,
    node_names: BTreeMap<NodeId, String>,
}

impl<'a> Backends<'a> {
    fn of(state: &'a State, key: (&str, &str)) -> Option<Self> {
        let native = service::native(state, key)?;
        let document = json::document(state, Kind::Service, key.0, key.1)?;
        let mut members = if native.spec.api_server {
            managers(state, native)
        } else if !native.spec.selects_tasks() {
            return None;
        } else {
            pods(state, native)
        };
        members.retain(|it| it.targets.is_empty() || it.targets.iter().any(Option::is_some));
        members.sort_by_key(|it| (it.address, it.task));
        Some(Self {
            state,
            document,
            native,
            members,
            node_names: BTreeMap::new(),
        })
    }

    /// Takes the members of each slice, by its name. A Service without members has an empty slice.
    fn take_slices(&mut self) -> BTreeMap<String, Vec<Member>> {
        let mut groups: BTreeMap<_, Vec<Member>> = BTreeMap::new();
        if self.members.is_empty() {
            groups.insert((0, Vec::new()), Vec::new());
        }
        for member in self.members.drain(..) {
            let key = (
                member.address.to_bits() >> BLOCK_BITS,
                member.targets.clone(),
            );
            groups.entry(key).or_default().push(member);
        }
        let slices = groups.into_iter().map(|(key, members)| {
            let suffix = hash(&[&self.document.content.uid, &format!("{key:?}")]) >> 96;
            (format!("{}-{suffix:08x}", self.document.key.name), members)
        });
        slices.collect()
    }

    /// Returns an object with the Service's labels, and the Service itself.
    fn object(&self, kind: Kind, name: &str) -> (Value, Value) {
        let document = self.document;
        let mut service = self.document.json();
        let uid = derived_uid(&[&document.content.uid, kind.key(), name]);
        let key = (&*document.key.namespace, name);
        let mut object = computed(kind, key.0, key.1, &uid, document.meta.created_at);
        let mut editor = k8s::Object::edit(&mut object);
        editor
            .metadata()
            .labels()
            .set(k8s::Object::edit(&mut service).metadata().labels().take());
        if self.native.address.is_none() {
            editor
                .metadata()
                .labels()
                .insert("service.kubernetes.io/headless", "");
        }
        let declared = document
            .meta
            .version
            .max(self.state.documents_written(kind.key()));
        json::set_version(
            &mut object,
            declared.max(self.state.touched().assignments()),
        );
        (object, service)
    }

    fn ports(&self, service: &Value, targets: &[Option<u16>]) -> Value {
        let ports = self.native.spec.ports.iter().zip(targets);
        let ports = ports.filter_map(|(port, target)| {
            let mut declared = k8s::Service::new(service).spec().ports();
            let declared = declared.find(|it| it.name() == port.name);
            let port = json!({
                "name": port.name,
                "port": (*target)?,
                "protocol": protocol_name(port.protocol),
                "appProtocol": declared.and_then(|it| it.app_protocol()),
            });
            Some(compact(port, &[]))
        });
        ports.collect()
    }

    /// Returns the fields that both kinds have for an endpoint.
    fn endpoint(&mut self, member: &Member) -> Value {
        let state = self.state;
        let Some(task) = member.task.and_then(|id| state.task(id)) else {
            return json!({});
        };
        let node_name = self.node_names.entry(member.node).or_insert_with(|| {
            let node = state.node(member.node);
            node.map(|it| state.kubernetes_node_name(it))
                .unwrap_or_default()
        });
        let endpoint = json!({
            "hostname": member.hostname,
            "nodeName": node_name,
            "targetRef": {
                "kind": "Pod",
                "namespace": self.document.key.namespace,
                "name": state.pod_name(task),
                "uid": state.pod_uid(task),
            },
        });
        compact(endpoint, &[])
    }
}

fn pods(state: &State, native: &SelectorService) -> Vec<Member> {
    let assigned = state.assigned_selector(native).into_iter();
    let members = assigned.flat_map(|it| it.members).filter_map(|member| {
        let task = state.task(member.task).filter(|it| !is_withheld(it))?;
        let is_running = task.status.state == TaskState::Running;
        Some(Member {
            address: member.address,
            task: Some(member.task),
            node: member.node,
            hostname: member.hostname,
            ready: member.serving,
            serving: is_running && task.is_ready() && state.is_on_live_node(task),
            terminating: !task.is_wanted(),
            targets: member.targets,
        })
    });
    members.collect()
}

fn managers(state: &State, native: &SelectorService) -> Vec<Member> {
    let api = state.cluster().and_then(|it| it.spec.kubernetes_api());
    let managers = state.nodes().filter(|it| it.is_manager() && !it.is_down());
    let members = managers.map(|node| Member {
        address: match node.advertised_addresses()[0] {
            IpAddr::V4(address) => address,
            IpAddr::V6(_) => node.data_path_addr,
        },
        task: None,
        node: node.id,
        hostname: String::new(),
        ready: true,
        serving: true,
        terminating: false,
        targets: vec![api.map(|it| it.port); native.spec.ports.len()],
    });
    members.collect()
}

pub(crate) fn get(state: &State, key: (&str, &str)) -> Option<Value> {
    let mut backends = Backends::of(state, key)?;
    let (mut object, service) = backends.object(Kind::Endpoints, key.1);
    let mut endpoints = k8s::Endpoints::edit(&mut object);
    let mut metadata = endpoints.metadata();
    metadata
        .labels()
        .insert("endpoints.kubernetes.io/managed-by", "endpoint-controller");
    let mut members = std::mem::take(&mut backends.members);
    members.retain(|it| !it.terminating);
    if members.len() > ADDRESSES_MAX {
        members.sort_by_key(|it| !it.ready);
        members.truncate(ADDRESSES_MAX);
        metadata
            .annotations()
            .insert("endpoints.kubernetes.io/over-capacity", "truncated");
    }
    let mut subsets: BTreeMap<&[Option<u16>], Value> = BTreeMap::new();
    for member in &members {
        let mut address = backends.endpoint(member);
        k8s::EndpointAddress::edit(&mut address)
            .ip()
            .set(json!(member.address));
        let subset = subsets.entry(&member.targets).or_insert_with(|| {
            compact(
                json!({"ports": backends.ports(&service, &member.targets)}),
                &[],
            )
        });
        let mut subset = k8s::EndpointSubset::edit(subset);
        if member.ready {
            subset.addresses().push(address);
        } else {
            subset.not_ready_addresses().push(address);
        }
    }
    endpoints
        .subsets()
        .set_unless_empty(Value::from_iter(subsets.into_values()));
    Some(object)
}

pub(crate) fn slice(state: &State, (namespace, name): (&str, &str)) -> Option<Value> {
    let (owner, _) = name.rsplit_once('-')?;
    let Some(mut backends) = Backends::of(state, (namespace, owner)) else {
        return mirror::slices(state, namespace, owner).remove(name);
    };
    let members = backends.take_slices().remove(name)?;
    Some(render_slice(&mut backends, name, &members))
}

/// Returns the slices that are computed for a Service.
pub(crate) fn all_slices(state: &State, (namespace, service): &Key) -> Vec<Value> {
    let Some(mut backends) = Backends::of(state, (namespace, service)) else {
        return mirror::slices(state, namespace, service)
            .into_values()
            .collect();
    };
    let slices = backends.take_slices().into_iter();
    slices
        .map(|(name, members)| render_slice(&mut backends, &name, &members))
        .collect()
}

fn render_slice(backends: &mut Backends<'_>, name: &str, members: &[Member]) -> Value {
    let document = backends.document;
    let owner = document.key.name.as_str();
    let (mut object, service) = backends.object(Kind::EndpointSlice, name);
    let mut slice = k8s::EndpointSlice::edit(&mut object);
    let mut metadata = slice.metadata();
    metadata.generate_name().set(format!("{owner}-"));
    metadata.generation().set(1);
    metadata.owner_references().set(controlled_by(
        Kind::Service,
        owner,
        &backends.document.content.uid,
    ));
    metadata.labels().insert(SERVICE_NAME, owner);
    metadata.labels().insert(MANAGED_BY, SELECTOR_CONTROLLER);
    slice.address_type().set("IPv4");
    slice
        .ports()
        .set(backends.ports(&service, members.first().map_or(&[], |it| &it.targets)));
    // Clients dereference a port's name, which Kubernetes always sets in a slice.
    for port in slice.ports().json().as_array_mut().into_iter().flatten() {
        let name = k8s::EndpointPort::new(port).name().to_owned();
        k8s::SliceEndpointPort::edit(port).name().set(name);
    }
    let endpoints = members.iter().map(|member| {
        let mut endpoint = backends.endpoint(member);
        k8s::Endpoint::edit(&mut endpoint)
            .addresses()
            .set(json!([member.address]));
        k8s::Endpoint::edit(&mut endpoint).conditions().set(json!({
            "ready": member.ready,
            "serving": member.serving,
            "terminating": member.terminating,
        }));
        endpoint
    });
    slice.endpoints().set(Value::from_iter(endpoints));
    object
}

fn slices(state: &State, (namespace, name): &Key) -> BTreeMap<String, Vec<Member>> {
    let backends = Backends::of(state, (namespace, name));
    backends.map(|mut it| it.take_slices()).unwrap_or_default()
}

/// Returns the Services that changed themselves.
fn rewritten(delta: &Delta<'_>) -> BTreeSet<Key> {
    let natives = delta.selector_services().into_iter();
    let natives = natives.map(|(state, it)| service::key_of(state, it));
    natives
        .chain(delta.document_keys(Kind::Service.key()))
        .collect()
}

/// Returns the Services whose endpoints may have changed.
pub(crate) fn affected(delta: &Delta<'_>) -> BTreeSet<Key> {
    let mut affected = rewritten(delta);
    let mut tasks = affected_tasks(delta);
    let group = |(state, task): &(&State, &Task)| (state.index(), task.service);
    tasks.sort_by_key(group);
    for tasks in tasks.chunk_by(|one, other| group(one) == group(other)) {
        let (state, first) = tasks[0];
        let Some(owner) = state.service_or_departed(first.service) else {
            continue;
        };
        let selecting = state.selectors_that_may_select(owner).filter(|native| {
            native.spec.kubernetes
                && tasks
                    .iter()
                    .any(|(_, task)| state.selects(&native.spec.selector, task))
        });
        affected.extend(selecting.map(|native| service::key_of(state, native)));
    }
    if delta.changes_any_node() || delta.changes_cluster() {
        let apis = delta
            .after
            .selector_services()
            .filter(|native| native.spec.api_server);
        let keys = apis.map(|native| service::key_of(delta.after, native));
        affected.extend(keys.filter(|key| covers(delta.scope, &key.0)));
    }
    affected
}

pub(crate) fn affected_slices(delta: &Delta<'_>) -> Vec<Key> {
    let rewritten = rewritten(delta);
    let nodes = delta.nodes();
    let mut keys = Vec::new();
    let written = delta.document_keys(Kind::Endpoints.key());
    for (namespace, service) in rewritten.iter().chain(&written) {
        let mirrored = delta
            .states()
            .map(|it| mirror::slices(it, namespace, service));
        let names = mirrored.into_iter().flat_map(BTreeMap::into_keys);
        keys.extend(names.map(|name| (namespace.clone(), name)));
    }
    for service in affected(delta) {
        let [old, new] = delta.states().map(|state| slices(state, &service));
        let changed = old.iter().chain(&new).filter(|(name, members)| {
            rewritten.contains(&service)
                || old.get(*name) != new.get(*name)
                || members.iter().any(|it| nodes.contains(&it.node))
        });
        keys.extend(changed.map(|(name, _)| (service.0.clone(), name.clone())));
    }
    keys
}
