//! Tests of the tasks of Kubernetes workloads.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use swarmr_spec::container::{LABEL_SECRET_ARGS, LABEL_SECRET_ENV};
use swarmr_spec::file::FileKind;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::NetworkAttachmentConfig;
use swarmr_state::assignment::{AssignedPod, Assignment};

use super::storage::{main_spec, source, start};
use super::*;

const TOKEN: &str = "header.claims.signature";

pub(super) fn workload(main: Value, mut extension: Value) -> (Node, TaskId) {
    extension["Kubernetes"] =
        json!({"Name": "web", "ServiceAccount": "app", "Subdomain": "peers", "ClusterDns": true});
    if extension["Restart"].is_null() {
        extension["Restart"] = json!({"InPlace": true});
    }
    let (mut node, task) = with_pod(main, extension);
    node.fixture.networks[0].name = "kube".to_owned();
    node.fixture.tasks[0].pod = Some(Arc::new(AssignedPod {
        volumes: [].into(),
        name: "web-0".to_owned(),
        namespace: "default".to_owned(),
        uid: "uid".to_owned(),
        hostname: "web-0".to_owned(),
        node_name: "h1".to_owned(),
        labels: [("app".to_owned(), "web".to_owned())].into(),
        annotations: [].into(),
        api: Some(("10.91.1.1".to_owned(), 443)),
        token: Some(SecretPayload::new(TOKEN)),
        audience_tokens: [("vault".to_owned(), SecretPayload::new("for-vault"))].into(),
        cluster_ca: "ca".into(),
        ..AssignedPod::default()
    }));
    (node, task)
}

fn set_config_map(node: &mut Node, name: &str, data: &Value) {
    let name = format!("default/{name}");
    let document = json!({"data": data}).to_string();
    node.fixture.set_named(FileKind::Config, &name, &document);
}

fn config_map(name: &str, key: &str) -> Value {
    json!({"Kind": "config", "Name": name, "Key": key, "Kubernetes": true})
}

fn variable(name: &str, source: &str, value: Value) -> Value {
    json!({"Name": name, "Value": {source: value}})
}

async fn wait_for_code(agent: &Agent, task: TaskId, name: &str, code: &str) -> ContainerReport {
    let found = detail(agent, task, |it| member(it, name).code == code).await;
    member(&found, name).clone()
}

fn assignment_with(
    node: &mut Node,
    change: impl FnOnce(&mut swarmr_spec::ServiceSpec),
) -> Assignment {
    let mut assignment = node.fixture.assignment();
    change(Arc::make_mut(&mut assignment.specs[0].spec));
    assignment
}

#[tokio::test]
async fn variables_are_evaluated_in_order_once_their_sources_exist() {
    let secret = json!({"Kind": "secret", "Name": "db", "Key": "password", "Kubernetes": true});
    let variables = [
        variable("APP_", "AllKeys", config_map("settings", "")),
        variable(
            "APP_MODE",
            "Literal",
            json!("$(APP_MODE)+$(IP) {{.Task.ID}}"),
        ),
        variable("IP", "Field", json!("PodIp")),
        variable("CPUS", "Field", json!({"NodeCpu": {"DivisorMilli": 3000}})),
        variable("PASSWORD", "Key", secret),
        variable(
            "URL",
            "Literal",
            json!("u:$(PASSWORD)@$(KUBERNETES_SERVICE_HOST)"),
        ),
    ];
    let main = json!({"Image": "web:1", "User": ":7", "Args": ["--url=$(URL)", "$$(IP)"]});
    let (mut node, task) = workload(main, json!({"Container": {"Variables": variables}}));
    let agent = started(&mut node);
    let blocked = wait_for_code(&agent, task, "main", "CreateContainerConfigError").await;
    assert_eq!(blocked.reason, r#"configmap "settings" not found"#);
    set_config_map(&mut node, "settings", &json!({"MODE": "fast"}));
    let secret = r#"{"data": {"password": "czM="}}"#;
    node.fixture
        .set_named(FileKind::Secret, "default/db", secret);
    agent.assign(node.fixture.assignment());
    let spec = main_spec(&node, &agent, task, 0).await;
    for expected in [
        "APP_MODE=fast+$(IP) {{.Task.ID}}",
        "IP=10.91.1.10",
        "CPUS=2",
        "KUBERNETES_PORT_443_TCP=tcp://10.91.1.1:443",
    ] {
        assert!(spec.env.iter().any(|it| it == expected), "{:?}", spec.env);
    }
    assert_eq!(spec.args, ["--url=u:s3@10.91.1.1", "$(IP)"]);
    assert_eq!(spec.user, "65532:7");
    assert_eq!(spec.healthcheck.unwrap().test, ["NONE"]);
    let labels = node.engine.containers().pop().unwrap().labels;
    assert_eq!(labels[LABEL_SECRET_ENV], "PASSWORD,URL");
    assert!(labels.contains_key(LABEL_SECRET_ARGS));
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_container_gets_the_variables_of_its_namespaces_services() {
    let all = [
        "MY_DB_PORT=own:90",
        "MY_DB_PORT_53_UDP=udp://10.91.1.100:53",
        "MY_DB_PORT_53_UDP_ADDR=10.91.1.100",
        "MY_DB_PORT_53_UDP_PORT=53",
        "MY_DB_PORT_53_UDP_PROTO=udp",
        "MY_DB_PORT_90_TCP=tcp://10.91.1.100:90",
        "MY_DB_PORT_90_TCP_ADDR=10.91.1.100",
        "MY_DB_PORT_90_TCP_PORT=90",
        "MY_DB_PORT_90_TCP_PROTO=tcp",
        "MY_DB_SERVICE_HOST=10.91.1.100",
        "MY_DB_SERVICE_PORT=90",
        "MY_DB_SERVICE_PORT_DNS_UDP=53",
    ];
    let own = ["MY_DB_PORT=own:$(MY_DB_SERVICE_PORT)"];
    for (setting, expected) in [(None, &all[..]), (Some(false), &own[..])] {
        let variables = [variable(
            "MY_DB_PORT",
            "Literal",
            json!("own:$(MY_DB_SERVICE_PORT)"),
        )];
        let extension = json!({"Container": {"Variables": variables}});
        let (mut node, task) = workload(json!({"Image": "web:1"}), extension);
        let agent = node.start();
        let mut assignment = assignment_with(&mut node, |spec| {
            let template = json!({"spec": {"enableServiceLinks": setting}});
            let extension = spec.swarmr.as_mut().unwrap();
            extension.kubernetes.as_mut().unwrap().template = template.to_string().into();
        });
        for (name, namespace, address, kubernetes) in [
            ("headless", "", None, true),
            ("kubernetes", "", Some("10.91.1.104"), true),
            ("my-db", "", Some("10.91.1.100"), true),
            ("my-db.lb", "", Some("10.91.1.101"), true),
            ("native", "", Some("10.91.1.102"), false),
            ("team_other", "team", Some("10.91.1.103"), true),
        ] {
            let service = json!({
                "name": name, "namespace": namespace, "address": address, "kubernetes": kubernetes,
                "network": assignment.networks[0].id, "aliases": [], "sticky": false, "members": [],
                "ports": [
                    {"name": "", "protocol": "tcp", "port": 90, "masquerade": false},
                    {"name": "dns-udp", "protocol": "udp", "port": 53, "masquerade": false},
                ],
            });
            let service = serde_json::from_str(&service.to_string()).unwrap();
            assignment.selectors.push(Arc::new(service));
        }
        agent.assign(assignment);
        let mut found = main_spec(&node, &agent, task, 0).await.env;
        assert!(found.contains(&"KUBERNETES_SERVICE_HOST=10.91.1.1".to_owned()));
        found.retain(|entry| !entry.starts_with("KUBERNETES_"));
        assert_eq!(found, expected);
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_pod_on_the_host_network_gets_the_cluster_ip_of_the_api() {
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({}));
    node.fixture.tasks[0].attachments.clear();
    let agent = node.start();
    let mut assignment = assignment_with(&mut node, |spec| {
        spec.task_template.networks = vec![NetworkAttachmentConfig {
            target: "host".to_owned(),
            ..NetworkAttachmentConfig::default()
        }];
    });
    let service = json!({
        "name": "kubernetes", "namespace": "", "address": "10.91.1.104", "api_server": true,
        "network": assignment.networks[0].id, "aliases": [], "sticky": false, "members": [],
        "ports": [{"name": "https", "protocol": "tcp", "port": 443, "masquerade": false}],
    });
    let service = serde_json::from_str(&service.to_string()).unwrap();
    assignment.selectors.push(Arc::new(service));
    agent.assign(assignment);
    let found = main_spec(&node, &agent, task, 0).await.env;
    assert!(found.contains(&"KUBERNETES_SERVICE_HOST=10.91.1.104".to_owned()));
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn the_sandbox_has_the_pods_name_and_the_clusters_search_list() {
    for (is_on_host, hostname) in [(false, "web-0"), (true, "")] {
        let main = json!({"Image": "web:1", "DNSConfig": {"Search": ["example.test"]}});
        let (mut node, task) = workload(main, json!({}));
        node.fixture.tasks[0].attachments.retain(|_| !is_on_host);
        let agent = node.start();
        agent.assign(assignment_with(&mut node, |spec| {
            spec.task_template.networks = vec![NetworkAttachmentConfig {
                target: if is_on_host { "host" } else { "kube" }.to_owned(),
                ..NetworkAttachmentConfig::default()
            }];
        }));
        wait_for_state(&agent, task, TaskState::Running).await;
        let spec = node.engine.spec_of(&sandbox(&node).id).unwrap();
        let dns = spec.dns_config.unwrap();
        let search = "default.svc.cluster.local svc.cluster.local cluster.local example.test";
        assert_eq!(dns.search.join(" "), search);
        assert_eq!(dns.options, ["ndots:5"]);
        assert_eq!(spec.hostname, hostname);
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn directories_follow_their_sources_and_keep_nested_mount_points() {
    let file = |path: &str, field: &str| json!({"Path": path, "Field": field, "Mode": 0o400});
    let extension = json!({
        "FsGroup": 9,
        "TaskVolumes": [
            {"Name": "etc", "Files": [{"From": config_map("site", ""), "Mode": 0o644}]},
            {"Name": "pod", "Fields": [file("token", "Token"), file("labels", "Labels")]},
            {"Name": "work"},
        ],
        "Container": {
            "Variables": [variable("POD", "Field", json!("Name"))],
            "VolumeMounts": [
                {"Name": "etc", "Target": "/etc/app"},
                {"Name": "pod", "Target": "/etc/app/pod"},
                {"Name": "pod", "Target": "/etc/app/auth/token", "SubPath": "token"},
                {"Name": "work", "Target": "/work"},
                {"Name": "work", "Target": "/logs", "SubPath": "$(POD)", "ExpandSubPath": true},
            ],
        },
    });
    let (mut node, task) = workload(json!({"Image": "web:1", "User": "5"}), extension);
    let dir = tempfile::tempdir().unwrap();
    set_config_map(&mut node, "site", &json!({"a": "1", "b": "2"}));
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    let spec = main_spec(&node, &agent, task, 0).await;
    let etc = source(&spec, "/etc/app");
    let pod = source(&spec, "/etc/app/pod");
    let token = fs::metadata(pod.join("token")).unwrap();
    assert_eq!(
        (token.uid(), token.gid(), token.mode() & 0o777),
        (5, 9, 0o440)
    );
    assert_eq!(
        fs::read_to_string(source(&spec, "/etc/app/auth/token")).unwrap(),
        TOKEN
    );
    assert!(source(&spec, "/work").join("web-0").is_dir());
    assert_eq!(fs::read(etc.join("b")).unwrap(), b"2");

    set_config_map(&mut node, "site", &json!({"a": "3"}));
    let identity = Arc::make_mut(node.fixture.tasks[0].pod.as_mut().unwrap());
    identity.labels.insert("tier".to_owned(), "a\"b".to_owned());
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the labels change", async || {
        let labels = fs::read_to_string(pod.join("labels")).ok()?;
        (labels == "app=\"web\"\ntier=\"a\\\"b\"").then_some(())
    })
    .await;
    assert_eq!(fs::read(etc.join("a")).unwrap(), b"3");
    assert!(!etc.join("b").is_symlink());
    assert!(etc.join("pod").is_dir() && etc.join("auth/token").is_file());

    agent.close().await;
    let saved = fs::read(node.dir.path().join("agent/assignment")).unwrap();
    assert!(!String::from_utf8_lossy(&saved).contains(TOKEN));
    let agent = start(&node, dir.path());
    node.engine.exit_container(task, "main", 1);
    main_spec(&node, &agent, task, 1).await;
    assert_eq!(fs::read_to_string(pod.join("token")).unwrap(), TOKEN);
    remove(&mut node, agent, task).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_pull_keeps_the_pod_and_lets_its_init_containers_run() {
    let init = container("setup", "init", "tool:1", json!({}));
    let extension = json!({"Containers": [init], "Container": {"PullPolicy": "IfNotPresent"}});
    let (mut node, task) = workload(json!({"Image": "private:1"}), extension);
    let agent = started(&mut node);
    let failed = wait_for_code(&agent, task, "main", "ErrImagePull").await;
    assert!(failed.reason.contains("access denied"), "{failed:?}");
    wait_for_code(&agent, task, "main", "ImagePullBackOff").await;
    let init = wait_for_code(&agent, task, "setup", "Completed").await;
    assert!(init.started_at.is_some() && init.finished_at.is_some());
    let login = SecretPayload::new("{}");
    let policy = swarmr_runtime::PullPolicy::Always;
    node.engine
        .pull("private:1", policy, Some(&login))
        .await
        .unwrap();
    let ready = detail(&agent, task, |it| it.ready).await;
    let main = member(&ready, "main");
    assert!(main.code.is_empty() && main.started && main.image_id.contains("private:1"));
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_container_that_must_not_run_waits_with_the_kubelets_reason() {
    for (image, options, code, part) in [
        (
            "as-root:1",
            json!({"RunAsNonRoot": true}),
            "CreateContainerConfigError",
            "as root",
        ),
        (
            "private:1",
            json!({"PullPolicy": "Never"}),
            "ErrImageNeverPull",
            "policy of Never",
        ),
        (
            "broken:1",
            json!({}),
            "CrashLoopBackOff",
            "non-zero exit (1)",
        ),
    ] {
        let (mut node, task) = workload(json!({"Image": image}), json!({"Container": options}));
        let agent = started(&mut node);
        let waiting = wait_for_code(&agent, task, "main", code).await;
        assert!(waiting.reason.contains(part), "{waiting:?}");
        // The first restart has no delay.
        assert_eq!(waiting.restarts, u32::from(waiting.previous.is_some()));
        assert!(waiting.previous.is_none_or(|it| it.code == "Error"));
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_pod_that_never_restarts_ends_after_its_last_container() {
    for (image, code, end) in [
        ("job:1", "Completed", TaskState::Complete),
        ("broken:1", "Error", TaskState::Failed),
        ("unstartable:1", "StartError", TaskState::Failed),
    ] {
        let peer = container("peer", "peer", "forever:1", json!({}));
        let extension = json!({"Containers": [peer], "Restart": {}});
        let (mut node, task) = workload(json!({"Image": image}), extension);
        let agent = node.start();
        agent.assign(assignment_with(&mut node, |spec| {
            let never = serde_json::from_value(json!({"Condition": "none"}));
            spec.task_template.restart_policy = never.unwrap();
        }));
        wait_for_code(&agent, task, "main", code).await;
        detail(&agent, task, |it| member(it, "peer").started).await;
        node.engine.exit_container(task, "peer", 0);
        wait_for_state(&agent, task, end).await;
        wait_for_code(&agent, task, "peer", "Completed").await;
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_token_for_an_audience_is_mounted_but_not_saved() {
    let extension = json!({
        "TaskVolumes": [{"Name": "pod", "Fields": [{"Path": "token", "Field": {"TokenFor": "vault"}}]}],
        "Container": {"VolumeMounts": [{"Name": "pod", "Target": "/vault"}]},
    });
    let (mut node, task) = workload(json!({"Image": "web:1"}), extension);
    let dir = tempfile::tempdir().unwrap();
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    let spec = main_spec(&node, &agent, task, 0).await;
    let token = fs::read_to_string(source(&spec, "/vault").join("token")).unwrap();
    assert_eq!(token, "for-vault");

    agent.close().await;
    let saved = fs::read(node.dir.path().join("agent/assignment")).unwrap();
    assert!(!String::from_utf8_lossy(&saved).contains("for-vault"));
    let agent = start(&node, dir.path());
    remove(&mut node, agent, task).await;
}
