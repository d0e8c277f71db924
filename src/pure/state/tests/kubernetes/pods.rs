//! The names, labels, tokens and files of pods, and how their changes reach the nodes.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use swarmr_spec::kubernetes::JobLimits;

use super::super::any::lookups::assert_lookups_match_scans;
use super::super::isolation::{selector, write_selector};
use super::*;
use crate::assignment::{AssignedPod, AssignmentCache};
use crate::objects::account_token::AccountToken;
use crate::objects::cluster::Authority;
use crate::objects::rotation::{NextRoot, RootChange};
use crate::{Task, TaskMetadata, token_key_document};

/// Returns a Deployment that reads the ConfigMap `settings`, its token and the root certificates.
fn config_reading_deployment() -> ServiceSpec {
    let mut spec = workload(WorkloadKind::Deployment, "h1");
    let volume = json!({
        "Name": "files",
        "Files": [{"From": {"Kind": swarmr_spec::file::FileKind::Config, "Name": "settings", "Kubernetes": true}}],
        "Fields": [{"Path": "token", "Field": "Token"}, {"Path": "ca.crt", "Field": "ClusterCa"}],
    });
    spec.swarmr.as_mut().unwrap().task_volumes = vec![serde_json::from_value(volume).unwrap()];
    spec
}

/// Returns a cluster in which node 1 runs one task of `spec`.
fn running(spec: ServiceSpec) -> Log {
    let mut log = kubernetes_cluster();
    log.put_workload(spec);
    log.running(1, 1, 1);
    assert_lookups_match_scans(&log.state);
    log
}

/// Returns the pod that the leader would send to node 1 after the last entry.
fn sent_pod(log: &Log, cache: &mut AssignmentCache) -> AssignedPod {
    assert_eq!(log.state.touched().assignments(), log.state.index());
    cache.update(&log.state, &BTreeSet::new());
    let sent = cache
        .assignment(&log.state, node(1), Stamp::default())
        .unwrap()
        .into_assignment();
    assert_eq!(sent, log.assignment_of(1));
    AssignedPod::clone(sent.tasks[0].pod.as_ref().unwrap())
}

#[test]
fn pods_are_named_as_in_kubernetes() {
    let id = TaskId::of(service(1), 0x1234_5678_9abc_def0);
    let suffix = &id.to_string()[..8];
    let completion = Slot::Completion { run: 7, number: 2 };
    let long = "w".repeat(70);
    for (kind, name, slot, expected, hostname) in [
        (
            WorkloadKind::Deployment,
            "web",
            Slot::Replica(3),
            "web-h1-ID",
            "web-h1-ID",
        ),
        (
            WorkloadKind::StatefulSet,
            "web",
            Slot::Replica(3),
            "web-2",
            "web-2",
        ),
        (
            WorkloadKind::DaemonSet,
            "web",
            Slot::Node(node(1)),
            "web-ID",
            "web-ID",
        ),
        (
            WorkloadKind::CronJob,
            "web",
            completion,
            "web-7-ID",
            "web-7-ID",
        ),
        (WorkloadKind::Job, "web", completion, "web-2-ID", "web-2"),
        (
            WorkloadKind::Pod,
            &long,
            Slot::Replica(1),
            &long,
            &long[..63],
        ),
        (
            WorkloadKind::Deployment,
            &long,
            Slot::Replica(1),
            &format!("{}-ID", &long[..54]),
            &format!("{}-ID", &long[..54]),
        ),
    ] {
        let mut spec = workload(kind, "h1");
        settings(&mut spec).name = name.to_owned();
        settings(&mut spec).job = Some(JobLimits {
            indexed: kind == WorkloadKind::Job,
            ..JobLimits::default()
        });
        let state = running(spec).state;
        let task = Task {
            id,
            slot,
            ..Task::clone(state.task(task(1)).unwrap())
        };
        assert_eq!(state.pod_name(&task), expected.replace("ID", suffix));
        assert_eq!(state.pod_hostname(&task), hostname.replace("ID", suffix));
        assert_eq!(state.pod_uid(&task) == "uid-1", kind == WorkloadKind::Pod);
        let labels = state.pod_labels(&task);
        let own = match kind {
            WorkloadKind::StatefulSet => ("statefulset.kubernetes.io/pod-name", "web-2"),
            WorkloadKind::CronJob => ("batch.kubernetes.io/job-name", "web-7"),
            WorkloadKind::Job => ("batch.kubernetes.io/job-completion-index", "2"),
            _ => ("app", "web"),
        };
        assert_eq!(labels[own.0], own.1);
        assert!(state.selects(&format!("{}={}", own.0, own.1).parse().unwrap(), &task));
    }
}

#[test]
fn a_swarm_task_has_a_valid_pod_name_and_its_services_short_name() {
    let mut log = kubernetes_cluster();
    log.create(1, app("team_Shop_db", "db"));
    log.running(1, 1, 1);
    let task = log.state.task(task(1)).unwrap();
    assert_eq!(log.state.pod_name(task), "shop-db-00000000");
    assert_eq!(log.state.pod_labels(task)["swarmr.io/service"], "Shop_db");
    assert_eq!(log.assignment_of(1).tasks[0].pod, None);
}

#[test]
fn a_swarm_task_with_a_long_name_has_a_label_that_clients_can_select() {
    let name = "s".repeat(80);
    let mut log = kubernetes_cluster();
    log.create(1, app(&name, "db"));
    log.running(1, 1, 1);
    let task = log.state.task(task(1)).unwrap();
    let (key, value) = crate::objects::task_labels::selectable_label(&name);
    assert!(value.len() <= 63 && log.state.pod_name(task).len() <= 63);
    assert_eq!(log.state.pod_labels(task)[key], value);
}

#[test]
fn nodes_with_one_host_name_have_different_names() {
    let mut log = kubernetes_cluster();
    let mut duplicate = add_node(3 << 100, Role::Worker);
    duplicate.description.hostname = "N2".to_owned();
    accepted(log.apply(Op::AddNode(Box::new(duplicate))));
    assert_lookups_match_scans(&log.state);
    let names: Vec<String> = log
        .state
        .nodes()
        .map(|it| log.state.kubernetes_node_name(it))
        .collect();
    assert_eq!(
        names,
        [
            "n1",
            "n2",
            &format!("n2-{}", &node(3 << 100).to_string()[..8])
        ]
    );
    for (name, known) in names.iter().zip(log.state.nodes()) {
        assert_eq!(log.state.kubernetes_node(name), Some(known));
    }
    assert_eq!(log.state.kubernetes_node("n"), None);
}

#[test]
fn only_a_document_that_a_pod_reads_changes_assignments() {
    let mut log = running(config_reading_deployment());
    let assigned = log.state.touched().assignments();
    for path in [
        "configmaps/team/other",
        "configmaps/default/settings",
        "secrets/team/settings",
    ] {
        log.store(path, json!({"data": {}}));
    }
    assert_eq!(log.state.touched().assignments(), assigned);
    assert_eq!(log.assignment_of(1).files, []);
    let mut ids = BTreeSet::new();
    for value in ["1", "2"] {
        let body = json!({"data": {"a": value}});
        log.store("configmaps/team/settings", body.clone());
        assert_eq!(log.state.touched().assignments(), log.state.index());
        let Assignment {
            named_files, files, ..
        } = log.assignment_of(1);
        assert_eq!(
            (&*named_files[0].name, named_files[0].id),
            ("team/settings", files[0].id)
        );
        assert_eq!(files[0].data, Some(SecretPayload::new(body.to_string())));
        assert!(ids.insert(files[0].id));
        assert_eq!(log.assignment_of(2).files, []);
    }
    log.store("configmaps/team/settings", Value::Null);
    assert_eq!(log.assignment_of(1).named_files, []);
}

#[test]
fn a_pod_gets_a_token_for_each_audience() {
    let mut spec = workload(WorkloadKind::Deployment, "h1");
    let file = json!({"Path": "token", "Field": {"TokenFor": "vault"}});
    let volume = json!({"Name": "files", "Fields": [file]});
    spec.swarmr.as_mut().unwrap().task_volumes = vec![serde_json::from_value(volume).unwrap()];
    let mut log = running(spec);
    log.apply(write(
        vec![change(&log.state, token_key_document(), &json!(1))],
        Vec::new(),
    ));
    let pod = sent_pod(&log, &mut AssignmentCache::default());
    assert_eq!(pod.token, None);
    let text = str::from_utf8(pod.audience_tokens["vault"].expose()).unwrap();
    let token = AccountToken::verify(text, b"1").unwrap();
    assert_eq!(token.audiences, ["vault"]);
    assert_eq!(token.task, Some(task(1)));
}

#[test]
fn a_new_account_reaches_a_running_pod() {
    let mut log = running(config_reading_deployment());
    let mut cache = AssignmentCache::default();
    let keys = [
        token_key_document(),
        DocumentKey::new("serviceaccounts", "team", "default"),
    ];
    let [before, after] = keys.map(|key| {
        accepted(log.apply(write(vec![change(&log.state, key, &json!(1))], Vec::new())));
        sent_pod(&log, &mut cache).token
    });
    assert_ne!(before, after);
}

#[test]
fn the_token_key_and_a_new_root_reach_a_running_pod() {
    let mut log = running(config_reading_deployment());
    let mut cache = AssignmentCache::default();
    assert_eq!(sent_pod(&log, &mut cache).token, None);
    log.apply(write(
        vec![change(&log.state, token_key_document(), &json!(1))],
        Vec::new(),
    ));
    let pod = sent_pod(&log, &mut cache);
    let token =
        AccountToken::verify(str::from_utf8(pod.token.unwrap().expose()).unwrap(), b"1").unwrap();
    assert_eq!(
        (&*token.namespace, &*token.account, token.task),
        ("team", "default", Some(task(1)))
    );
    assert_eq!((&*pod.cluster_ca, &*pod.node_name), ("root\n", "n1"));

    let stored = log.state.cluster().unwrap().clone();
    let authority = Authority {
        root_pem: "next\n".to_owned(),
        key_pem: "key".to_owned(),
    };
    let change = Box::new(RootChange::Replace(NextRoot {
        authority,
        cross_signed_pem: String::new(),
    }));
    accepted(log.apply(Op::ChangeRoot {
        version: stored.meta.version,
        spec: Box::new(stored.spec.clone()),
        change,
    }));
    assert_eq!(&*sent_pod(&log, &mut cache).cluster_ca, "root\nnext\n");
}

#[test]
fn the_labels_of_one_pod_reach_it_and_its_services() {
    let mut log = running(config_reading_deployment());
    let mut cache = AssignmentCache::default();
    accepted(log.apply(write_selector(
        &log.state,
        selector("team_canary", "track=canary,!app", &[]),
    )));
    assert_eq!(
        sent_pod(&log, &mut cache).labels,
        [("app".to_owned(), "web".to_owned())].into()
    );
    assert_eq!(log.assignment_of(1).selectors[0].members, []);
    let labels = [
        ("app".to_owned(), None),
        ("track".to_owned(), Some("canary".to_owned())),
    ]
    .into();
    let metadata = Box::new(TaskMetadata {
        labels,
        ..TaskMetadata::default()
    });
    accepted(log.apply(Op::SetTaskMetadata {
        task: task(1),
        metadata,
    }));
    assert!(sent_pod(&log, &mut cache).labels.keys().eq(["track"]));
    assert_eq!(log.assignment_of(1).selectors[0].members.len(), 1);
    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(
        restored.task_metadata(task(1)),
        log.state.task_metadata(task(1))
    );
    log.plan(vec![crate::Change::DeleteTask { task: task(1) }]);
    assert_eq!(log.state.task_metadata(task(1)), None);
}

#[test]
fn stale_pod_label_write_is_rejected() {
    let mut log = running(config_reading_deployment());
    let seen = log.state.index();
    let label = |key: &str| {
        let metadata = Box::new(TaskMetadata {
            labels: [(key.to_owned(), Some("1".to_owned()))].into(),
            ..TaskMetadata::default()
        });
        Op::WriteDocuments(Box::new(DocumentWrite {
            effects: vec![Op::SetTaskMetadata {
                task: task(1),
                metadata,
            }],
            seen,
            ..DocumentWrite::default()
        }))
    };
    accepted(log.apply(label("first")));
    assert!(matches!(
        log.apply(label("second")),
        Reply::Rejected(Rejected::DocumentChanged { .. })
    ));
    let stored = log.state.task_metadata(task(1)).unwrap();
    assert!(stored.labels.keys().eq(["first"]));
}

#[test]
fn a_pull_secret_gives_the_most_specific_login_for_the_image() {
    let mut spec = workload(WorkloadKind::Deployment, "h1");
    settings(&mut spec).pull_secrets = vec!["absent".to_owned(), "pull".to_owned()];
    let mut log = running(spec);
    let login = |name: &str| json!({"username": name, "password": "x"});
    for (auths, expected) in [
        (
            json!({"other.test": login("a"), "registry.test/bank": login("b")}),
            None,
        ),
        (json!({"https://*.test/v1/": login("a")}), Some(("a", "x"))),
        (
            json!({"registry.test": login("a"), "registry.test/shop": {"auth": BASE64_STANDARD.encode("b:y:z")}}),
            Some(("b", "y:z")),
        ),
        (json!([1]), None),
    ] {
        let file = BASE64_STANDARD.encode(json!({"auths": auths}).to_string());
        log.store(
            "secrets/team/pull",
            json!({"data": {".dockerconfigjson": file}}),
        );
        assert_eq!(log.state.touched().assignments(), log.state.index());
        let sent = log.assignment_of(1).logins.pop().and_then(|it| it.auth);
        let sent: Option<Value> = sent.map(|it| serde_json::from_slice(it.expose()).unwrap());
        let expected = expected.map(
            |it| json!({"username": it.0, "password": it.1, "serveraddress": "registry.test"}),
        );
        assert_eq!(sent, expected);
    }
}

#[test]
fn the_newest_pull_secret_wins_over_that_of_an_older_pod() {
    let with_secret = |name: &str| {
        let mut spec = workload(WorkloadKind::Deployment, "h1");
        settings(&mut spec).pull_secrets = vec![name.to_owned()];
        spec
    };
    let mut log = running(with_secret("old"));
    for name in ["old", "new"] {
        let file = json!({"auths": {"registry.test": {"username": name, "password": "x"}}});
        let data = json!({".dockerconfigjson": BASE64_STANDARD.encode(file.to_string())});
        log.store(&format!("secrets/team/{name}"), json!({"data": data}));
    }
    log.put_workload(with_secret("new"));
    let auth = log.assignment_of(1).logins.pop().unwrap().auth.unwrap();
    let auth: Value = serde_json::from_slice(auth.expose()).unwrap();
    assert_eq!(auth["username"], "new");
}

#[test]
fn a_token_is_valid_only_unchanged_and_with_its_key() {
    let token = AccountToken {
        namespace: "team".to_owned(),
        account: "robot".to_owned(),
        audiences: vec!["vault".to_owned()],
        expires_at: Some(Timestamp(7_000_000_000)),
        ..AccountToken::default()
    };
    let text = token.sign(b"key");
    assert_eq!(AccountToken::verify(&text, b"key"), Some(token.clone()));
    assert_eq!(AccountToken::verify(&text, b"other"), None);
    let parts: Vec<&str> = text.split('.').collect();
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(parts[1]).unwrap()).unwrap();
    assert_eq!(
        (&claims["sub"], &claims["exp"]),
        (&json!("system:serviceaccount:team:robot"), &json!(7))
    );
    let other = AccountToken {
        account: "admin".to_owned(),
        ..token
    }
    .sign(b"other");
    let signed = other.rsplit_once('.').unwrap().0;
    for bad in [
        "",
        "..",
        signed,
        &format!("{signed}."),
        &format!("{signed}.{}", parts[2]),
    ] {
        assert_eq!(AccountToken::verify(bad, b"key"), None, "{bad}");
    }
}
