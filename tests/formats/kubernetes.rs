//! Samples of what format levels 3 and 4 added for the Kubernetes API.

use std::collections::BTreeSet;

use golden::{Form, Group};
use serde_json::json;
use swarmr_spec::extension::EphemeralContainer;
use swarmr_spec::file::FileKind;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::assignment::Stamp;
use swarmr_state::command::NewTask;
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::objects::task::{
    ContainerReport, DesiredState, PreviousContainer, Slot, TaskDetail, Waiting,
};
use swarmr_state::{
    Change, DocumentChange, DocumentContent, DocumentKey, DocumentScope, DocumentWrite, Op,
    Rejected, State, TaskMetadata, token_key_document,
};

use super::check_sample;
use super::samples::{WEB, node, spec, task};

/// The log index at which `operations` creates the service.
const WEB_VERSION: u64 = 3;

fn web() -> ServiceSpec {
    let from = json!({"Kind": FileKind::Config, "Name": "settings", "Kubernetes": true});
    spec(json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "Labels": {"app": "web"}}},
        "Swarmr": {
            "Kubernetes": {
                "Kind": "StatefulSet", "Name": "web", "Uid": "uid-1", "Template": "{}", "TemplateHash": "h1",
                "ServiceAccount": "robot", "Hostname": "host", "Subdomain": "peers", "PullSecrets": ["pull"],
                "Annotations": {"a": "1"}, "ClusterDns": true, "Claims": ["data"], "Revision": 2,
                "RevisionAnnotations": {"b": "2"}, "MinReady": 5, "UpdateOnDelete": true,
                "Job": {"BackoffLimit": 6, "Deadline": 7, "Indexed": true},
            },
            "Container": {
                "PullPolicy": "Never", "RunAsNonRoot": true, "StdinOnce": true,
                "Variables": [
                    {"Name": "A", "Value": {"Literal": "1"}},
                    {"Name": "B", "Value": {"Key": from}},
                    {"Name": "C", "Value": {"AllKeys": from}},
                    {"Name": "D", "Value": {"Field": {"NodeCpu": {"DivisorMilli": 1000}}}},
                    {"Name": "E", "Value": {"Field": {"Label": "app"}}},
                ],
                "VolumeMounts": [{"Name": "v", "Target": "/v", "SubPath": "$(A)", "ExpandSubPath": true}],
            },
            "TaskVolumes": [{
                "Name": "v",
                "Fields": [{"Path": "token", "Field": "Token", "Mode": 256}, {"Path": "ca.crt", "Field": "ClusterCa"}],
            }],
        },
    }))
}

fn created(key: DocumentKey, content: DocumentContent) -> DocumentChange {
    DocumentChange {
        key,
        version: None,
        content: Some(content),
    }
}

pub(super) fn operations() -> Vec<Op> {
    let content = |body: &'static str| DocumentContent {
        body: SecretPayload::new(body),
        ..DocumentContent::default()
    };
    let workload = DocumentContent {
        uid: "uid-1".to_owned(),
        owners: vec!["uid-0".to_owned()],
        deleting: true,
        warnings: vec!["a warning".to_owned()],
        service: Some(WEB),
        ..content("{}")
    };
    let write = DocumentWrite {
        changes: vec![
            created(
                DocumentKey::new("statefulsets.apps", "default", "web"),
                workload,
            ),
            created(
                DocumentKey::new("configmaps", "default", "settings"),
                content(r#"{"data":{"a":"1"}}"#),
            ),
            created(token_key_document(), content("a key")),
        ],
        effects: vec![Op::CreateService {
            id: WEB,
            spec: Box::new(web()),
            login: None,
        }],
        seen: 2,
        guards: vec![DocumentScope {
            resource: "limitranges".to_owned(),
            namespace: "default".to_owned(),
        }],
    };
    let metadata = Box::new(TaskMetadata {
        labels: [("app".to_owned(), None)].into(),
        annotations: [("a".to_owned(), Some("2".to_owned()))].into(),
        ..TaskMetadata::default()
    });
    vec![
        Op::WriteDocuments(Box::new(write)),
        Op::Plan(vec![Change::CreateTask(NewTask {
            id: task(1),
            service: WEB,
            slot: Slot::Replica(1),
            spec_version: WEB_VERSION,
            node: Some(node(1)),
            desired: DesiredState::Running,
            gate: DefaultBox::default(),
            in_rollout: false,
            in_move: false,
            taken_at: None,
            restarts: DefaultBox::default(),
        })]),
        Op::SetTaskMetadata {
            task: task(1),
            metadata,
        },
        Op::DeleteTask {
            task: task(1),
            respect_budget: true,
            force: true,
        },
    ]
}

#[test]
fn document_and_pod_formats_are_compatible_with_releases() {
    let state = super::isolation::state_after(operations());
    let mut group = Group::open("kubernetes", Form::Named);
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    let mut assignment = state
        .assignment(node(1), Stamp::default(), &BTreeSet::new())
        .unwrap();
    assert!(assignment.tasks[0].pod.as_ref().unwrap().token.is_some());
    assert_eq!(assignment.named_files.len(), 1);
    assignment.kubernetes_api = vec![([192, 0, 2, 1], 6443).into()];
    check_sample(&mut group, "assignment", &assignment);
    let report = ContainerReport {
        code: "CrashLoopBackOff".to_owned(),
        started: true,
        finished_at: Some(Timestamp(900)),
        image_id: "sha256:ab".to_owned(),
        previous: Some(PreviousContainer {
            started_at: Some(Timestamp(700)),
            code: "Error".to_owned(),
            ..PreviousContainer::default()
        }),
        ..ContainerReport::default()
    };
    check_sample(&mut group, "container", &report);
    let waiting = vec![
        Waiting::Claim("data".to_owned()),
        Waiting::MinReady(Timestamp(900)),
    ];
    check_sample(&mut group, "waiting", &waiting);
    let name = || "web".to_owned();
    let rejected = vec![
        Rejected::DocumentChanged { name: name() },
        Rejected::OwnedByDocument {
            kind: Kind::Document,
            name: name(),
            document: name(),
            command: name(),
        },
        Rejected::Budget {
            name: name(),
            available: 1,
            required: 2,
        },
    ];
    check_sample(&mut group, "rejected", &rejected);
    let exited = ContainerReport {
        message: "42 rows".to_owned(),
        previous: Some(PreviousContainer {
            message: "no such table".to_owned(),
            ..PreviousContainer::default()
        }),
        ..ContainerReport::default()
    };
    let detail = TaskDetail {
        ephemeral_containers: vec![exited],
        ..TaskDetail::default()
    };
    check_sample(&mut group, "ephemeral-report", &detail);
    let container = json!({"Name": "debug", "Role": "peer", "ContainerSpec": {"Image": "tools:1"}});
    let metadata = TaskMetadata {
        ephemeral_containers: vec![EphemeralContainer {
            definition: r#"{"name":"debug"}"#.into(),
            container: serde_json::from_value(container).unwrap(),
            target: "main".to_owned(),
        }],
        ..TaskMetadata::default()
    };
    check_sample(&mut group, "ephemeral-container", &metadata);
    group.finish();
}

#[test]
fn document_author_format_is_compatible_with_releases() {
    let content = DocumentContent {
        by_admin: true,
        ..DocumentContent::default()
    };
    let mut group = Group::open("document-authors", Form::Named);
    check_sample(&mut group, "by-admin", &content);
    group.finish();
}
