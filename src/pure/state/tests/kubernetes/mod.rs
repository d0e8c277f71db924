//! Documents, the ownership of native objects, and pods.

mod documents;
mod ownership;
mod pods;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_spec::kubernetes::{KubernetesApi, Workload, WorkloadKind};
use swarmr_spec::secret::SecretPayload;

use super::isolation::{app, cluster, write_namespace};
use super::routing::{accepted, refused};
use super::*;
use crate::assignment::{Assignment, Stamp};
use crate::command::ServiceChange;
use crate::store::check::check;
use crate::{DocumentChange, DocumentContent, DocumentKey, DocumentWrite, Rejected};

/// Returns a cluster with the Kubernetes API and the namespace `team`.
fn kubernetes_cluster() -> Log {
    let mut log = cluster();
    let stored = log.state.cluster().unwrap();
    let mut spec = Box::new(stored.spec.clone());
    spec.swarmr.get_or_insert_default().kubernetes_api = Some(KubernetesApi {
        port: 6443,
        names: Vec::new(),
    });
    accepted(log.apply(Op::UpdateCluster {
        version: stored.meta.version,
        spec,
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    }));
    accepted(log.apply(write_namespace(&log.state, "team", "")));
    log
}

/// Parses `RESOURCE/NAMESPACE/NAME`.
pub(super) fn key(path: &str) -> DocumentKey {
    let parts: Vec<&str> = path.split('/').collect();
    DocumentKey::new(parts[0], parts[1], parts[2])
}

/// Writes a document at its current version, or removes it if `body` is null.
pub(super) fn change(state: &State, key: DocumentKey, body: &Value) -> DocumentChange {
    let content = DocumentContent {
        uid: format!("uid of {key}"),
        body: SecretPayload::new(body.to_string()),
        ..DocumentContent::default()
    };
    DocumentChange {
        version: state.document(&key).map(|it| it.meta.version),
        content: (!body.is_null()).then_some(content),
        key,
    }
}

pub(super) fn write(changes: Vec<DocumentChange>, effects: Vec<Op>) -> Op {
    Op::WriteDocuments(Box::new(DocumentWrite {
        changes,
        effects,
        ..DocumentWrite::default()
    }))
}

/// Returns the service of the workload `web` in `team`. `template` is also its hash.
fn workload(kind: WorkloadKind, template: &str) -> ServiceSpec {
    let mut spec = image(app("team_web", "web"), "registry.test/shop/web");
    spec.task_template.container_spec.labels = spec.labels.clone();
    spec.swarmr.get_or_insert_default().kubernetes = Some(Box::new(Workload {
        kind,
        name: "web".to_owned(),
        uid: "uid-1".to_owned(),
        template: template.into(),
        template_hash: template.to_owned(),
        ..Workload::default()
    }));
    spec
}

fn settings(spec: &mut ServiceSpec) -> &mut Workload {
    spec.swarmr.as_mut().unwrap().kubernetes.as_mut().unwrap()
}

/// Creates or updates service 1.
fn put(state: &State, spec: ServiceSpec) -> Op {
    let id = service(1);
    let login = None;
    match state.service(id) {
        None => Op::CreateService {
            id,
            spec: Box::new(spec),
            login,
        },
        Some(stored) => Op::UpdateService {
            id,
            version: stored.meta.version,
            change: Box::new(ServiceChange::Spec(spec)),
            login,
        },
    }
}

impl Log {
    fn store(&mut self, path: &str, body: Value) -> Reply {
        let reply = self.apply(write(
            vec![change(&self.state, key(path), &body)],
            Vec::new(),
        ));
        assert_eq!(check(&self.state), []);
        reply
    }

    #[track_caller]
    fn put_workload(&mut self, spec: ServiceSpec) {
        accepted(self.apply(write(Vec::new(), vec![put(&self.state, spec)])));
    }

    fn assignment_of(&self, to: u128) -> Assignment {
        self.state
            .assignment(node(to), Stamp::default(), &BTreeSet::new())
            .unwrap()
    }
}
