//! Nodes and their Leases.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, VERSION, time};
use swarmr_spec::constraint::canonical_architecture;
use swarmr_spec::service::Labels;
use swarmr_spec::taint::Taint;
use swarmr_spec::{Availability, kubernetes};
use swarmr_state::objects::condition::Impairment;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::quota::generic_amount;
use swarmr_state::{Document, Node, State};

use crate::delta::{Delta, Key, covers};
use crate::json::{self, compact, computed, condition, condition_status, derived_uid, stamp};

const LEASE_NAMESPACE: &str = "kube-node-lease";

pub(crate) fn labels(node: &Node, name: &str) -> Labels {
    let mut labels = node.spec.labels.clone();
    labels.retain(|key, value| Taint::from_label(key, value).is_none());
    let description = &node.description;
    let role = ("node-role.kubernetes.io/control-plane", "");
    let computed = [
        ("kubernetes.io/hostname", name),
        ("kubernetes.io/os", &description.os),
        (
            "kubernetes.io/arch",
            canonical_architecture(&description.architecture),
        ),
    ];
    let computed = computed
        .into_iter()
        .chain(node.is_manager().then_some(role));
    labels.extend(computed.map(|(key, value)| (key.to_owned(), value.to_owned())));
    labels
}

pub(crate) fn get(state: &State, name: &str, document: Option<&Document>) -> Option<Value> {
    let node = state.kubernetes_node(name)?;
    let uid = kubernetes::uid(node.id.bits());
    let mut object = document.map_or_else(
        || computed(Kind::Node, "", name, &uid, node.meta.created_at),
        Document::json,
    );
    let mut editor = k8s::Node::edit(&mut object);
    editor.metadata().labels().set(json!(labels(node, name)));
    let taints = node.spec.taints().map(|it| {
        compact(
            json!({"key": it.key, "value": it.value, "effect": it.effect.name()}),
            &[],
        )
    });
    if !editor.spec().json().is_object() {
        editor.spec().set(json!({}));
    }
    let is_cordoned = node.spec.availability != Availability::Active;
    editor.spec().unschedulable().set_unless_empty(is_cordoned);
    editor
        .spec()
        .taints()
        .set_unless_empty(Value::from_iter(taints));
    editor.status().set(status(node, name, kubelet_port(state)));
    let written = document.map_or(0, |it| it.meta.version);
    json::set_version(&mut object, written.max(node.meta.version));
    Some(object)
}

/// The API itself serves the nodes' metrics.
fn kubelet_port(state: &State) -> u16 {
    let api = state
        .cluster()
        .and_then(|cluster| cluster.spec.kubernetes_api());
    api.map_or(0, |api| api.port)
}

fn status(node: &Node, name: &str, kubelet_port: u16) -> Value {
    let description = &node.description;
    let mut capacity = json!({
        "cpu": json::cpu(description.nano_cpus),
        "memory": json::bytes(description.memory_bytes),
    });
    for resource in &description.generic_resources {
        let (kind, amount) = generic_amount(resource);
        let known = json::text(&capacity[kind]).parse::<i64>().unwrap_or(0);
        if !["cpu", "memory"].contains(&kind) {
            capacity[kind] = known.saturating_add(amount).to_string().into();
        }
    }
    let (status, why) = match node.status.state {
        NodeState::Ready if node.goes_down() => ("False", ("KubeletNotReady", node.reason())),
        NodeState::Ready if description.condition.has(Impairment::EngineDown) => {
            ("False", ("KubeletNotReady", "container runtime is down"))
        }
        NodeState::Ready => ("True", ("KubeletReady", "the node is ready")),
        NodeState::Unknown | NodeState::Down => ("Unknown", ("NodeStatusUnknown", node.reason())),
    };
    let problems = &description.condition;
    let joined_at = node.meta.created_at;
    let low_disk = problems.low_disks.first().map(|it| &it.path);
    let low_disk = low_disk.or(problems.shortage.as_ref().map(|it| &it.path));
    let disk = match low_disk {
        Some(path) => ("KubeletHasDiskPressure", path.as_str()),
        None => ("KubeletHasNoDiskPressure", ""),
    };
    let memory = if problems.memory_pressure {
        ("KubeletHasInsufficientMemory", "little memory is available")
    } else {
        ("KubeletHasSufficientMemory", "")
    };
    let ready_since = node.engine_down_since.filter(|_| node.responds());
    let mut conditions = [
        condition(
            "MemoryPressure",
            condition_status(problems.memory_pressure),
            joined_at,
            memory,
        ),
        condition(
            "DiskPressure",
            condition_status(low_disk.is_some()),
            joined_at,
            disk,
        ),
        condition(
            "Ready",
            status,
            ready_since.unwrap_or(node.status.since),
            why,
        ),
    ];
    for condition in &mut conditions {
        k8s::NodeCondition::edit(condition)
            .last_heartbeat_time()
            .set(stamp(node.status.since));
    }
    let release = description.release.as_ref();
    json!({
        "capacity": capacity,
        "allocatable": capacity,
        "conditions": conditions,
        "addresses": [
            {"type": "InternalIP", "address": node.advertised_addresses()[0]},
            {"type": "Hostname", "address": name},
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet_port}},
        "nodeInfo": {
            "machineID": node.id,
            "systemUUID": "",
            "bootID": "",
            "kernelVersion": "",
            "osImage": release.map_or_else(String::new, |it| format!("swarmr {}", it.version)),
            "containerRuntimeVersion": format!("docker://{}", description.engine_version),
            "kubeletVersion": VERSION,
            "kubeProxyVersion": "",
            "operatingSystem": description.os,
            "architecture": canonical_architecture(&description.architecture),
        },
    })
}

/// Heartbeats are not in the state, so the Lease is renewed only when the node's status changes.
pub(crate) fn lease(state: &State, (namespace, name): (&str, &str)) -> Option<Value> {
    state
        .namespace(namespace)
        .filter(|_| namespace == LEASE_NAMESPACE)?;
    let node = state.kubernetes_node(name)?;
    let node_uid = kubernetes::uid(node.id.bits());
    let uid = derived_uid(&[&node_uid, Kind::Lease.key()]);
    let mut lease = computed(Kind::Lease, namespace, name, &uid, node.meta.created_at);
    k8s::Lease::edit(&mut lease)
        .metadata()
        .owner_references()
        .set(json!([{"apiVersion": "v1", "kind": "Node", "name": name, "uid": node_uid}]));
    k8s::Lease::edit(&mut lease).spec().set(json!({
        "holderIdentity": name,
        "leaseDurationSeconds": 40,
        "renewTime": time::format_micros(node.status.since),
    }));
    json::set_version(&mut lease, node.meta.version);
    Some(lease)
}

fn namespace_of(kind: Kind) -> &'static str {
    if kind == Kind::Lease {
        LEASE_NAMESPACE
    } else {
        ""
    }
}

fn key_of(state: &State, kind: Kind, node: &Node) -> Key {
    (
        namespace_of(kind).to_owned(),
        state.kubernetes_node_name(node),
    )
}

pub(crate) fn keys(state: &State, kind: Kind, scope: Option<&str>) -> Vec<Key> {
    let nodes = state
        .nodes()
        .take_while(|_| covers(scope, namespace_of(kind)));
    nodes.map(|it| key_of(state, kind, it)).collect()
}

pub(crate) fn affected(delta: &Delta<'_>, kind: Kind) -> Vec<Key> {
    if !covers(delta.scope, namespace_of(kind)) {
        return Vec::new();
    }
    let mut nodes = delta.nodes();
    let changed = delta.after.changed_nodes(delta.before);
    nodes.extend(changed.filter_map(|(old, new)| Some(old.or(new)?.id)));
    let [had, has] = delta
        .states()
        .map(|it| it.namespace(namespace_of(kind)).is_some());
    if had != has || kubelet_port(delta.before) != kubelet_port(delta.after) {
        nodes.extend(delta.after.nodes().map(|it| it.id));
    }
    let keys = delta.states().into_iter().flat_map(|state| {
        let nodes = nodes.iter().filter_map(|id| state.node(*id));
        nodes.map(move |it| key_of(state, kind, it))
    });
    keys.collect()
}
