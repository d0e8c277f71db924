//! Asks the nodes which of them have the host directories that a stack's services are about to use.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_control::releases::FoundDirectories;
use swarmr_spec::host_directory::DIRECTORY_LABEL;
use swarmr_spec::remote::ClientRole;
use swarmr_state::{Node, State};

use super::request::Request;
use crate::context::Api;
use crate::handlers::services::mounts::missing_paths;

/// A node that has not answered by then counts as one without the directories.
const DEADLINE: Duration = Duration::from_secs(5);

pub(super) async fn locate(api: &Api, state: &State, request: &Request) -> FoundDirectories {
    let mut found = FoundDirectories::new();
    let paths = new_paths(api, state, request);
    if paths.is_empty() || state.nodes().len() < 2 {
        return found;
    }
    let nodes: Vec<Arc<Node>> = state.nodes().filter(|it| it.responds()).cloned().collect();
    for (node, missing) in missing_paths(api, paths.clone(), nodes, DEADLINE).await {
        for path in paths.iter().filter(|path| !missing.contains(path)) {
            found.entry(path.clone()).or_default().insert(node.id);
        }
    }
    found
}

fn new_paths(api: &Api, state: &State, request: &Request) -> Vec<String> {
    // The plan names the node, and only a caller who may mount a path may learn where it exists.
    let is_admin = api.caller.namespaces().is_none() && api.caller.role() == ClientRole::Admin;
    let may_know = |path: &str| is_admin || state.operator_mounts().iter().any(|it| it == path);
    let mut paths = BTreeSet::new();
    for service in request.stack.iter().flat_map(|stack| &stack.services) {
        let name = service["Name"].as_str().unwrap_or_default();
        let deployed = state.service_named(name);
        for (label, _) in service["Labels"].as_object().into_iter().flatten() {
            if let Some(path) = label.strip_prefix(DIRECTORY_LABEL)
                && may_know(path)
                && deployed.is_none_or(|it| it.spec.mounts().all(|mount| mount.source != path))
            {
                paths.insert(path.to_owned());
            }
        }
    }
    Vec::from_iter(paths)
}
