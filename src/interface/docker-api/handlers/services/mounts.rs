//! Warnings about a service's bind mounts. They cover source paths that are missing on nodes, which
//! the engine would reject only after a task is scheduled, and socket mounts that reach the Docker
//! engine directly instead of swarmr's API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use swarmr_control::status::name;
use swarmr_spec::container::Mount;
use swarmr_spec::{Constraint, ServiceSpec};
use swarmr_state::Node;
use tokio::time::timeout;

use crate::context::Api;

/// Number of nodes that are queried concurrently.
const CONCURRENCY: usize = 32;
/// Deadline for the check. Nodes that have not responded by then produce no warning.
const DEADLINE: Duration = Duration::from_secs(1);
/// Maximum number of nodes that a warning names.
const MAX_LISTED: usize = 5;

pub(crate) struct MountWarning {
    pub(crate) text: String,
    /// Set if it is about a source that nodes lack.
    pub(crate) missing_path: Option<String>,
}

/// The texts of the warnings about a service's bind mounts.
pub(crate) fn missing<'a>(
    api: &'a Api,
    spec: &ServiceSpec,
) -> impl Future<Output = Vec<String>> + use<'a> {
    check(api, spec).map(|warnings| Vec::from_iter(warnings.into_iter().map(|it| it.text)))
}

pub(crate) fn check<'a>(
    api: &'a Api,
    spec: &ServiceSpec,
) -> impl Future<Output = Vec<MountWarning>> + use<'a> {
    // A client of a namespace learns nothing about the hosts' file systems.
    let sources = match api.caller.namespaces() {
        Some(_) => Vec::new(),
        None => sources(spec),
    };
    let state = api.control.local_state();
    let nodes = state
        .nodes()
        .filter(|node| !sources.is_empty() && may_run(spec, node));
    let nodes: Vec<Arc<Node>> = nodes.cloned().collect();
    let is_alongside_swarm = api.control.is_alongside_swarm();
    let mut warnings: Vec<MountWarning> = spec
        .containers()
        .flat_map(|it| bare_engine_warnings(&it.spec.mounts, is_alongside_swarm))
        .map(|text| MountWarning {
            text,
            missing_path: None,
        })
        .collect();
    check_nodes(api, sources, nodes).map(move |missing| {
        warnings.extend(missing);
        warnings
    })
}

/// Returns warnings for mounts through which a task reaches the Docker engine instead of the
/// cluster's API, unless they have the `bare-engine` option.
fn bare_engine_warnings(mounts: &[Mount], is_alongside_swarm: bool) -> Vec<String> {
    let has_socket = mounts.iter().any(Mount::binds_engine_socket);
    let unintended = mounts.iter().filter(|mount| !mount.is_bare_engine());
    let warnings = unintended.filter_map(|mount| {
        let source = &mount.source;
        if mount.binds_engine_socket() && is_alongside_swarm {
            Some(format!(
                "{source} leads to Docker Swarm on nodes that run with --alongside-swarm, so the task does not see \
                 swarmr's services; mount swarmr's socket (/run/swarmr/docker.sock) to see them, or add the mount \
                 option bare-engine"
            ))
        } else if mount.binds_engine_socket_directory() && !has_socket {
            Some(format!(
                "docker.sock in the mounted directory {source} leads to the bare engine, which does not know the \
                 cluster; mount /var/run/docker.sock itself to see services, or add the mount option bare-engine"
            ))
        } else {
            None
        }
    });
    warnings.collect()
}

/// Returns the paths that each node lacks. A node that has not answered by the deadline is left out.
pub(crate) async fn missing_paths(
    api: &Api,
    paths: Vec<String>,
    nodes: Vec<Arc<Node>>,
    deadline: Duration,
) -> Vec<(Arc<Node>, Vec<String>)> {
    let queries = futures::stream::iter(nodes).map(|node| {
        let paths = paths.clone();
        async move {
            let missing = api.control.missing_paths(node.id, &node.addr, paths).await;
            (node, missing)
        }
    });
    let mut responses = std::pin::pin!(queries.buffer_unordered(CONCURRENCY));
    let mut answers = Vec::new();
    let all = async {
        while let Some((node, missing)) = responses.next().await {
            if let Ok(missing) = missing {
                answers.push((node, missing));
            }
        }
    };
    // On timeout, return the answers so far.
    let _ = timeout(deadline, all).await;
    answers
}

async fn check_nodes(api: &Api, sources: Vec<String>, nodes: Vec<Arc<Node>>) -> Vec<MountWarning> {
    let mut missing_by_path: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (node, missing) in missing_paths(api, sources, nodes, DEADLINE).await {
        for path in missing {
            let nodes = missing_by_path.entry(path).or_default();
            nodes.push(name(&node).to_owned());
        }
    }
    let missing_by_path = missing_by_path.into_iter();
    missing_by_path
        .map(|(path, nodes)| MountWarning {
            text: format!(
                "bind mount source {path} does not exist on {}: tasks scheduled there will be rejected; create it, or \
                 exclude those nodes with a constraint",
                list(nodes)
            ),
            missing_path: Some(path),
        })
        .collect()
}

/// Returns the bind mount sources that a node does not create.
fn sources(spec: &ServiceSpec) -> Vec<String> {
    let binds = spec
        .required_binds()
        .filter(|mount| spec.host_directory(mount).is_none_or(|it| !it.create));
    let mut sources: Vec<String> = binds.map(|mount| mount.source.clone()).collect();
    sources.sort_unstable();
    sources.dedup();
    sources
}

fn may_run(spec: &ServiceSpec, node: &Node) -> bool {
    let facts = node.facts();
    let mut constraints = spec.task_template.constraints().iter();
    node.takes_tasks()
        && constraints.all(|text| {
            let constraint: Result<Constraint, _> = text.parse();
            constraint.is_ok_and(|it| it.holds(&facts))
        })
}

fn list(mut nodes: Vec<String>) -> String {
    nodes.sort_unstable();
    match nodes.len().checked_sub(MAX_LISTED).filter(|more| *more > 0) {
        Some(more) => format!("{} and {more} more nodes", nodes[..MAX_LISTED].join(", ")),
        None => nodes.join(", "),
    }
}
