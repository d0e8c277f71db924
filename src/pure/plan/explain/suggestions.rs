//! Suggests the smallest change that would let a task run on a node. Every suggestion is tested
//! first, by applying it to copies of the spec and the node and running the filters again.

use swarmr_spec::constraint::Constraint;
use swarmr_spec::extension::{PortBinding, Strength};
use swarmr_spec::generic::GenericResource;
use swarmr_spec::service::{Platform, Resources};
use swarmr_spec::taint::Toleration;
use swarmr_spec::validate::{MIN_MEMORY_BYTES, MIN_NANO_CPUS};
use swarmr_spec::{Availability, ServiceSpec};
use swarmr_state::objects::claims::{Claims, Shortage};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{Node, State, Task, Usage};

use super::filter_failures::{self, FilterFailure};
use super::fixes::Fix;
use crate::nodes::filters::Requirements;
use crate::reconcile::scheduler::affinity::Affinity;

/// Changes that together let a task run on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suggestion {
    /// The node's name. Empty if the changes concern no particular node.
    pub node: String,
    pub fixes: Vec<Fix>,
}

impl Suggestion {
    /// Describes the changes for a user.
    pub fn text(&self) -> String {
        let texts: Vec<String> = self.fixes.iter().map(|fix| fix.text(&self.node)).collect();
        texts.join(", and ")
    }

    /// Returns whether `other` is the same suggestion. Suggestions that change only the service are
    /// equal regardless of their node.
    pub(crate) fn is_duplicate_of(&self, other: &Self) -> bool {
        self.fixes == other.fixes
            && (self.node == other.node || self.fixes.iter().all(Fix::is_of_service))
    }

    /// Returns the sort key: fewer changes first, and then the less disruptive ones.
    pub(crate) fn size(&self) -> (usize, Vec<Fix>) {
        (self.fixes.len(), self.fixes.clone())
    }
}

impl Fix {
    /// Returns the change that resolves a filter failure, or `None` if no single change does.
    fn of(failure: &FilterFailure, node: &Node, state: &State, namespace: &str) -> Option<Self> {
        Some(match failure {
            FilterFailure::State(_) | FilterFailure::EngineDown => Self::Return,
            FilterFailure::Availability(_) => Self::Activate,
            // No fix is needed, because the host will be back soon.
            FilterFailure::Shutdown => return None,
            // No single change helps, because a network cannot be changed, only replaced.
            FilterFailure::Network(_) => return None,
            FilterFailure::Cpus { asked, free } if *free >= MIN_NANO_CPUS => Self::ReserveCpus {
                less: asked - free,
                nano: *free,
            },
            FilterFailure::Cpus { asked, free } => (node.description.nano_cpus >= *asked)
                .then_some(Self::FreeCpus { nano: asked - free })?,
            FilterFailure::Memory { asked, free } if *free >= MIN_MEMORY_BYTES => {
                Self::ReserveMemory {
                    less: asked - free,
                    bytes: *free,
                }
            }
            FilterFailure::Memory { asked, free } => (node.description.memory_bytes >= *asked)
                .then_some(Self::FreeMemory {
                    bytes: asked - free,
                })?,
            FilterFailure::Short(Shortage::Generic { kind, asked, free }) if *free > 0 => {
                Self::ReserveGeneric {
                    less: asked - free,
                    kind: kind.clone(),
                    value: *free,
                }
            }
            FilterFailure::Short(Shortage::Devices { kind, free, .. }) if *free > 0 => {
                Self::AskForDevices {
                    kind: kind.clone(),
                    count: *free,
                }
            }
            FilterFailure::Short(shortage) => free(shortage, node, state, namespace)?,
            FilterFailure::Taint(taint) => Self::Tolerate {
                taint: taint.to_string(),
            },
            FilterFailure::Plugin { kind, name } => Self::AddPlugin {
                kind,
                name: name.clone(),
            },
            FilterFailure::Constraint(text) => match label_of(text) {
                Some((key, value)) => Self::SetLabel { key, value },
                None => Self::DropConstraint { text: text.clone() },
            },
            FilterFailure::Platform { .. } => Self::UseImageFor {
                os: node.description.os.clone(),
                architecture: node.description.architecture.clone(),
            },
            FilterFailure::HostPort(port) => Self::FreePort {
                port: *port,
                holder: holder_of(state, node, port, namespace)?,
            },
            FilterFailure::MaxReplicas { has, .. } => Self::RaiseMaxReplicas { limit: has + 1 },
            FilterFailure::Affinity { rule } | FilterFailure::AntiAffinity { rule, .. } => {
                Self::Prefer { rule: rule.clone() }
            }
        })
    }

    fn apply(&self, spec: &mut ServiceSpec, node: &mut Node, usage: &mut Usage) {
        let placement =
            |spec: &'_ mut ServiceSpec, change: &dyn Fn(&mut swarmr_spec::service::Placement)| {
                change(spec.task_template.placement.get_or_insert_default());
            };
        match self {
            Self::Activate => node.spec.availability = Availability::Active,
            Self::Return => {
                node.status.state = NodeState::Ready;
                node.shutdown = None;
                node.engine_down_since = None;
            }
            Self::SetLabel { key, value } => {
                node.spec.labels.insert(key.clone(), value.clone());
            }
            Self::RaiseMaxReplicas { limit } => placement(spec, &|it| it.max_replicas = *limit),
            // Only the main container is reduced. If that is not enough, the suggestion is dropped.
            Self::ReserveCpus { less, .. } => reduce(&mut reservations(spec).nano_cpus, *less),
            Self::ReserveMemory { less, .. } => reduce(&mut reservations(spec).memory_bytes, *less),
            Self::ReserveGeneric { kind, value, .. } => {
                for resource in &mut reservations(spec).generic_resources {
                    if resource.kind() == kind {
                        *resource = GenericResource::discrete(kind, *value);
                    }
                }
            }
            Self::Tolerate { taint } => {
                let tolerations = &mut spec.swarmr.get_or_insert_default().tolerations;
                tolerations.extend(taint.parse::<Toleration>());
            }
            // These do not affect the filters.
            Self::RaiseQuota { .. } | Self::LowerBudget { .. } => {}
            Self::AskForDevices { kind, count } => {
                let requests = spec
                    .swarmr
                    .iter_mut()
                    .flat_map(|it| &mut it.device_requests);
                for request in requests.filter(|request| request.kind() == kind) {
                    request.device_ids.clear();
                    request.count = i64::try_from(*count).unwrap_or(i64::MAX);
                }
            }
            Self::DropConstraint { text } => {
                placement(spec, &|it| it.constraints.retain(|known| known != text));
            }
            Self::Prefer { rule } => {
                let rules = spec.swarmr.iter_mut().flat_map(|extension| {
                    extension
                        .affinities
                        .iter_mut()
                        .chain(&mut extension.anti_affinities)
                });
                for known in rules.filter(|known| known.to_string() == *rule) {
                    known.strength = Strength::Preferred;
                }
            }
            Self::FreePort { port, .. } => {
                usage.host_ports.retain(|taken, _| !taken.overlaps(port));
            }
            Self::FreeCpus { nano } => usage.nano_cpus -= nano,
            Self::FreeMemory { bytes } => usage.memory_bytes -= bytes,
            Self::Free { kind, .. } => usage.taken.forget(kind),
            Self::AddPlugin { kind, name } => {
                let plugin = ((*kind).to_owned(), name.clone());
                node.description.plugins.push(plugin);
            }
            Self::UseImageFor { os, architecture } => placement(spec, &|it| {
                it.platforms.push(Platform {
                    architecture: architecture.clone(),
                    os: os.clone(),
                });
            }),
        }
    }
}

/// Returns the changes that resolve all of a node's filter failures, or `None` if there are no such
/// changes.
pub(crate) fn of(
    state: &State,
    spec: &ServiceSpec,
    node: &Node,
    usage: &Usage,
    own_tasks: u64,
    failures: &[FilterFailure],
    satisfies_affinity: &dyn Fn(&ServiceSpec, &Node) -> bool,
) -> Option<Suggestion> {
    let mut fixes = failures
        .iter()
        .map(|failure| Fix::of(failure, node, state, state.namespace_of(&spec.name)))
        .collect::<Option<Vec<Fix>>>()?;
    fixes.sort();
    fixes.dedup();
    let mut spec = spec.clone();
    let mut changed = node.clone();
    let mut usage = usage.clone();
    for fix in &fixes {
        fix.apply(&mut spec, &mut changed, &mut usage);
    }
    let none = Affinity::default();
    let remaining = filter_failures::of(
        &Requirements::of(state, &spec),
        &none,
        &changed,
        &usage,
        own_tasks,
    );
    (remaining.is_empty() && satisfies_affinity(&spec, &changed)).then(|| Suggestion {
        node: node.description.hostname.clone(),
        fixes,
    })
}

fn reduce(amount: &mut i64, less: i64) {
    *amount = amount.saturating_sub(less).max(0);
}

fn reservations(spec: &mut ServiceSpec) -> &mut Resources {
    let resources = spec.task_template.resources.get_or_insert_default();
    resources.reservations.get_or_insert_default()
}

/// Returns the label that satisfies a `node.labels.KEY==VALUE` constraint, or one with `in` or `exists`.
fn label_of(text: &str) -> Option<(String, String)> {
    let constraint: Constraint = text.parse().ok()?;
    let text = constraint.to_string();
    let text = text.strip_prefix("node.labels.")?;
    let (key, value) = match (text.split_once(" in ("), text.strip_suffix(" exists")) {
        (Some((key, values)), _) => (key, values.split([',', ')']).next()?),
        (None, Some(key)) => (key, "true"),
        (None, None) => text.split_once("==")?,
    };
    Some((key.to_owned(), value.to_owned()))
}

/// Returns the name of the task that holds a port on a node.
fn holder_of(state: &State, node: &Node, port: &PortBinding, namespace: &str) -> Option<String> {
    let has = |task: &Task| task.reserved.host_ports.iter().any(|it| it.overlaps(port));
    let holder = state
        .tasks_on(node.id)
        .find(|task| task.occupies_node() && has(task))?;
    Some(name_of(state, holder, namespace))
}

/// Suggests freeing a resource that the node has but has allocated to another task.
fn free(shortage: &Shortage, node: &Node, state: &State, namespace: &str) -> Option<Fix> {
    let (what, kind) = match shortage {
        Shortage::Generic { kind, .. } | Shortage::Devices { kind, .. } => {
            (kind.clone(), kind.clone())
        }
        Shortage::Named { kind, name, .. } => (format!("{kind}={name}"), kind.clone()),
        Shortage::Device { name, .. } => {
            let mut devices = node.description.devices.iter();
            let device = devices.find(|device| {
                device.path == *name || format!("{}={}", device.kind, device.id) == *name
            })?;
            (name.clone(), device.kind.clone())
        }
    };
    let holder = state.tasks_on(node.id).find(|task| {
        let has = |claims: &Claims| {
            claims
                .generic
                .iter()
                .any(|resource| resource.kind() == kind)
                || claims.devices.iter().any(|device| device.kind == kind)
        };
        task.occupies_node() && task.claims.as_deref().is_some_and(has)
    })?;
    Some(Fix::Free {
        what,
        kind,
        holder: name_of(state, holder, namespace),
    })
}

/// Returns a task's name, as far as the users of `namespace` may know it.
pub(super) fn name_of(state: &State, task: &Task, namespace: &str) -> String {
    if state.namespace_of_service(task.service) != namespace {
        return "a task of another namespace".to_owned();
    }
    let service = state.service(task.service);
    let name = service.map_or("a service that is being removed", |service| service.name());
    format!("{name}.{}", task.slot)
}
