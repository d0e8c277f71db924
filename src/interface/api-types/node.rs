//! A node: `GET /nodes`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_protocol::status::Consensus;
use swarmr_spec::device::Device;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::service::{Labels, Platform};
use swarmr_spec::{NodeId, NodeSpec, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::condition::Impairment;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{TaskState, Waiting};

use crate::cluster::TlsInfo;
use crate::host_problem::problem_messages;
use crate::trust::Roots;
use crate::{Meta, host_of};

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: NodeId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: NodeSpec,
    #[serde(default, deserialize_with = "nullable")]
    pub description: Description,
    pub status: Status,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_status: Option<ManagerStatus>,
    /// swarmr's extensions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<NodeExtension>,
}

/// Node information that Docker's API does not have.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Beyond")]
pub struct NodeExtension {
    /// Progress of the drain. Absent unless the node's availability is `drain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<Certificate>,
    /// The node's swarmr release. Absent if it is too old to report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<Release>,
    /// Whether the host is being shut down, or was shut down, deliberately.
    #[serde(skip_serializing_if = "is_default")]
    pub shutdown: bool,
    /// As `KEY[=VALUE]:EFFECT`. They are stored, and changed, as the node's labels
    /// `swarmr.taint.EFFECT.KEY`.
    #[serde(skip_serializing_if = "is_default")]
    pub taints: Vec<String>,
    /// Those of `engine-down`, `disk-pressure` and `memory-pressure` that the node reports.
    #[serde(skip_serializing_if = "is_default")]
    pub conditions: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Release {
    pub version: String,
    /// The highest cluster version (format level) that the node supports. The cluster never uses a
    /// version that one of its managers does not support.
    pub level: u32,
}

/// The certificate that identifies the node to other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Certificate {
    pub expires_at: Timestamp,
    /// Why the certificate cannot be renewed, if a renewal is due and failing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub trouble: String,
    /// Whether the certificate's root was dropped in an emergency rotation. The node must rejoin
    /// with a join token.
    #[serde(skip_serializing_if = "is_default")]
    pub cut_off: bool,
}

/// The progress of a drain, until the node has no tasks left.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Drain {
    /// When the remaining tasks are stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Timestamp>,
    /// The tasks that remain on the node.
    pub tasks: Vec<DrainingTask>,
}

impl Drain {
    /// Returns whether it cannot finish until a user acts, because only tasks with data on the node keep it.
    pub fn is_kept_by_data(&self) -> bool {
        let has_data = |task: &DrainingTask| !(task.volume.is_empty() && task.directory.is_empty());
        let stays = |task: &DrainingTask| task.global || (task.blocked && has_data(task));
        self.deadline.is_none() && self.tasks.iter().any(has_data) && self.tasks.iter().all(stays)
    }
}

/// A task that remains on a draining node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Leaving")]
pub struct DrainingTask {
    #[serde(rename = "ID")]
    pub id: String,
    /// `web.3`, or only the service's name for a task of a global service.
    pub name: String,
    /// What the task is waiting for.
    pub reason: String,
    /// Whether the task cannot move until something else changes.
    pub blocked: bool,
    /// The volume that binds the task to the node, if that is why it stays.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume: String,
    /// The directory of the node that binds the task, if that is why it stays.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// Whether the task belongs to a global service. Such tasks stop after all others have left.
    #[serde(skip_serializing_if = "is_default")]
    pub global: bool,
}

impl Node {
    pub fn is_down(&self) -> bool {
        self.status.state == NodeState::Down
    }

    /// Returns the node's configured name, or else its host name.
    pub fn name(&self) -> &str {
        if self.spec.name.is_empty() {
            &self.description.hostname
        } else {
            &self.spec.name
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Description {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub hostname: String,
    #[serde(deserialize_with = "nullable")]
    pub platform: Platform,
    #[serde(deserialize_with = "nullable")]
    pub resources: NodeResources,
    #[serde(deserialize_with = "nullable")]
    pub engine: EngineDescription,
    #[serde(rename = "TLSInfo", deserialize_with = "nullable")]
    pub tls_info: TlsInfo,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeResources {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_default")]
    pub nano_cpus: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub memory_bytes: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub generic_resources: Vec<GenericResource>,
    /// A swarmr extension: devices that services can request.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub devices: Vec<Device>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct EngineDescription {
    #[serde(skip_serializing_if = "is_default")]
    pub engine_version: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub plugins: Vec<Plugin>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Plugin {
    #[serde(rename = "Type")]
    pub kind: String,
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Status {
    pub state: NodeState,
    #[serde(default, skip_serializing_if = "is_default")]
    pub message: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub addr: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ManagerStatus {
    #[serde(default, skip_serializing_if = "is_default")]
    pub leader: bool,
    pub reachability: Reachability,
    pub addr: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Reachability {
    Unknown,
    Unreachable,
    Reachable,
}

impl std::fmt::Display for Reachability {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Unreachable => "unreachable",
            Self::Reachable => "reachable",
        })
    }
}

/// Converts a node. `consensus` provides the leader and the unreachable managers.
pub fn render(
    node: &swarmr_state::Node,
    state: &State,
    consensus: &Consensus,
    roots: &Roots,
) -> Node {
    let description = &node.description;
    Node {
        id: node.id,
        meta: node.meta.into(),
        spec: node.spec.clone(),
        description: Description {
            hostname: description.hostname.clone(),
            platform: Platform {
                architecture: description.architecture.clone(),
                os: description.os.clone(),
            },
            resources: NodeResources {
                nano_cpus: description.nano_cpus,
                memory_bytes: description.memory_bytes,
                generic_resources: description.generic_resources.clone(),
                devices: description.devices.clone(),
            },
            engine: EngineDescription {
                engine_version: description.engine_version.clone(),
                labels: description.engine_labels.clone(),
                plugins: description
                    .plugins
                    .iter()
                    .map(|(kind, name)| Plugin {
                        kind: kind.clone(),
                        name: name.clone(),
                    })
                    .collect(),
            },
            tls_info: roots.of_node(node).clone(),
        },
        status: Status {
            state: shown_state(node),
            message: message(node),
            addr: host_of(&node.addr).to_owned(),
        },
        manager_status: node.member.map(|_| manager_status(node, consensus)),
        swarmr: extension(node, state),
    }
}

/// Returns a node's state for clients. As in Docker Swarm, a node is down while its engine is.
pub const fn shown_state(node: &swarmr_state::Node) -> NodeState {
    if node.is_engine_down() {
        NodeState::Down
    } else {
        node.status.state
    }
}

/// Returns the conditions that a node reports. The last report of a node that is down is out of date.
pub fn conditions(node: &swarmr_state::Node) -> impl Iterator<Item = Impairment> {
    let reported = node.description.condition.impairments();
    reported.filter(|_| !node.is_down())
}

/// Joins the managers' reason for the node's state with the host problems that the node reports.
fn message(node: &swarmr_state::Node) -> String {
    let text = Some(node.reason().to_owned()).filter(|it| !it.is_empty());
    let all: Vec<String> = text.into_iter().chain(problem_messages(node)).collect();
    all.join("; ")
}

fn extension(node: &swarmr_state::Node, state: &State) -> Option<NodeExtension> {
    let extension = NodeExtension {
        drain: node.is_drained().then(|| drain(node, state)),
        certificate: node
            .description
            .certificate
            .as_ref()
            .map(|certificate| Certificate {
                expires_at: certificate.expires_at,
                trouble: certificate.trouble.clone(),
                cut_off: state.is_cut_off(node),
            }),
        release: node.description.release.as_ref().map(|release| Release {
            version: release.version.clone(),
            level: release.level.number(),
        }),
        shutdown: node.goes_down() || node.was_shut_down(),
        taints: node.spec.taints().map(|it| it.to_string()).collect(),
        conditions: conditions(node).map(|it| it.name().to_owned()).collect(),
    };
    (extension != NodeExtension::default()).then_some(extension)
}

fn drain(node: &swarmr_state::Node, state: &State) -> Drain {
    let mut tasks: Vec<DrainingTask> = state
        .tasks_on(node.id)
        .filter(|task| !task.has_ended())
        // A node that is down, or whose engine is, does not report that its tasks have stopped.
        .filter(|task| task.is_wanted() || !node.has_lost(task.id) || state.may_run_unseen(task))
        .map(|task| draining_task(task, state))
        .collect();
    tasks.sort_by(|left, right| left.name.cmp(&right.name));
    Drain {
        deadline: node.drained_by(),
        tasks,
    }
}

/// Returns whether a task will not leave its draining node unless something else changes. A
/// disruption budget is only a delay while another task of the service is starting.
pub fn is_blocked(task: &swarmr_state::Task, blocker: &DrainBlocker, state: &State) -> bool {
    match blocker {
        DrainBlocker::Budget { .. } => !state.tasks_of(task.service).any(|other| {
            other.is_wanted()
                && other.node.is_some()
                && other.status.state < TaskState::Running
                && other.restarts.streak == 0
        }),
        other => other.is_blocked(),
    }
}

/// Returns a directory of its node that binds a task. The scheduler sees only the constraint.
pub fn binding_directory<'a>(task: &swarmr_state::Task, state: &'a State) -> Option<&'a str> {
    let spec = &state.service(task.service)?.spec;
    let mount = spec.local_directories().next()?;
    let is_bound = task.is_wanted() && task.node == Some(spec.directory_node()?);
    is_bound.then_some(mount.source.as_str())
}

/// Returns a volume that binds a task to its node, and that a move would take along.
pub fn binding_volume(task: &swarmr_state::Task, state: &State) -> Option<String> {
    if !task.is_wanted() || task.slot.node().is_some() {
        return None;
    }
    // A PersistentVolume cannot be moved.
    let uses = state.task_volumes(task).into_iter();
    uses.filter(|used| used.nodes.is_none())
        .find(|used| used.bound_node() == task.node && state.volume_move(&used.name).is_none())
        .map(|used| used.name)
}

pub fn blocker_text(task: &swarmr_state::Task, blocker: &DrainBlocker, state: &State) -> String {
    match binding_directory(task, state).filter(|_| blocker.is_blocked()) {
        Some(path) => format!("cannot leave its node, which has its directory {path}"),
        None => blocker.to_string(),
    }
}

fn draining_task(task: &swarmr_state::Task, state: &State) -> DrainingTask {
    let service = state.service(task.service);
    let service = service.map_or_else(|| task.service.to_string(), |it| it.name().to_owned());
    let (reason, blocked) = match task.waiting.as_deref() {
        Some(Waiting::Leaving(blocker)) => (
            blocker_text(task, blocker, state),
            is_blocked(task, blocker, state),
        ),
        Some(waiting) => (waiting.to_string(), matches!(waiting, Waiting::Volume(_))),
        None if task.is_wanted() => ("is about to leave".to_owned(), false),
        None => ("is being stopped".to_owned(), false),
    };
    let global = task.slot.node().is_some();
    DrainingTask {
        id: task.id.to_string(),
        volume: binding_volume(task, state).unwrap_or_default(),
        directory: binding_directory(task, state)
            .unwrap_or_default()
            .to_owned(),
        global: global && task.is_wanted(),
        name: match task.slot.number() {
            Some(number) => format!("{service}.{number}"),
            None => service,
        },
        reason,
        blocked,
    }
}

fn manager_status(node: &swarmr_state::Node, consensus: &Consensus) -> ManagerStatus {
    ManagerStatus {
        leader: consensus.leader == Some(node.id),
        reachability: if consensus.unreachable.contains(&node.id) {
            Reachability::Unreachable
        } else if consensus.voters.contains(&node.id) {
            Reachability::Reachable
        } else {
            Reachability::Unknown
        },
        addr: node.addr.clone(),
    }
}
