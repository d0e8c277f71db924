//! Tests that send objects through defaulting, validation, lowering and `apply`, and read the result.

mod certificates;
mod claims;
mod cluster;
mod endpoints;
mod jobs;
mod network;
mod pods;
mod protection;
mod quotas;
mod scopes;
mod security;
mod workloads;

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::json::{entries, items, text};
use swarmr_kube_model::{Kind, Status, complete, prepare, prune, validate};
use swarmr_spec::kubernetes::uid;
use swarmr_spec::network::DEFAULT_POOL;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Role, ServiceSpec, Timestamp};
use swarmr_state::command::RaiseLevel;
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{
    ClusterVersion, Command, DocumentChange, DocumentContent, DocumentKey, DocumentWrite, Op,
    Reply, Service, State,
};

use crate::json::{name_of, namespace_of};
use crate::{Lowered, bootstrap, initial_objects};

/// The namespace of the tests' objects.
const SHOP: &str = "shop";

struct Cluster {
    state: State,
}

impl Cluster {
    fn new() -> Self {
        Self::at_level(ClusterVersion::NEWEST)
    }

    fn at_level(level: ClusterVersion) -> Self {
        let mut cluster = Self {
            state: State::default(),
        };
        let mut init = begun_by(add_node(1, Role::Manager));
        init.address_pools = vec![DEFAULT_POOL];
        init.subnet_prefix = 20;
        init.first_node.description.release.as_mut().unwrap().level = level;
        cluster.run(Op::InitCluster(Box::new(init)));
        for op in bootstrap(&cluster.state, 1) {
            cluster.run(op);
        }
        for (kind, object) in initial_objects() {
            cluster.create(kind, object);
        }
        cluster.create(Kind::Namespace, object(SHOP, json!({})));
        cluster
    }

    fn raise_level(&mut self) {
        self.run(Op::RaiseLevel(Box::new(RaiseLevel {
            level: ClusterVersion::NEWEST,
            seen: self.state.index(),
            nodes: Vec::new(),
        })));
    }

    fn try_run(&mut self, op: Op) -> Result<(), Status> {
        let index = self.state.index() + 1;
        let at = Timestamp(i64::try_from(index).unwrap() * 1_000_000_000);
        match self.state.apply(index, Command::new(at, op)) {
            Reply::Rejected(why) => Err(Status::new(409, "Conflict", why.to_string())),
            _ => Ok(()),
        }
    }

    #[track_caller]
    fn run(&mut self, op: Op) {
        self.try_run(op).unwrap();
    }

    fn seed(&self) -> u128 {
        self.state.index().into()
    }

    /// Creates or replaces an object, as the server does.
    fn try_write(&mut self, kind: Kind, mut object: Value) -> Result<Lowered, Status> {
        let resource = kind.resource();
        object["apiVersion"] = resource.api_version().into();
        object["kind"] = resource.kind_name.as_str().into();
        if resource.namespaced && namespace_of(&object).is_empty() {
            object["metadata"]["namespace"] = SHOP.into();
        }
        assert_eq!(prune(resource, &mut object)?, [""; 0]);
        let key = DocumentKey::new(resource.key(), namespace_of(&object), name_of(&object));
        let current = swarmr_kube_view::get(&self.state, resource, &key.namespace, &key.name);
        let current = current.as_ref();
        complete(resource, &mut object, current);
        object["metadata"]["uid"] = current.map_or_else(
            || uid(self.seed()).into(),
            |it| it["metadata"]["uid"].clone(),
        );
        prepare(resource, &mut object, current);
        assert_eq!(
            validate(resource, &object, current),
            [],
            "the test's object is invalid"
        );
        if current.is_some() {
            swarmr_kube_view::remove_computed(&self.state, resource, &mut object);
        }
        let lowered = crate::write(&self.state, resource, &mut object, current, self.seed())?;
        let owners = items(&object["metadata"]["ownerReferences"]).iter();
        let content = DocumentContent {
            uid: text(&object["metadata"]["uid"]).to_owned(),
            body: SecretPayload::new(object.to_string()),
            owners: owners.map(|it| text(&it["uid"]).to_owned()).collect(),
            service: lowered.service,
            protection: crate::protection_of(&self.state, resource.kind, &object),
            ..DocumentContent::default()
        };
        self.commit(key, Some(content), lowered)
    }

    fn commit(
        &mut self,
        key: DocumentKey,
        content: Option<DocumentContent>,
        lowered: Lowered,
    ) -> Result<Lowered, Status> {
        let version = self.state.document(&key).map(|it| it.meta.version);
        let change = DocumentChange {
            key,
            version,
            content,
        };
        self.try_run(Op::WriteDocuments(Box::new(DocumentWrite {
            changes: Vec::from_iter(lowered.is_stored.then_some(change)),
            effects: lowered.effects.clone(),
            seen: self.state.index(),
            guards: lowered.guards.clone(),
        })))?;
        Ok(lowered)
    }

    #[track_caller]
    fn create(&mut self, kind: Kind, object: Value) -> Lowered {
        self.try_write(kind, object).unwrap()
    }

    /// Returns the code and the message with which a write fails.
    #[track_caller]
    fn refusal(&mut self, kind: Kind, object: Value) -> String {
        let status = self.try_write(kind, object).unwrap_err();
        format!("{} {status}", status.code)
    }

    #[track_caller]
    fn get(&self, kind: Kind, name: &str) -> Value {
        let namespace = if kind.resource().namespaced { SHOP } else { "" };
        swarmr_kube_view::get(&self.state, kind.resource(), namespace, name).unwrap()
    }

    #[track_caller]
    fn patch(&mut self, kind: Kind, name: &str, patch: Value) -> Lowered {
        self.create(kind, merged(self.get(kind, name), patch))
    }

    #[track_caller]
    fn refused_patch(&mut self, kind: Kind, name: &str, patch: Value) -> String {
        self.refusal(kind, merged(self.get(kind, name), patch))
    }

    fn try_delete(&mut self, kind: Kind, name: &str) -> Result<Lowered, Status> {
        let current = self.get(kind, name);
        let lowered = crate::remove(&self.state, kind.resource(), &current, self.seed())?;
        self.commit(
            DocumentKey::new(kind.key(), namespace_of(&current), name),
            None,
            lowered,
        )
    }

    #[track_caller]
    fn delete(&mut self, kind: Kind, name: &str) {
        self.try_delete(kind, name).unwrap();
    }

    #[track_caller]
    fn service(&self, name: &str) -> &Service {
        self.state
            .find_service_named(&format!("{SHOP}_{name}"))
            .unwrap()
    }

    #[track_caller]
    fn spec(&self, name: &str) -> Arc<ServiceSpec> {
        self.service(name).spec.clone()
    }
}

/// Applies a JSON merge patch.
fn merged(mut base: Value, patch: Value) -> Value {
    if !patch.is_object() {
        return patch;
    }
    for (name, value) in entries(&patch) {
        base[name] = merged(base[name].take(), value.clone());
    }
    let mut fields = base.as_object().cloned().unwrap_or_default();
    fields.retain(|_, it| !it.is_null());
    fields.into()
}

fn object(name: &str, fields: Value) -> Value {
    merged(json!({"metadata": {"name": name}}), fields)
}

/// Returns a pod spec with one container, after patching both.
fn pod(spec: Value, container: Value) -> Value {
    let container = merged(json!({"name": "app", "image": "app:1"}), container);
    merged(json!({"containers": [container]}), spec)
}

fn plain_pod() -> Value {
    pod(json!({}), json!({}))
}

/// Returns a Deployment, StatefulSet or DaemonSet whose pods have the label `app`.
fn workload(name: &str, spec: Value, pod: Value) -> Value {
    let base = json!({
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    });
    object(name, json!({"spec": merged(base, spec)}))
}

/// Returns the service of a Deployment with this pod spec.
#[track_caller]
fn lowered(pod: Value) -> Arc<ServiceSpec> {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Deployment, workload("web", json!({}), pod));
    cluster.spec("web")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{text:?} lacks {part:?}");
    }
}
