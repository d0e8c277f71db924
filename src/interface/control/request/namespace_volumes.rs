//! Keeps a new namespace from taking over volumes that the state does not list.

use swarmr_state::objects::volume::NODE_VOLUMES_MAX;
use swarmr_state::{Node, Op, Rejected};

use super::RequestContext;

impl RequestContext {
    /// Asks each node whose report of its volumes is missing or cut short whether it has one with
    /// the prefix of a namespace that `op` creates. `apply` checks the reported ones.
    pub(super) async fn check_unreported_volumes(&self, op: &Op) -> Result<(), Rejected> {
        let mut operations = std::iter::once(op).chain(op.effects());
        let Some(namespace) = operations.find_map(created_namespace) else {
            return Ok(());
        };
        let state = self.control.local_state();
        let adopts = matches!(op, Op::WriteNamespace { spec, .. } if spec.adopt);
        if adopts || state.namespace(namespace).is_some() {
            return Ok(());
        }
        let prefix = format!("{namespace}_");
        for node in state.nodes().filter(|node| has_unreported_volumes(node)) {
            let node_name = &node.description.hostname;
            let reason = match self.control.volumes_of(node.id).await {
                Ok(volumes) => {
                    let mut names = volumes.iter().map(|it| &it.name);
                    let Some(volume) =
                        names.find(|it| it.to_ascii_lowercase().starts_with(&prefix))
                    else {
                        continue;
                    };
                    format!(
                        "it would take over volume {volume} on node {node_name}; remove that, or choose another name"
                    )
                }
                Err(error) => format!(
                    "node {node_name} may have volumes whose names begin with {prefix}, and cannot list \
                     them ({error}); start, upgrade or remove that node"
                ),
            };
            return Err(Rejected::Conflict {
                problem: format!("namespace {namespace} cannot be created, because {reason}"),
            });
        }
        Ok(())
    }
}

/// Kubernetes' own namespaces are left out, because its API cannot start without them.
pub(super) fn created_namespace(op: &Op) -> Option<&str> {
    match op {
        Op::WriteNamespace {
            version: None,
            spec,
        } if !spec.name.starts_with("kube-") => Some(&spec.name),
        _ => None,
    }
}

fn has_unreported_volumes(node: &Node) -> bool {
    let reported = node.description.volumes.as_ref();
    !node.status.has_left() && reported.is_none_or(|it| it.len() >= NODE_VOLUMES_MAX)
}
