//! Keeps a new namespace from inheriting the images that an earlier one of its name has built.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_spec::build::namespace_of;
use swarmr_spec::shell::quote;
use swarmr_state::{Node, Op, Rejected};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::RequestContext;
use super::namespace_volumes::created_namespace;

const LIST_DEADLINE: Duration = Duration::from_secs(5);
/// How long a request waits for the removal, which then continues without it.
const REMOVAL_WAIT: Duration = Duration::from_secs(10);

impl RequestContext {
    /// Rejects a new namespace while a node has images under its name.
    pub(super) async fn check_leftover_images(&self, op: &Op) -> Result<(), Rejected> {
        let mut operations = std::iter::once(op).chain(op.effects());
        let created = operations.find_map(created_namespace);
        let Some(namespace) =
            created.filter(|name| self.control.local_state().namespace(name).is_none())
        else {
            return Ok(());
        };
        let images = self.images_of(namespace).await;
        let names: BTreeSet<String> = images.into_iter().map(|(_, name)| name).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(Rejected::Conflict {
            problem: format!(
                "namespace {namespace} cannot be created, because it would take over the images of \
                 an earlier one; choose another name, or run swarmr image rm {}",
                Vec::from_iter(names.iter().map(|name| quote(name))).join(" ")
            ),
        })
    }

    /// Removes the images of a removed namespace, unless a service elsewhere refers to one. Those that
    /// remain are named when the namespace is created again.
    pub(super) async fn remove_images_of(&self, namespace: &str) {
        let images = self.images_of(namespace).await;
        let Ok(state) = self.control.read().await else {
            return;
        };
        let is_used = state
            .services()
            .flat_map(|service| service.all_specs())
            .any(|spec| {
                spec.images()
                    .any(|image| namespace_of(image) == Some(namespace))
            });
        if is_used || state.namespace(namespace).is_some() {
            return;
        }
        let control = self.control.clone();
        let removal = tokio::spawn(async move {
            for (node, image) in images {
                if let Err(error) = control.remove_image(node.id, &node.addr, &image).await {
                    tracing::warn!(
                        image,
                        error,
                        "cannot remove an image of a removed namespace"
                    );
                }
            }
        });
        let _ = timeout(REMOVAL_WAIT, removal).await;
    }

    /// Returns the names of a namespace's images on the nodes that answer.
    async fn images_of(&self, namespace: &str) -> Vec<(Arc<Node>, String)> {
        let mut lists = JoinSet::new();
        for node in self
            .control
            .local_state()
            .nodes()
            .filter(|node| node.responds())
        {
            let control = self.control.clone();
            let node = node.clone();
            lists.spawn(async move {
                let images = timeout(LIST_DEADLINE, control.images(node.id, &node.addr)).await;
                (node, images.ok().and_then(Result::ok).unwrap_or_default())
            });
        }
        let mut found = Vec::new();
        for (node, images) in lists.join_all().await {
            let names = images.into_iter().flat_map(|image| image.names);
            let own = names.filter(|name| namespace_of(name) == Some(namespace));
            found.extend(own.map(|name| (node.clone(), name)));
        }
        found
    }
}

pub(super) fn removed_namespace(op: &Op) -> Option<String> {
    match op {
        Op::RemoveNamespace { name } => Some(name.clone()),
        _ => op.effects().iter().find_map(removed_namespace),
    }
}
