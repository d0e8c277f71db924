//! What comes after a change's request: the page that follows it, or the failure that its response reports.

use bytes::Bytes;
use hyper::{Response, StatusCode};
use serde::de::DeserializeOwned;
use swarmr_api_types::RunStarted;
use swarmr_api_types::image::ImageRemoved;
use swarmr_api_types::operation::Operation as VolumeOperation;
use swarmr_api_types::protection::Requested;
use swarmr_client::watch::Operation;
use swarmr_http_server::{Body, InProcessClient, Refusal};

use super::PendingChange;
use crate::outcome::{Subject, follow_service};
use crate::parts::path;
use crate::submissions::redirect_with;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum After {
    /// The change is complete with its response, and leads to this page.
    Page(String),
    /// A service's name, and what to wait for.
    Service(String, Operation),
    /// A job's name.
    Run(String),
    /// A node's ID.
    Drain(String),
    /// A node's ID.
    NodeRemoval(String),
    ImageRemoval,
    /// The response is an operation on volumes, which this page follows.
    Operation {
        page: String,
        loses_data: bool,
    },
    /// A volume's name.
    Backup(String),
}

/// Sends a change with the idempotency key `key`, and redirects to its outcome.
pub(super) async fn carry_out(
    api: &InProcessClient,
    plan: &PendingChange,
    key: Option<&str>,
) -> Result<Response<Body>, Refusal> {
    let client = api.client();
    let mut warnings = Vec::new();
    if let After::NodeRemoval(node) = &plan.after {
        warnings = client.hand_over_images(node).await.warnings;
    }
    let sender = match plan.after {
        After::Operation { .. } => client.with_verification_deadline(),
        _ => client.clone(),
    };
    let sent = sender.write_as(key, plan.method.clone(), &plan.target, plan.body.clone());
    let response = sent.await?;
    let next = match &plan.after {
        After::Page(page) => page.clone(),
        After::Service(name, operation) => follow_service(api, name, operation.clone()).await,
        After::Run(name) => match decode::<RunStarted>(&response)?.run {
            Some(run) => follow_service(api, name, Operation::run(run)).await,
            None => path(&["services", name]),
        },
        After::Drain(node) => {
            warnings = client.hand_over_images(node).await.warnings;
            Subject::Drain(node.clone()).on(&path(&["nodes", node]))
        }
        After::NodeRemoval(_) => path(&["nodes"]),
        After::ImageRemoval => {
            check_removed(&decode(&response)?)?;
            path(&["images"])
        }
        After::Operation { page, .. } => match decode::<Option<VolumeOperation>>(&response)? {
            Some(operation) => Subject::Operation(operation.id).on(page),
            None => page.clone(),
        },
        After::Backup(name) => {
            let id = decode::<Requested>(&response)?.id;
            Subject::Backup(name.clone(), id).on(&path(&["volumes", name]))
        }
    };
    Ok(redirect_with(&next, warnings))
}

fn decode<T: DeserializeOwned>(response: &Bytes) -> Result<T, Refusal> {
    serde_json::from_slice(response).map_err(|error| Refusal {
        status: StatusCode::BAD_GATEWAY,
        message: format!("the change was accepted, but its response cannot be read: {error}"),
    })
}

fn check_removed(removed: &ImageRemoved) -> Result<(), Refusal> {
    if removed.errors.is_empty() {
        return Ok(());
    }
    let errors = removed.errors.iter();
    let mut lines: Vec<String> = errors
        .map(|it| format!("Cannot remove it from node {}: {}", it.hostname, it.error))
        .collect();
    if !removed.nodes.is_empty() {
        lines.push(format!("It was removed from {}.", removed.nodes.join(", ")));
    }
    Err(Refusal {
        status: StatusCode::CONFLICT,
        message: lines.join("\n"),
    })
}
