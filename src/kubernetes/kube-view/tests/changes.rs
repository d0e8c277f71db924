//! Completeness and cost of `changes`, and the agreement of `get`, `list` and `write_items`.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value, json};
use swarmr_kube_model::response::add_nulls;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, prune};
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::command::{NodeObservation, ServiceChange};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::NodeVolume;
use swarmr_state::{Op, State};

use super::cluster::Cluster;
use super::{NAMESPACE, claim_spec, name, object, service, workload};
use crate::delta::{Delta, Key, key};
use crate::json::{self, text};

pub(super) const KINDS: [Kind; 26] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Job,
    Kind::CronJob,
    Kind::Pod,
    Kind::Service,
    Kind::HorizontalPodAutoscaler,
    Kind::PodDisruptionBudget,
    Kind::ResourceQuota,
    Kind::PersistentVolumeClaim,
    Kind::Ingress,
    Kind::ConfigMap,
    Kind::ServiceAccount,
    Kind::Endpoints,
    Kind::Namespace,
    Kind::IngressClass,
    Kind::StorageClass,
    Kind::PriorityClass,
    Kind::LimitRange,
    Kind::ReplicaSet,
    Kind::ControllerRevision,
    Kind::EndpointSlice,
    Kind::PersistentVolume,
    Kind::Node,
    Kind::Lease,
];

fn pick<T: Clone>(cluster: &mut Cluster, choices: &[T]) -> T {
    choices[cluster.ids.next_u64() as usize % choices.len()].clone()
}

fn any_of<T: Clone>(cluster: &mut Cluster, choices: &[T]) -> Result<T, String> {
    choices.first().ok_or("there is none")?;
    Ok(pick(cluster, choices))
}

/// Returns an object that is not a workload. Few names are used, so that objects refer to each other.
fn other_object(cluster: &mut Cluster) -> Value {
    let name = pick(cluster, &["a", "b"]);
    let app = pick(cluster, &["a", "b"]);
    let backend = json!({"service": {"name": app, "port": {"number": 8000}}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": app});
    let hard =
        json!({"pods": pick(cluster, &["4", "40"]), "services": "9", "requests.storage": "1Ti"});
    let limits = json!([{"type": "Container", "default": {"cpu": "100m"}}]);
    let choices = [
        service(name, app, "ClusterIP"),
        service(name, app, "LoadBalancer"),
        object(
            Kind::HorizontalPodAutoscaler,
            name,
            json!({"scaleTargetRef": target, "maxReplicas": 3}),
        ),
        object(
            Kind::PodDisruptionBudget,
            name,
            json!({"selector": {"matchLabels": {"app": app}}, "maxUnavailable": 1}),
        ),
        object(Kind::ResourceQuota, "a", json!({"hard": hard})),
        object(Kind::LimitRange, "a", json!({"limits": limits})),
        object(Kind::PersistentVolumeClaim, name, claim_spec()),
        object(
            Kind::Ingress,
            name,
            json!({"ingressClassName": "a", "defaultBackend": backend}),
        ),
        object(
            Kind::IngressClass,
            "a",
            json!({"controller": "swarmr.io/ingress"}),
        ),
        object(Kind::ServiceAccount, "default", Value::Null),
        object(Kind::Endpoints, name, Value::Null),
        object(Kind::Namespace, name, Value::Null),
    ];
    pick(cluster, &choices)
}

fn change_swarm_service(cluster: &mut Cluster) -> Result<(), String> {
    let name = pick(cluster, &["shop_a", "shop_Old_web", "plain"]);
    let replicas = json!({"Replicated": {"Replicas": pick(cluster, &[1, 2])}});
    let spec = json!({
        "Name": name,
        "Labels": {"app": pick(cluster, &["a", "b"])},
        "TaskTemplate": {
            "ContainerSpec": {"Image": pick(cluster, &["old:1", "old:2"])},
            "Networks": [{"Target": "kube"}],
        },
        "Mode": pick(cluster, &[replicas, json!({"Global": {}}), json!({"GlobalJob": {}})]),
    });
    let Some(service) = cluster.state.service_named(name).cloned() else {
        return cluster.create_swarm_service(spec);
    };
    let update = Op::UpdateService {
        id: service.id,
        version: service.meta.version,
        change: Box::new(ServiceChange::Spec(serde_json::from_value(spec).unwrap())),
        login: None,
    };
    (cluster.apply(update)).or_else(|_| cluster.apply(Op::RemoveService { id: service.id }))
}

fn change_node(cluster: &mut Cluster) -> Result<(), String> {
    let number = pick(cluster, &[2, 3]);
    let id = NodeId::from_bits(number.into());
    let Some(node) = cluster.state.node(id).cloned() else {
        let hostname = pick(cluster, &["N2", "n3"]);
        cluster.join(number, hostname);
        return Ok(());
    };
    match pick(cluster, &[0, 0, 1, 2, 3, 4]) {
        0 => cluster.observe(
            number,
            if node.is_down() {
                NodeState::Ready
            } else {
                NodeState::Down
            },
        ),
        1 => return cluster.apply(Op::RemoveNode { id, force: true }),
        2 => {
            let mut view = cluster.get(Kind::Node, &cluster.state.kubernetes_node_name(&node));
            view["spec"]["unschedulable"] = view["spec"]["unschedulable"].is_null().into();
            return cluster.write(view);
        }
        _ => {
            let mut description = node.description.clone();
            let volume = NodeVolume {
                name: pick(cluster, &["shop_pvc-data-a-0", "shop_pvc-a"]).to_owned(),
                driver: "local".to_owned(),
                shared: false,
                host_path: None,
                ..NodeVolume::default()
            };
            description.volumes = Some(vec![volume]);
            description.hostname = pick(cluster, &["n2", "n3"]).to_owned();
            let description = Some(description);
            let observation = NodeObservation {
                node: id,
                state: None,
                description,
                addr: None,
            };
            return cluster.apply(Op::ObserveNodes(vec![observation]));
        }
    }
    Ok(())
}

/// Performs a random action, which may be refused.
fn random_action(cluster: &mut Cluster) -> Result<(), String> {
    match cluster.ids.next_u64() % 20 {
        0..4 => {
            let kind = pick(cluster, &KINDS[..6]);
            let name = pick(
                cluster,
                if kind == Kind::Pod {
                    &["a", "a-0"]
                } else {
                    &["a", "b"]
                },
            );
            let image = pick(cluster, &["app:1", "app:2"]);
            let replicas = pick(cluster, &[1, 2]);
            let mut object = workload(kind, name, image, replicas);
            if kind == Kind::Deployment {
                object["spec"]["minReadySeconds"] = pick(cluster, &[0, 5]).into();
                object["spec"]["paused"] = pick(cluster, &[false, false, true]).into();
            }
            return cluster.write(object);
        }
        4..7 => {
            let object = other_object(cluster);
            return cluster.write(object);
        }
        7 | 8 => {
            let of_kind = |kind| cluster.list(kind).into_iter().map(move |it| (kind, it));
            let objects = Vec::from_iter(KINDS[..17].iter().copied().flat_map(of_kind));
            let (kind, object) = any_of(cluster, &objects)?;
            return cluster.delete(kind, name(&object));
        }
        9 => {
            let pods = cluster.list(Kind::Pod);
            let mut pod = any_of(cluster, &pods)?;
            pod["metadata"]["labels"]["color"] = pick(cluster, &["red", "blue"]).into();
            return cluster.write(pod);
        }
        10 => return change_swarm_service(cluster),
        11 => return change_node(cluster),
        12..15 => {
            let placed = Vec::from_iter(
                cluster
                    .state
                    .tasks()
                    .filter(|it| it.occupies_node())
                    .cloned(),
            );
            let task = any_of(cluster, &placed)?;
            let states = [
                TaskState::Starting,
                TaskState::Running,
                TaskState::Running,
                TaskState::Complete,
                TaskState::Failed,
            ];
            let state = pick(cluster, &states);
            let ready = pick(cluster, &[true, false]);
            cluster.report(&task, state, ready);
        }
        15 => cluster.wait(70),
        16 => cluster.plan(),
        17 => {
            let offset = Nanos::from_secs(pick(cluster, &[-3600, 0, 3600]));
            return cluster.apply(Op::SetClockOffset(offset));
        }
        _ => cluster.settle(),
    }
    Ok(())
}

fn key_of(object: &Value) -> Key {
    key(text(&object["metadata"]["namespace"]), name(object))
}

fn unversioned(mut object: Value) -> Value {
    json::remove(&mut object["metadata"], "resourceVersion");
    object
}

/// Lists a kind, and checks that the other ways to read it agree and that it fits its schema.
fn checked_list(
    state: &State,
    kind: Kind,
    scope: Option<&str>,
    is_thorough: bool,
) -> BTreeMap<Key, Value> {
    let resource = kind.resource();
    let filter = Filter::default();
    let objects = crate::list(state, resource, scope, &filter);
    assert!(
        objects.is_sorted_by(|a, b| key_of(a) < key_of(b)),
        "{kind:?}"
    );
    if is_thorough {
        assert_pages(state, kind, scope, &objects);
        let mut expected = objects.clone();
        expected.iter_mut().for_each(|it| add_nulls(resource, it));
        // Each redacts more than the one before.
        for redaction in [
            crate::Redaction::Nothing,
            crate::Redaction::SwarmServices,
            crate::Redaction::Everything,
        ] {
            expected.iter_mut().for_each(|it| redaction.apply(it));
            let mut written = Vec::new();
            crate::write_items(state, resource, scope, &filter, redaction, &mut written);
            assert_eq!(
                serde_json::from_slice::<Vec<Value>>(&written).unwrap(),
                expected
            );
        }
        for object in &objects {
            let (namespace, name) = key_of(object);
            assert_eq!(
                crate::get(state, resource, &namespace, &name).as_ref(),
                Some(object)
            );
            assert_eq!(
                prune(resource, &mut object.clone()).unwrap(),
                [""; 0],
                "{object}"
            );
        }
    }
    objects
        .into_iter()
        .map(|it| (key_of(&it), unversioned(it)))
        .collect()
}

/// Checks that a page can start after every object of a list.
fn assert_pages(state: &State, kind: Kind, scope: Option<&str>, objects: &[Value]) {
    let mut listing = crate::Listing::default();
    let mut range = crate::PageRange {
        after: Key::default(),
        limit: Some(1),
    };
    for (position, object) in objects.iter().enumerate() {
        let page = crate::page(
            state,
            kind.resource(),
            scope,
            &Filter::default(),
            &range,
            &mut listing,
        );
        let later = objects.len() - position - 1;
        assert_eq!(page.objects, std::slice::from_ref(object));
        assert_eq!(page.has_more, later > 0);
        assert!(page.remaining.is_none_or(|remaining| remaining >= later));
        assert_eq!(page.remaining.is_some(), later > 0);
        range.after = key_of(object);
    }
}

fn check(states: &[State], kind: Kind, scope: Option<&str>) {
    let mut cache = BTreeMap::new();
    for (step, pair) in states.windows(2).enumerate() {
        let before = &pair[0];
        let after = &pair[1];
        if step == 0 {
            cache = checked_list(before, kind, scope, false);
        }
        let context = format!("{kind:?} at index {}", after.index());
        for change in crate::changes(before, after, kind.resource(), scope) {
            for object in change.before.iter().chain(&change.after) {
                assert_eq!(
                    object["metadata"]["resourceVersion"],
                    json::version(after.index())
                );
            }
            let [old, new] = [change.before, change.after].map(|it| it.map(unversioned));
            assert_ne!(old, new, "{context}");
            let key = key_of(old.as_ref().or(new.as_ref()).unwrap());
            assert_eq!(cache.remove(&key), old, "{context}");
            cache.extend(new.map(|it| (key, it)));
        }
        let expected = checked_list(after, kind, scope, step % 16 == 0);
        for key in cache.keys().chain(expected.keys()) {
            assert_eq!(cache.get(key), expected.get(key), "{context}");
        }
    }
}

fn config() -> ProptestConfig {
    let rounds = std::env::var("SWARMR_TEST_ROUNDS").ok();
    let rounds: u32 = rounds.and_then(|it| it.parse().ok()).unwrap_or(400);
    ProptestConfig {
        // One case lists every kind after each of about 150 entries.
        cases: rounds.div_ceil(50).clamp(1, 300),
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn changes_turn_each_list_into_the_next(seed: u64) {
        let mut cluster = Cluster::new(seed);
        let accepted = (0..80).filter(|_| random_action(&mut cluster).is_ok()).count();
        prop_assert!(accepted > 20);
        let scope = pick(&mut cluster, &[None, Some(NAMESPACE)]);
        cluster.history.push(cluster.state);
        for kind in KINDS.into_iter().chain([Kind::Event]) {
            check(&cluster.history, kind, scope);
        }
    }
}

#[test]
fn only_the_objects_that_an_entry_concerns_are_rendered() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 40));
    cluster.put(workload(Kind::Deployment, "other", "app:1", 1));
    cluster.put(service("web", "web", "ClusterIP"));
    cluster.put(service("other", "other", "ClusterIP"));
    cluster.settle();
    let rendered = |cluster: &Cluster| {
        let delta = Delta::new(cluster.history.last().unwrap(), &cluster.state, None);
        let counts = KINDS.map(|kind| match kind {
            Kind::Pod => (kind, crate::pod::find::candidates(&delta).len()),
            _ => (
                kind,
                crate::kinds::changed_keys(&delta, kind.resource()).len(),
            ),
        });
        Vec::from_iter(counts.into_iter().filter(|it| it.1 > 0))
    };

    cluster.put(object(Kind::ConfigMap, "settings", Value::Null));
    assert_eq!(rendered(&cluster), [(Kind::ConfigMap, 1)]);

    let task = cluster.task(name(&cluster.select(Kind::Pod, "app=web", "")[0]));
    cluster.report(&task, TaskState::Running, false);
    let kinds = [
        Kind::Deployment,
        Kind::Pod,
        Kind::Endpoints,
        Kind::ReplicaSet,
        Kind::EndpointSlice,
    ];
    assert_eq!(rendered(&cluster), kinds.map(|kind| (kind, 1)));

    cluster.put(workload(Kind::Deployment, "web", "app:1", 41));
    assert_eq!(
        rendered(&cluster),
        [(Kind::Deployment, 1), (Kind::ReplicaSet, 1)]
    );
    cluster.put(workload(Kind::Deployment, "web", "app:2", 41));
    assert_eq!(
        rendered(&cluster),
        [(Kind::Deployment, 1), (Kind::ReplicaSet, 2)]
    );
}
