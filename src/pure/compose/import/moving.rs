//! Plans moving services to swarmr from a Docker Swarm cluster on the same hosts, and moving them
//! back.
//!
//! A moved service stays in Docker Swarm without tasks, with a label that records its previous
//! scale. The label makes the move visible in Docker Swarm, lets an interrupted import resume, and
//! allows undoing the move.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};
use swarmr_spec::ServiceSpec;
use swarmr_spec::service::PublishMode;

use super::data;
use super::plan::join_abbreviated;
use super::swarm::{Service, Swarm};
use crate::NAMESPACE;

/// The label of a moved service. Its value is the previous replica count, or `global`.
const MOVED_LABEL: &str = "io.swarmr.moved";
const GLOBAL: &str = "global";
/// A constraint that no node satisfies. It stops a global service, which cannot be scaled.
const UNSATISFIABLE_CONSTRAINT: &str = "node.labels.io.swarmr.moved==nowhere";

/// The plan for moving one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub service: String,
    /// Why the old tasks must stop before the new ones start, or `None` if both may run at once.
    pub stops_first: Option<String>,
    /// The ports that the service publishes on all nodes.
    pub ports: Vec<u16>,
    /// Services that share a network with this service but stay in Docker Swarm.
    pub apart: Vec<String>,
}

/// Resolves service and stack names to service names. Fails for an unknown name.
pub fn chosen(docker_swarm: &Swarm, names: &[String]) -> Result<BTreeSet<String>, String> {
    let mut chosen = BTreeSet::new();
    for name in names {
        let is_selected = |service: &&Service| {
            let spec = &service.spec;
            spec.name == *name || spec.labels.get(NAMESPACE) == Some(name)
        };
        let services = docker_swarm.services.iter().filter(is_selected);
        let before = chosen.len();
        let selected: Vec<String> = services.map(|it| it.spec.name.clone()).collect();
        let is_known = !selected.is_empty();
        chosen.extend(selected);
        if !is_known && chosen.len() == before {
            return Err(format!("Docker Swarm has no service or stack {name}"));
        }
    }
    Ok(chosen)
}

/// Plans the moves in order. Services with data come first, because others usually depend on them.
pub fn moves(docker_swarm: &Swarm, services: &BTreeSet<String>, is_alongside: bool) -> Vec<Move> {
    let found = docker_swarm.services.iter();
    let found = found.filter(|it| services.contains(&it.spec.name) && !is_parked(&it.spec));
    let mut moves: Vec<Move> = found
        .map(|service| Move {
            service: service.spec.name.clone(),
            stops_first: reason_to_stop(&service.spec, is_alongside),
            ports: ports(service),
            apart: apart(docker_swarm, service, services),
        })
        .collect();
    moves.sort_by_key(|it| (it.stops_first.is_none(), it.service.clone()));
    moves
}

/// Returns whether a service was moved.
pub fn is_parked(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(MOVED_LABEL)
}

fn reason_to_stop(spec: &ServiceSpec, is_alongside: bool) -> Option<String> {
    let data = data::shared(spec);
    if !data.is_empty() {
        return Some(format!("both would write to {}", join_abbreviated(&data)));
    }
    let mut ports = spec.ports().iter();
    let port = ports.find(|it| it.publish_mode == PublishMode::Host && it.published_port != 0)?;
    is_alongside.then(|| {
        format!(
            "only one of them can bind host port {}",
            port.published_port
        )
    })
}

fn ports(service: &Service) -> Vec<u16> {
    let ports = service.endpoint.ports.iter();
    let ports = ports.filter(|port| port.publish_mode == PublishMode::Ingress);
    ports.map(|port| port.published_port).collect()
}

fn apart(docker_swarm: &Swarm, service: &Service, moved: &BTreeSet<String>) -> Vec<String> {
    let is_shared = |id: &String| {
        let mut networks = docker_swarm.networks.iter();
        networks.any(|it| it.id == *id && it.scope == "swarm")
    };
    let networks = |service: &Service| -> BTreeSet<String> {
        let networks = service.spec.networks().iter();
        let networks = networks.map(|it| it.target.clone());
        networks.filter(is_shared).collect()
    };
    let own = networks(service);
    let others = docker_swarm.services.iter().filter(|other| {
        let name = &other.spec.name;
        let stays = !moved.contains(name) && !is_parked(&other.spec);
        stays && !networks(other).is_disjoint(&own)
    });
    others.map(|it| it.spec.name.clone()).collect()
}

impl Move {
    /// Describes the move, and then a note if there is one, without line breaks.
    pub fn lines(&self) -> Vec<String> {
        let name = &self.service;
        let mut action = match &self.stops_first {
            Some(reason) => {
                format!(
                    "> service {name}: stops in Docker Swarm, then starts here, because {reason}"
                )
            }
            None => format!("> service {name}: starts here, then stops in Docker Swarm"),
        };
        if !self.ports.is_empty() {
            let ports: Vec<String> = self.ports.iter().map(ToString::to_string).collect();
            action = format!(
                "{action}; its published ports move with it: {}",
                join_abbreviated(&ports)
            );
        }
        let mut lines = vec![action];
        if !self.apart.is_empty() {
            let apart = join_abbreviated(&self.apart);
            lines.push(format!(
                "    note: name resolution stops working between it and these services, which stay in Docker Swarm: {apart}"
            ));
        }
        lines
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.lines().join("\n"))
    }
}

/// Returns the spec that scales a Docker Swarm service down to no tasks and labels it as moved, or
/// `None` if it is a job or already moved. Works on Docker's raw JSON, so that no field is lost.
pub fn parked(spec: &Value) -> Option<Value> {
    if !spec["Labels"][MOVED_LABEL].is_null() {
        return None;
    }
    let mut spec = spec.clone();
    let previous_scale = if let Some(replicated) = spec["Mode"].get_mut("Replicated") {
        let replicas = replicated["Replicas"].as_u64().unwrap_or(1);
        replicated["Replicas"] = json!(0);
        replicas.to_string()
    } else if spec["Mode"].get("Global").is_some() {
        let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        match constraints.as_array_mut() {
            Some(constraints) => constraints.push(json!(UNSATISFIABLE_CONSTRAINT)),
            None => *constraints = json!([UNSATISFIABLE_CONSTRAINT]),
        }
        GLOBAL.to_owned()
    } else {
        return None;
    };
    if spec["Labels"].is_null() {
        spec["Labels"] = json!({});
    }
    spec["Labels"][MOVED_LABEL] = json!(previous_scale);
    Some(spec)
}

/// Returns the spec that a service had before it was moved, or `None` if it was not moved.
pub fn unparked(spec: &Value) -> Option<Value> {
    let mut spec = spec.clone();
    let previous_scale = spec["Labels"].as_object_mut()?.remove(MOVED_LABEL)?;
    let previous_scale = previous_scale.as_str().unwrap_or_default();
    if previous_scale == GLOBAL {
        let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        if let Some(constraints) = constraints.as_array_mut() {
            constraints.retain(|it| it != UNSATISFIABLE_CONSTRAINT);
        }
    } else {
        spec["Mode"]["Replicated"]["Replicas"] = json!(previous_scale.parse::<u64>().unwrap_or(1));
    }
    Some(spec)
}

/// Returns the spec with a constraint that selects `hostname`, replacing any earlier host name
/// constraint. Docker Swarm has no other way to keep a task on the node that has its volume.
pub fn constrained_to(mut spec: Value, hostname: &str) -> Value {
    let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
    let mut kept = constraints.as_array().cloned().unwrap_or_default();
    kept.retain(|it| !it.as_str().is_some_and(data::selects_hostname));
    kept.push(json!(format!("node.hostname=={hostname}")));
    *constraints = kept.into();
    spec
}

/// Like `unparked`, for a parsed spec.
pub(super) fn unparked_spec(spec: &ServiceSpec) -> Option<ServiceSpec> {
    let spec = unparked(&serde_json::to_value(spec).ok()?)?;
    serde_json::from_value(spec).ok()
}
