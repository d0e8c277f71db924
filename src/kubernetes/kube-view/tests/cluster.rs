//! A cluster without I/O: the steps of the API's write path, the planner, and scripted agents.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_lower::Lowered;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, complete, prepare, validate};
use swarmr_plan::WorkQueue;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::id::Ids;
use swarmr_spec::kubernetes::{self, KubernetesApi};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, NodeId, Role, ServiceId, Timestamp};
use swarmr_state::command::{NodeObservation, TaskReport};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{
    ContainerPhase, ContainerReport, ContainerStatus, DesiredState, TaskDetail, TaskState,
};
use swarmr_state::testing::{add_node, begun_by};
use swarmr_state::{
    Command, DocumentChange, DocumentContent, DocumentKey, DocumentWrite, Op, Reply, State, Task,
};

use super::{NAMESPACE, name, object};
use crate::json::{self, text};

pub(super) struct Cluster {
    pub(super) state: State,
    pub(super) now: Timestamp,
    pub(super) ids: Ids,
    /// The state before each entry.
    pub(super) history: Vec<State>,
    queue: WorkQueue,
}

impl Cluster {
    /// Returns a cluster of the manager `n1` and the worker `n2`, with the tests' namespace.
    pub(super) fn new(seed: u64) -> Self {
        let mut cluster = Self {
            state: State::default(),
            now: Timestamp(0) + Nanos::from_secs(1_800_000_000),
            ids: Ids::new(seed, 0),
            history: Vec::new(),
            queue: WorkQueue::new_leader(),
        };
        let mut first = add_node(1, Role::Manager);
        first.description.memory_bytes = 8 << 30;
        let mut init = begun_by(first);
        init.address_pools = vec!["10.0.0.0/8".parse().unwrap()];
        init.subnet_prefix = 24;
        init.spec.swarmr.get_or_insert_default().kubernetes_api = Some(KubernetesApi {
            port: 6443,
            ..KubernetesApi::default()
        });
        cluster.apply(Op::InitCluster(Box::new(init))).unwrap();
        cluster.observe(1, NodeState::Ready);
        cluster.join(2, "n2");
        for op in swarmr_kube_lower::bootstrap(&cluster.state, 1) {
            cluster.apply(op).unwrap();
        }
        for (_, object) in swarmr_kube_lower::initial_objects() {
            cluster.put(object);
        }
        cluster.put(object(Kind::Namespace, NAMESPACE, Value::Null));
        cluster
    }

    pub(super) fn apply(&mut self, op: Op) -> Result<(), String> {
        self.history.push(self.state.clone());
        self.now = self.now + Nanos::from_millis(300);
        match (self.state).apply(self.state.index() + 1, Command::new(self.now, op)) {
            Reply::Rejected(why) => Err(why.to_string()),
            _ => Ok(()),
        }
    }

    pub(super) fn join(&mut self, id: u8, hostname: &str) {
        let mut node = add_node(id.into(), Role::Worker);
        node.data_path_addr = Ipv4Addr::new(192, 0, 2, id);
        node.addr = format!("192.0.2.{id}:2377");
        node.description.hostname = hostname.to_owned();
        node.description.memory_bytes = 8 << 30;
        if self.apply(Op::AddNode(Box::new(node))).is_ok() {
            self.observe(id, NodeState::Ready);
        }
    }

    pub(super) fn observe(&mut self, id: u8, state: NodeState) {
        let observation = NodeObservation {
            node: NodeId::from_bits(id.into()),
            state: Some((state, String::new())),
            description: None,
            addr: None,
        };
        self.apply(Op::ObserveNodes(vec![observation])).unwrap();
    }

    pub(super) fn create_swarm_service(&mut self, spec: Value) -> Result<(), String> {
        let id = ServiceId::from_bits(self.ids.next_bits());
        let spec = serde_json::from_value(spec).unwrap();
        self.apply(Op::CreateService {
            id,
            spec,
            login: None,
        })
    }

    pub(super) fn get(&self, kind: Kind, name: &str) -> Value {
        crate::get(&self.state, kind.resource(), NAMESPACE, name).unwrap_or_default()
    }

    pub(super) fn list(&self, kind: Kind) -> Vec<Value> {
        self.select(kind, "", "")
    }

    pub(super) fn select(&self, kind: Kind, labels: &str, fields: &str) -> Vec<Value> {
        let filter = Filter::parse(kind.resource(), labels, fields).unwrap();
        crate::list(&self.state, kind.resource(), Some(NAMESPACE), &filter)
    }

    pub(super) fn task(&self, pod: &str) -> Arc<Task> {
        crate::pod_task(&self.state, NAMESPACE, pod).unwrap()
    }

    /// Returns the reasons and messages of an object's events.
    pub(super) fn events(&self, about: &str) -> String {
        let events = self.select(Kind::Event, "", &format!("involvedObject.name={about}"));
        let lines = events
            .iter()
            .map(|it| format!("{}: {}", text(&it["reason"]), text(&it["message"])));
        Vec::from_iter(lines).join("\n")
    }

    #[track_caller]
    pub(super) fn put(&mut self, object: Value) {
        self.write(object).unwrap();
    }

    /// Creates or replaces an object.
    pub(super) fn write(&mut self, mut object: Value) -> Result<(), String> {
        let mut kinds = super::changes::KINDS.into_iter().map(Kind::resource);
        let resource = kinds.find(|it| object["kind"] == it.kind_name).unwrap();
        let namespace = text(&object["metadata"]["namespace"]);
        let current = crate::get(&self.state, resource, namespace, name(&object));
        let current = current.as_ref();
        let new = json!({"uid": kubernetes::uid(self.ids.next_bits()), "creationTimestamp": json::stamp(self.now)});
        for field in ["uid", "creationTimestamp", "generation"] {
            let value = current.map_or(&new, |it| &it["metadata"])[field].clone();
            if value.is_null() {
                json::remove(&mut object["metadata"], field);
            } else {
                object["metadata"][field] = value;
            }
        }
        complete(resource, &mut object, current);
        prepare(resource, &mut object, current);
        if let Some(error) = validate(resource, &object, current).first() {
            return Err(error.to_string());
        }
        if current.is_some() {
            crate::remove_computed(&self.state, resource, &mut object);
        }
        let seed = self.ids.next_bits();
        let lowered = swarmr_kube_lower::write(&self.state, resource, &mut object, current, seed);
        let lowered = lowered.map_err(|it| it.message)?;
        json::remove(&mut object, "status");
        json::remove(&mut object["metadata"], "resourceVersion");
        let content = DocumentContent {
            uid: text(&object["metadata"]["uid"]).to_owned(),
            body: SecretPayload::new(object.to_string()),
            service: lowered.service,
            storage: swarmr_kube_lower::storage_of(&self.state, resource.kind, &object),
            ..DocumentContent::default()
        };
        self.commit(resource.kind, &object, Some(content), lowered)
    }

    pub(super) fn delete(&mut self, kind: Kind, name: &str) -> Result<(), String> {
        let current = Some(self.get(kind, name))
            .filter(Value::is_object)
            .ok_or("not found")?;
        let lowered = swarmr_kube_lower::remove(&self.state, kind.resource(), &current, 1);
        self.commit(kind, &current, None, lowered.map_err(|it| it.message)?)
    }

    fn commit(
        &mut self,
        kind: Kind,
        object: &Value,
        content: Option<DocumentContent>,
        lowered: Lowered,
    ) -> Result<(), String> {
        let key = DocumentKey::new(
            kind.key(),
            text(&object["metadata"]["namespace"]),
            name(object),
        );
        let version = self.state.document(&key).map(|it| it.meta.version);
        let change = lowered.is_stored.then_some(DocumentChange {
            key,
            version,
            content,
        });
        self.apply(Op::WriteDocuments(Box::new(DocumentWrite {
            changes: Vec::from_iter(change),
            effects: lowered.effects,
            seen: self.state.index(),
            guards: lowered.guards,
        })))
    }

    /// Runs the planner and the API's maintenance until they have nothing left to do.
    pub(super) fn plan(&mut self) {
        for claim in swarmr_kube_lower::missing_claims(&self.state, None) {
            drop(self.write(claim));
        }
        for _ in 0..20 {
            let changes = self.queue.pass(&self.state, self.now).changes;
            if changes.is_empty() {
                return;
            }
            self.apply(Op::Plan(changes)).unwrap();
        }
    }

    pub(super) fn wait(&mut self, seconds: i64) {
        self.now = self.now + Nanos::from_secs(seconds);
        self.plan();
    }

    /// Starts and stops tasks as the planner requests, until the cluster is stable.
    pub(super) fn settle(&mut self) {
        for _ in 0..30 {
            self.plan();
            let placed = self.state.tasks().filter(|it| it.occupies_node());
            let reports = Vec::from_iter(placed.filter_map(|task| {
                let state = match task.desired {
                    DesiredState::Ready => TaskState::Ready,
                    DesiredState::Running => TaskState::Running,
                    _ => TaskState::Shutdown,
                };
                (state > task.status.state).then(|| self.status(task, state, true))
            }));
            if reports.is_empty() {
                return;
            }
            self.apply(Op::Report(reports)).unwrap();
        }
    }

    pub(super) fn report(&mut self, task: &Task, state: TaskState, ready: bool) {
        self.send(self.status(task, state, ready));
    }

    pub(super) fn send(&mut self, report: TaskReport) {
        self.apply(Op::Report(vec![report])).unwrap();
    }

    /// Returns what an agent reports for a placed task in that state.
    pub(super) fn status(&self, task: &Task, state: TaskState, ready: bool) -> TaskReport {
        let spec = self.state.spec_of(task).unwrap();
        let ready = ready && state == TaskState::Running;
        let exit_code = i64::from(state == TaskState::Failed);
        let containers = spec.containers().map(|it| {
            let (phase, exit_code) = match state {
                _ if state < TaskState::Starting => (ContainerPhase::Waiting, None),
                _ if it.role == ContainerRole::Init => (ContainerPhase::Exited, Some(0)),
                TaskState::Starting | TaskState::Running => (ContainerPhase::Running, None),
                _ => (ContainerPhase::Exited, Some(exit_code)),
            };
            ContainerReport {
                name: it.name.to_owned(),
                role: it.role,
                id: "c0ffee".into(),
                phase,
                ready,
                started: phase == ContainerPhase::Running,
                started_at: (phase != ContainerPhase::Waiting).then_some(task.meta.created_at),
                exit_code,
                ..ContainerReport::default()
            }
        });
        let detail = spec.needs_sandbox().then(|| TaskDetail {
            sequence: self.state.index(),
            ready,
            containers: containers.collect(),
            ..TaskDetail::default()
        });
        TaskReport {
            node: task.node.unwrap(),
            task: task.id,
            state,
            at: self.now,
            message: String::new(),
            err: "exit code 1".repeat(usize::from(exit_code != 0)),
            container: Some(ContainerStatus {
                id: "c0ffee".into(),
                exit_code,
                detail: detail.map(Box::new),
                ..ContainerStatus::default()
            }),
        }
    }
}
