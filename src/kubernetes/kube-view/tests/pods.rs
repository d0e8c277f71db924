//! Tests of pods, their events and their metrics.

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_protocol::load::{CounterSample, Loads, NodeLoad, TaskLoad, Usage};
use swarmr_spec::Nanos;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{ContainerPhase, PreviousContainer, TaskState};

use super::cluster::Cluster;
use super::{NAMESPACE, condition, name, object, workload};
use crate::json::text;
use crate::{cadvisor, metrics};

/// Returns the columns Ready, Status and Restarts of the only pod.
fn row(cluster: &Cluster) -> String {
    let table = crate::table(
        Kind::Pod.resource(),
        cluster.list(Kind::Pod),
        "None",
        cluster.now,
    );
    [1, 2, 3]
        .map(|it| text(&table["rows"][0]["cells"][it]))
        .join(" ")
}

#[test]
fn a_pod_goes_through_its_phases() {
    let mut cluster = Cluster::new(1);
    let mut web = workload(Kind::Deployment, "web", "app:1", 1);
    web["spec"]["template"]["spec"]["initContainers"] = json!([
        {"name": "setup", "image": "setup:1"},
        {"name": "proxy", "image": "proxy:1", "restartPolicy": "Always"},
    ]);
    cluster.put(web);
    cluster.plan();
    let pod = name(&cluster.list(Kind::Pod)[0]).to_owned();
    let task = cluster.task(&pod);
    assert_eq!(row(&cluster), "0/2 Init:0/2 0");
    assert_eq!(cluster.get(Kind::Pod, &pod)["status"]["phase"], "Pending");

    cluster.report(&task, TaskState::Starting, false);
    assert_eq!(row(&cluster), "0/2 Running 0");
    cluster.report(&task, TaskState::Running, true);
    assert_eq!(row(&cluster), "2/2 Running 0");
    let view = cluster.get(Kind::Pod, &pod);
    for kind in ["PodScheduled", "Initialized", "ContainersReady", "Ready"] {
        assert_eq!(condition(&view, kind)["status"], "True", "{kind}");
    }
    assert_eq!(view["status"]["podIP"], json!(task.attachments[0].address));
    assert_eq!(
        view["status"]["containerStatuses"][0]["containerID"],
        "docker://c0ffee"
    );
    assert_eq!(view["spec"]["volumes"][0]["name"], "kube-api-access");
    let set = &cluster.list(Kind::ReplicaSet)[0]["metadata"];
    assert_eq!(view["metadata"]["ownerReferences"][0]["uid"], set["uid"]);
    let node = format!("spec.nodeName={}", text(&view["spec"]["nodeName"]));
    assert_eq!(cluster.select(Kind::Pod, "app=web", &node), [view]);
    assert!(cluster.select(Kind::Pod, "", "spec.nodeName=n9").is_empty());

    for (reason, event) in [
        ("waiting for its readiness probe", "Waiting"),
        ("readiness probe failed", "Unhealthy"),
    ] {
        let mut report = cluster.status(&task, TaskState::Running, false);
        let detail = report.container.as_mut().unwrap().detail.as_mut().unwrap();
        detail.containers.last_mut().unwrap().reason = reason.to_owned();
        report.err = reason.to_owned();
        cluster.send(report);
        let events = cluster.events(&pod);
        assert!(events.contains(&format!("{event}: {reason}")), "{events}");
        assert!(!events.contains("Failed:"), "{events}");
    }

    let mut report = cluster.status(&task, TaskState::Running, false);
    let detail = report.container.as_mut().unwrap().detail.as_mut().unwrap();
    let app = detail.containers.last_mut().unwrap();
    app.phase = ContainerPhase::Waiting;
    app.code = "CrashLoopBackOff".into();
    app.restarts = 3;
    app.previous = Some(PreviousContainer {
        exit_code: 2,
        finished_at: cluster.now.whole_seconds(),
        ..PreviousContainer::default()
    });
    cluster.send(report);
    assert!(row(&cluster).starts_with("0/2 CrashLoopBackOff 3 ("));
    assert_eq!(cluster.get(Kind::Pod, &pod)["status"]["phase"], "Running");
    assert!(
        cluster
            .events(&pod)
            .contains("BackOff: Back-off restarting failed container app")
    );

    cluster.delete(Kind::Deployment, "web").unwrap();
    assert!(row(&cluster).starts_with("0/2 Terminating"));
    cluster.settle();
    assert!(cluster.list(Kind::Pod).is_empty());
}

#[test]
fn a_pending_pod_shows_its_reason() {
    let mut cluster = Cluster::new(1);
    let mut pod = workload(Kind::Pod, "big", "app:1", 1);
    pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "64"}});
    cluster.put(pod);
    assert_eq!(row(&cluster), "0/1 Pending 0");
    cluster.plan();
    let view = cluster.get(Kind::Pod, "big");
    let scheduled = condition(&view, "PodScheduled");
    assert_eq!(
        [&scheduled["status"], &scheduled["reason"]],
        ["False", "Unschedulable"]
    );
    assert!(text(&scheduled["message"]).contains("insufficient resources on 2 nodes"));
    assert!(
        cluster
            .events("big")
            .starts_with("FailedScheduling: no suitable node")
    );
}

#[test]
fn the_qos_class_follows_requests_and_limits() {
    let both = json!({"cpu": "1", "memory": "1Gi"});
    for (resources, class) in [
        (json!({}), "BestEffort"),
        (json!({"requests": both}), "Burstable"),
        (json!({"limits": {"cpu": "1"}}), "Burstable"),
        (json!({"limits": both}), "Guaranteed"),
    ] {
        let mut cluster = Cluster::new(1);
        let mut web = workload(Kind::Deployment, "web", "app:1", 1);
        web["spec"]["template"]["spec"]["containers"][0]["resources"] = resources;
        cluster.put(web);
        cluster.plan();
        assert_eq!(cluster.list(Kind::Pod)[0]["status"]["qosClass"], class);
    }
}

#[test]
fn a_pod_on_a_node_that_is_down_is_not_ready() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::DaemonSet, "logs", "app:1", 1));
    cluster.settle();
    cluster.observe(2, NodeState::Down);
    let pod = &cluster.select(Kind::Pod, "", "spec.nodeName=n2")[0];
    assert_eq!(condition(pod, "Ready")["reason"], "NodeNotReady");
    assert_eq!(
        cluster.get(Kind::DaemonSet, "logs")["status"]["numberReady"],
        1
    );
}

#[test]
fn a_bare_pod_outlives_its_task_and_terminates_after_its_document() {
    let mut cluster = Cluster::new(1);
    let mut pod = workload(Kind::Pod, "once", "app:1", 1);
    pod["spec"]["restartPolicy"] = "Never".into();
    cluster.put(pod.clone());
    cluster.settle();
    cluster.report(&cluster.task("once"), TaskState::Complete, false);
    cluster.settle();
    assert_eq!(row(&cluster), "0/1 Completed 0");
    cluster.delete(Kind::Pod, "once").unwrap();
    assert_eq!(cluster.get(Kind::Pod, "once"), Value::Null);

    cluster.put(pod);
    cluster.settle();
    let uid = cluster.get(Kind::Pod, "once")["metadata"]["uid"].take();
    cluster.delete(Kind::Pod, "once").unwrap();
    assert_eq!(row(&cluster), "1/1 Terminating 0");
    assert_eq!(cluster.get(Kind::Pod, "once")["metadata"]["uid"], uid);
}

#[test]
fn a_bare_pod_fails_at_its_deadline() {
    let mut cluster = Cluster::new(1);
    let mut pod = workload(Kind::Pod, "slow", "app:1", 1);
    pod["spec"]["activeDeadlineSeconds"] = 30.into();
    cluster.put(pod);
    cluster.settle();
    cluster.wait(31);
    cluster.settle();
    let status = &cluster.get(Kind::Pod, "slow")["status"];
    assert_eq!(
        [&status["phase"], &status["reason"]],
        ["Failed", "DeadlineExceeded"]
    );
}

#[test]
fn usage_appears_in_metrics_and_in_autoscalers() {
    let mut cluster = Cluster::new(1);
    let mut web = workload(Kind::Deployment, "web", "app:1", 1);
    web["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "500m"}});
    cluster.put(web);
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    cluster.put(object(
        Kind::HorizontalPodAutoscaler,
        "web",
        json!({"scaleTargetRef": target, "maxReplicas": 3}),
    ));
    cluster.settle();
    let state = &cluster.state;
    let now = cluster.now;
    let task = state.tasks().next().unwrap();
    let usage = Usage {
        cores: Some(0.25),
        memory_bytes: Some(2 << 20),
        ..Usage::default()
    };
    let tasks = vec![TaskLoad {
        task: task.id,
        usage: usage.clone(),
    }];
    let load = Arc::new(NodeLoad {
        at: now,
        usage,
        tasks,
        ..NodeLoad::default()
    });
    let loads = Loads {
        nodes: [(task.node.unwrap(), load)].into(),
        ..Loads::default()
    };

    let usage = json!({"cpu": "250000000n", "memory": "2048Ki"});
    assert_eq!(metrics::nodes(state, &loads, now)[0]["usage"], usage);
    let pods = metrics::pods(state, &loads, Some(NAMESPACE), now);
    assert_eq!(
        pods[0]["containers"],
        json!([{"name": "app", "usage": usage}])
    );
    assert!(metrics::pods(state, &loads, Some("default"), now).is_empty());

    let resource = Kind::HorizontalPodAutoscaler.resource();
    let mut autoscaler = cluster.get(resource.kind, "web");
    metrics::add_current(state, &loads, std::slice::from_mut(&mut autoscaler));
    let table = crate::table(resource, vec![autoscaler], "None", now);
    assert_eq!(table["rows"][0]["cells"][2], "cpu: 50%/80%");
}

#[test]
fn container_counters_have_their_time_unless_the_clock_is_wrong() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 1));
    cluster.settle();
    let task = cluster.state.tasks().next().unwrap().id;
    let usage = Usage::default();
    let mut load = NodeLoad {
        tasks: vec![TaskLoad { task, usage }],
        ..NodeLoad::default()
    };
    assert!(cadvisor::page(&cluster.state, &load, cluster.now).is_none());
    load.counters = Some(vec![CounterSample {
        task: Some(task),
        at: cluster.now,
        cpu_ns: Some(1_500_000_000),
        ..CounterSample::default()
    }]);
    let at_ms = format!(" {}", cluster.now.0 / 1_000_000);
    for (age_s, time) in [(5, at_ms.as_str()), (3600, ""), (-3600, "")] {
        let now = cluster.now + Nanos::from_secs(age_s);
        let page = cadvisor::page(&cluster.state, &load, now).unwrap().finish();
        let end = format!("cpu=\"total\"}} 1.5{time}\n");
        assert!(page.contains(&end), "{page}");
    }
}
