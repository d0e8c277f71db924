//! The containers and networks that a cluster has left on the host's engine. `init` refuses to start beside
//! them, and `uninstall` removes them.

use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use swarmr_client::{Client, ClientError, api};

use super::launch::{self, unit};
use crate::connect::context::Context;
use crate::connect::options::{Global, MachineFlags};
use crate::output::failure::{Exit, Failure};

/// Filter that matches swarmr's containers and engine networks.
const LABEL: &str = r#"{"label":{"io.swarmr.cluster":true}}"#;
/// Deadline for engine requests. Removing a container waits for it to exit.
const ENGINE_DEADLINE: Duration = Duration::from_secs(60);

/// Fails if the engine has the networks of a cluster that the host's daemon has forgotten, as after a
/// purge of the package. A new cluster would choose their subnets again, and could start no task there.
pub(crate) async fn ensure_none(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
) -> Result<(), Failure> {
    let Some(socket) = machine.engine_socket() else {
        return Ok(());
    };
    // The networks of a second daemon's engine may belong to the first one.
    if !unit::applies(global, machine)
        || context.swarm_info().await?.local_node_state != "inactive"
        || !launch::missing_paths(context, global, machine)
            .await
            .is_empty()
    {
        return Ok(());
    }
    let engine = Client::new(socket, context.client.request_id()).with_deadline(ENGINE_DEADLINE);
    // A member of the group swarmr may have no access to the engine.
    let networks = own_networks(&engine).await.unwrap_or_default();
    if networks.is_empty() {
        return Ok(());
    }
    let message = "the engine still has networks of an earlier cluster; no cluster was created";
    Err(Failure::new(Exit::Conflict, message).next(
        "Run \"swarmr uninstall\" on this host, which removes that cluster's containers and networks and keeps \
         its named volumes, and try again. To keep that cluster, use \"swarmr restore\" or \"swarmr join\" instead.",
    ))
}

/// A container or network of the engine.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    id: String,
}

async fn own_networks(engine: &Client) -> Result<Vec<Object>, ClientError> {
    let request = api::networks::list().query(&[("filters", LABEL)]);
    engine.call(request.decode_as()).await
}

pub(crate) async fn remove(context: &Context, socket: &Path) -> Result<String, Failure> {
    let engine = Client::new(socket, context.client.request_id()).with_deadline(ENGINE_DEADLINE);
    let query = [("all", "1"), ("filters", LABEL)];
    let request = api::containers::list().query(&query).decode_as();
    let containers: Vec<Object> = match engine.call(request).await {
        Ok(containers) => containers,
        // An engine that is not running cannot be cleaned up, and may have been uninstalled.
        Err(ClientError::NotRunning { .. }) => return Ok(String::new()),
        Err(error) => return Err(error.into()),
    };
    for container in &containers {
        let query = [("force", "1"), ("v", "1")];
        let request = api::containers::remove(&container.id).query(&query);
        engine.execute(request).await?;
    }
    let networks = own_networks(&engine).await?;
    for network in &networks {
        engine.execute(api::networks::remove(&network.id)).await?;
    }
    Ok(format!(
        "Removed {} containers and {} networks from the engine",
        containers.len(),
        networks.len()
    ))
}
