//! Tests of workloads, their revisions, autoscalers and budgets.

use swarmr_spec::extension::Amount;
use swarmr_spec::{Nanos, ServiceId, TaskId};
use swarmr_state::Change;
use swarmr_state::command::NewTask;
use swarmr_state::objects::service::Hold;
use swarmr_state::objects::task::{DesiredState, Slot};

use super::*;

fn image(image: &str) -> Value {
    json!({"spec": {"template": {"spec": pod(json!({}), json!({"image": image}))}}})
}

fn with_web() -> Cluster {
    let mut cluster = Cluster::new();
    let requests = json!({"resources": {"requests": {"cpu": "200m"}, "limits": {"cpu": "1"}}});
    cluster.create(
        Kind::Deployment,
        workload("web", json!({"replicas": 3}), pod(json!({}), requests)),
    );
    cluster
}

#[test]
fn a_deployment_has_kubernetes_defaults() {
    let spec = with_web().spec("web");
    let workload = spec.workload().unwrap();
    let update = spec.extension().update.unwrap();
    assert_eq!((spec.replicas(), workload.revision), (Some(3), 1));
    assert_eq!(
        (update.max_surge, update.max_unavailable),
        (Some(Amount::Percent(25)), Some(Amount::Percent(25)))
    );
    assert_eq!(update.progress_deadline, Some(Nanos::from_secs(600)));
    assert_eq!(spec.extension().revisions_limit, Some(11));
    assert_eq!(
        spec.task_template.container_spec.labels["pod-template-hash"],
        workload.template_hash
    );
    assert_eq!(Vec::from_iter(spec.labels.keys()), ["app"]);
}

#[test]
fn only_a_changed_template_is_a_revision() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Deployment, workload("web", json!({}), plain_pod()));
    let first = cluster.spec("web");
    let version = cluster.service("web").spec_version;
    assert_eq!(
        cluster
            .patch(
                Kind::Deployment,
                "web",
                json!({"metadata": {"labels": {"a": "b"}}})
            )
            .effects,
        []
    );
    cluster.patch(
        Kind::Deployment,
        "web",
        json!({"spec": {"replicas": 5, "minReadySeconds": 3}}),
    );
    assert_eq!(cluster.service("web").spec_version, version);
    let cause = json!({"metadata": {"annotations": {"kubernetes.io/change-cause": "two"}}});
    cluster.patch(Kind::Deployment, "web", merged(image("app:2"), cause));
    let second = cluster.spec("web").workload().unwrap().clone();
    assert_eq!(
        (
            second.revision,
            Vec::from_iter(second.revision_annotations.into_values())
        ),
        (2, vec!["two".to_owned()])
    );
    assert_ne!(
        second.template_hash,
        first.workload().unwrap().template_hash
    );
    cluster.patch(Kind::Deployment, "web", image("app:1"));
    let third = cluster.spec("web");
    assert_eq!(third.workload().unwrap().revision, 3);
    assert!(third.extends_same_tasks(&first) && third.task_template == first.task_template);
}

#[test]
fn an_unchanged_template_keeps_its_lowered_form() {
    let mut cluster = with_web();
    let limits =
        json!({"spec": {"limits": [{"type": "Container", "default": {"memory": "64Mi"}}]}});
    assert_has(
        &cluster
            .create(Kind::LimitRange, object("defaults", limits))
            .notices[0],
        &["Deployment web"],
    );
    cluster.patch(Kind::Deployment, "web", json!({"spec": {"replicas": 4}}));
    assert_eq!(cluster.spec("web").task_limits().memory_bytes, 0);
    cluster.patch(Kind::Deployment, "web", image("app:2"));
    assert_eq!(cluster.spec("web").task_limits().memory_bytes, 64 << 20);
}

#[test]
fn a_paused_deployment_scales_but_does_not_roll() {
    let mut cluster = with_web();
    let paused = |is_paused: bool| json!({"spec": {"paused": is_paused}});
    let hold = |cluster: &Cluster| cluster.service("web").rollout.as_ref().unwrap().hold;
    cluster.patch(Kind::Deployment, "web", image("app:2"));
    cluster.patch(Kind::Deployment, "web", paused(true));
    assert_eq!(hold(&cluster), Some(Hold::User));
    cluster.patch(Kind::Deployment, "web", paused(false));
    assert_eq!(hold(&cluster), None);
    cluster.patch(Kind::Deployment, "web", paused(true));
    cluster.patch(
        Kind::Deployment,
        "web",
        merged(image("app:3"), json!({"spec": {"replicas": 7}})),
    );
    let spec = cluster.spec("web");
    assert_eq!(
        (
            spec.task_template.container_spec.image.as_str(),
            spec.replicas()
        ),
        ("app:2", Some(7))
    );
    cluster.patch(Kind::Deployment, "web", paused(false));
    let spec = cluster.spec("web");
    assert_eq!(
        (
            spec.task_template.container_spec.image.as_str(),
            spec.workload().unwrap().revision
        ),
        ("app:3", 3)
    );
    assert_eq!(hold(&cluster), None);
    cluster.create(
        Kind::Deployment,
        workload("new", json!({"paused": true}), plain_pod()),
    );
    assert!(cluster.service("new").stopped);
    cluster.patch(Kind::Deployment, "new", paused(false));
    assert!(!cluster.service("new").stopped);
}

#[test]
fn workloads_of_different_kinds_share_a_name() {
    let mut cluster = with_web();
    cluster.create(Kind::DaemonSet, workload("web", json!({}), plain_pod()));
    assert!(cluster.spec("web-daemonset").is_global());
    cluster.delete(Kind::Deployment, "web");
    cluster.patch(Kind::DaemonSet, "web", image("app:2"));
    assert_eq!(
        Vec::from_iter(cluster.state.services().map(|it| it.name())),
        ["shop_web-daemonset"]
    );
}

fn autoscaler(target: Value) -> Value {
    object(
        "scaler",
        json!({"spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            "minReplicas": 4, "maxReplicas": 9,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
        }}),
    )
}

#[test]
fn autoscalers_and_budgets_work_in_any_order() {
    let scaler = autoscaler(json!({"type": "Utilization", "averageUtilization": 60}));
    let budget = object(
        "budget",
        json!({"spec": {"selector": {"matchLabels": {"app": "web"}}, "minAvailable": "50%"}}),
    );
    let web = workload(
        "web",
        json!({}),
        pod(
            json!({}),
            json!({"resources": {"requests": {"cpu": "200m"}}}),
        ),
    );
    let objects = [
        (Kind::HorizontalPodAutoscaler, scaler),
        (Kind::PodDisruptionBudget, budget),
        (Kind::Deployment, web),
    ];
    for first in 0..objects.len() {
        let mut cluster = Cluster::new();
        for (kind, object) in objects.iter().cycle().skip(first).take(objects.len()) {
            assert_eq!(cluster.create(*kind, object.clone()).warnings, [""; 0]);
        }
        let spec = cluster.spec("web");
        let autoscale = spec.autoscale().unwrap();
        assert_eq!(
            (autoscale.min, autoscale.max, autoscale.cpu_percent),
            (Some(4), 9, Some(60))
        );
        assert_eq!((spec.replicas(), autoscale.of_reservation), (Some(4), true));
        assert_eq!(
            spec.disruption_budget().unwrap().min_available,
            Some(Amount::Percent(50))
        );
        cluster.delete(Kind::HorizontalPodAutoscaler, "scaler");
        cluster.delete(Kind::PodDisruptionBudget, "budget");
        let spec = cluster.spec("web");
        assert_eq!(
            (spec.autoscale(), spec.disruption_budget(), spec.replicas()),
            (None, None, Some(4))
        );
        assert!(cluster.service("web").rollout.is_none());
    }
}

#[test]
fn an_autoscaler_needs_requests_and_replicas() {
    let mut cluster = with_web();
    cluster.create(
        Kind::HorizontalPodAutoscaler,
        autoscaler(json!({"type": "AverageValue", "averageValue": "100m"})),
    );
    assert_eq!(
        cluster.spec("web").autoscale().unwrap().cpu_percent,
        Some(50)
    );
    cluster.patch(Kind::Deployment, "web", json!({"spec": {"replicas": 0}}));
    assert_eq!(
        (
            cluster.spec("web").autoscale(),
            cluster.spec("web").replicas()
        ),
        (None, Some(0))
    );
    let notices = cluster
        .patch(
            Kind::Deployment,
            "web",
            merged(image("app:2"), json!({"spec": {"replicas": 20}})),
        )
        .notices;
    assert_has(&notices[0], &["cannot evaluate cpu"]);
    assert_eq!(
        (
            cluster.spec("web").autoscale(),
            cluster.spec("web").replicas()
        ),
        (None, Some(9))
    );
}

#[test]
fn the_strictest_budget_wins() {
    let mut cluster = with_web();
    cluster.create(
        Kind::PodDisruptionBudget,
        object("none", json!({"spec": {"minAvailable": 3}})),
    );
    assert_eq!(cluster.spec("web").disruption_budget(), None);
    cluster.create(
        Kind::PodDisruptionBudget,
        object("a", json!({"spec": {"selector": {}, "maxUnavailable": 1}})),
    );
    cluster.create(
        Kind::PodDisruptionBudget,
        object("b", json!({"spec": {"selector": {}, "minAvailable": 1}})),
    );
    assert_eq!(
        cluster.spec("web").disruption_budget().unwrap().required(3),
        2
    );
}

#[test]
fn a_bare_pod_changes_only_in_its_metadata() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Pod, object("one", json!({"spec": plain_pod()})));
    let version = cluster.service("one").spec_version;
    let pod = cluster.get(Kind::Pod, "one");
    assert_eq!(
        (&pod["spec"]["serviceAccountName"], &pod["spec"]["priority"]),
        (&json!("default"), &json!(0))
    );
    cluster.patch(
        Kind::Pod,
        "one",
        json!({"metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}}}),
    );
    assert_eq!(
        (
            cluster.spec("one").labels["a"].as_str(),
            cluster.service("one").spec_version
        ),
        ("b", version)
    );
    let mut changed = cluster.get(Kind::Pod, "one");
    changed["spec"]["containers"][0]["image"] = "app:2".into();
    assert_has(
        &cluster.refusal(Kind::Pod, changed),
        &["422", "spec.containers", "replace --force"],
    );
    let lost = object(
        "two",
        json!({"spec": merged(plain_pod(), json!({"serviceAccountName": "robot"}))}),
    );
    assert_has(
        &cluster.refusal(Kind::Pod, lost),
        &["403", "serviceaccount \"robot\" not found"],
    );
}

fn add_task(cluster: &mut Cluster, name: &str) -> TaskId {
    let service = cluster.service(name);
    let id = TaskId::of(service.id, 12345);
    let task = NewTask {
        id,
        service: service.id,
        slot: Slot::Replica(1),
        spec_version: service.spec_version,
        node: None,
        desired: DesiredState::Running,
        gate: Default::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts: Default::default(),
    };
    cluster.run(Op::Plan(vec![Change::CreateTask(task)]));
    id
}

#[test]
fn a_workloads_pod_can_be_labelled_and_deleted() {
    let mut cluster = with_web();
    let task = add_task(&mut cluster, "web");
    let name = cluster.state.pod_name(cluster.state.task(task).unwrap());
    assert!(
        !cluster
            .patch(
                Kind::Pod,
                &name,
                json!({"metadata": {"labels": {"version": "v1"}}})
            )
            .is_stored
    );
    assert_eq!(
        cluster.get(Kind::Pod, &name)["metadata"]["labels"]["version"],
        "v1"
    );
    cluster.patch(
        Kind::Pod,
        &name,
        json!({"metadata": {"labels": {"version": null}}}),
    );
    assert_eq!(
        cluster.get(Kind::Pod, &name)["metadata"]["labels"].get("version"),
        None
    );
    let orphan = json!({"metadata": {"labels": {"app": "other"}}});
    assert_has(
        &cluster.refused_patch(Kind::Pod, &name, orphan),
        &["422", "metadata.labels[app]"],
    );
    assert_has(
        &cluster.refused_patch(
            Kind::Pod,
            &name,
            json!({"spec": {"activeDeadlineSeconds": 5}}),
        ),
        &["422", "change the workload"],
    );
    cluster.delete(Kind::Pod, &name);
    assert!(cluster.state.task(task).is_none_or(|it| !it.is_wanted()));
}

#[test]
fn a_swarm_service_can_only_be_scaled() {
    let mut cluster = Cluster::new();
    let spec = json!({"Name": "shop_old", "TaskTemplate": {"ContainerSpec": {"Image": "old:1"}}});
    let id = ServiceId::from_bits(77);
    let spec = serde_json::from_value(spec).unwrap();
    cluster.run(Op::CreateService {
        id,
        spec,
        login: None,
    });
    assert!(
        !cluster
            .patch(Kind::Deployment, "old", json!({"spec": {"replicas": 4}}))
            .is_stored
    );
    assert_eq!(
        (
            cluster.spec("old").replicas(),
            cluster.spec("old").workload()
        ),
        (Some(4), None)
    );
    assert_has(
        &cluster.refused_patch(Kind::Deployment, "old", image("new:1")),
        &["422", "spec.template", "docker service update shop_old"],
    );
    assert_has(
        &cluster.refused_patch(
            Kind::Deployment,
            "old",
            json!({"spec": {"replicas": 200_000}}),
        ),
        &["422", "spec.replicas"],
    );
    assert_has(
        &cluster
            .try_delete(Kind::Deployment, "old")
            .unwrap_err()
            .message,
        &["docker service rm shop_old"],
    );
}
