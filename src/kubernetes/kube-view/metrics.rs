//! Resource usage in the form of `metrics.k8s.io`. It is not in the state, and cannot be watched.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::quantity::Quantity;
use swarmr_protocol::load::{Loads, Usage, WINDOW_S};
use swarmr_spec::extension::Measure;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::State;

use crate::cluster::node;
use crate::json::{self, computed, stamp};
use crate::pod::find;
use crate::workload::autoscaler;

fn sample(kind: Kind, key: (&str, &str), labels: Value, at: Timestamp, now: Timestamp) -> Value {
    let mut object = computed(kind, key.0, key.1, "", now);
    let mut sample = k8s::NodeMetrics::edit(&mut object);
    sample.metadata().uid().take();
    sample.metadata().labels().set_unless_empty(labels);
    sample.timestamp().set(stamp(at));
    sample.window().set(format!("{WINDOW_S}s"));
    object
}

fn nano_cpus(cores: f64) -> i64 {
    (cores * 1e9) as i64
}

/// Returns `None` unless both values are known.
fn usage(cores: Option<f64>, memory_bytes: Option<u64>) -> Option<Value> {
    let cpu = nano_cpus(cores?);
    let kibibytes = memory_bytes? / 1024;
    Some(json!({"cpu": format!("{cpu}n"), "memory": format!("{kibibytes}Ki")}))
}

/// Returns the usage of the nodes that reported it, ordered by name.
pub fn nodes(state: &State, loads: &Loads, now: Timestamp) -> Vec<Value> {
    let samples = loads.nodes.iter().filter_map(|(id, load)| {
        let node = state.node(*id)?;
        let name = state.kubernetes_node_name(node);
        let labels = json!(node::labels(node, &name));
        let mut object = sample(Kind::NodeMetrics, ("", &name), labels, load.at, now);
        k8s::NodeMetrics::edit(&mut object)
            .usage()
            .set(usage(load.usage.cores, load.usage.memory_bytes)?);
        Some((name, object))
    });
    BTreeMap::from_iter(samples).into_values().collect()
}

fn by_task(loads: &Loads) -> BTreeMap<TaskId, (Timestamp, &Usage)> {
    let tasks = loads
        .nodes
        .values()
        .flat_map(|node| node.tasks.iter().map(|it| (it.task, (node.at, &it.usage))));
    tasks.collect()
}

/// Returns the usage of the running pods, ordered by namespace and name.
pub fn pods(state: &State, loads: &Loads, namespace: Option<&str>, now: Timestamp) -> Vec<Value> {
    let loads = by_task(loads);
    let samples = find::all(state, namespace).into_iter().filter_map(|pod| {
        let task = pod.task.filter(|it| !it.has_ended())?;
        let (at, used) = *loads.get(&task.id)?;
        let container =
            |name: &str, usage: Option<Value>| Some(json!({"name": name, "usage": usage?}));
        let containers = match used.containers.as_slice() {
            [] => {
                let main = state.spec_of(task)?.main_container().name;
                vec![container(main, usage(used.cores, used.memory_bytes))?]
            }
            all => Vec::from_iter(
                all.iter()
                    .filter_map(|it| container(&it.name, usage(it.cores, it.memory_bytes))),
            ),
        };
        let key = (pod.namespace, &*pod.name);
        let labels = json!(state.pod_labels(task));
        let mut object = sample(Kind::PodMetrics, key, labels, at, now);
        k8s::PodMetrics::edit(&mut object)
            .containers()
            .set(Some(containers).filter(|it| !it.is_empty())?);
        Some(object)
    });
    samples.collect()
}

/// Sets `status.currentMetrics` of each autoscaler to the mean usage of its target's serving pods.
pub fn add_current(state: &State, loads: &Loads, autoscalers: &mut [Value]) {
    let loads = by_task(loads);
    for autoscaler in autoscalers {
        set_current(state, &loads, autoscaler);
    }
}

fn set_current(
    state: &State,
    loads: &BTreeMap<TaskId, (Timestamp, &Usage)>,
    autoscaler: &mut Value,
) {
    let Some(service) = autoscaler::target(state, autoscaler) else {
        return;
    };
    let serving = state.tasks_of(service.id).filter(|it| it.is_serving());
    let usages = Vec::from_iter(serving.filter_map(|it| Some(loads.get(&it.id)?.1)));
    let mean = |amount: &dyn Fn(&Usage) -> Option<f64>| {
        let known = Vec::from_iter(usages.iter().filter_map(|it| amount(it)));
        (!known.is_empty()).then(|| known.iter().sum::<f64>() / known.len() as f64)
    };
    let current = |metric: k8s::MetricSpec<'_>| {
        let name = metric.resource().name();
        let (measure, used, average) = match name {
            "cpu" => {
                let used = nano_cpus(mean(&|it| it.cores)?);
                (Measure::Cpu, used, json::cpu(used))
            }
            "memory" => {
                let used = mean(&|it| it.memory_bytes.map(|it| it as f64))? as i64;
                (Measure::Memory, used, json::bytes(used))
            }
            _ => {
                let metric = metric.pods().metric();
                let value = mean(&|it| it.custom.get(metric.name()).copied())?;
                let current =
                    json!({"averageValue": Quantity::from_milli((value * 1e3) as i64).to_string()});
                return Some(
                    json!({"type": "Pods", "pods": {"metric": metric.json(), "current": current}}),
                );
            }
        };
        let mut current = json!({"averageValue": average});
        if let Some(share) = service.spec.share_of(measure) {
            let percent = used.saturating_mul(100) / share;
            k8s::MetricValueStatus::edit(&mut current)
                .average_utilization()
                .set(percent.min(i32::MAX.into()));
        }
        Some(json!({"type": "Resource", "resource": {"name": name, "current": current}}))
    };
    // Clients match the two lists by position, so an unknown value keeps its place.
    let metrics = k8s::HorizontalPodAutoscaler::new(autoscaler)
        .spec()
        .metrics();
    let metrics = metrics.map(|it| current(it).unwrap_or_else(|| json!({"type": ""})));
    let metrics = Value::from_iter(metrics);
    k8s::HorizontalPodAutoscaler::edit(autoscaler)
        .status()
        .current_metrics()
        .set_unless_empty(metrics);
}
