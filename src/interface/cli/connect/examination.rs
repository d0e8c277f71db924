//! Has every node examine its networks, for `network doctor` and `check`.

use std::time::Duration;

use bytes::Bytes;
use swarmr_api_types::doctor::NodeReport;
use swarmr_api_types::format::natural;
use swarmr_client::api;

use super::context::Context;
use crate::output::failure::Failure;

/// Deadline for all nodes to check and repair their networks.
const DEADLINE: Duration = Duration::from_secs(90);

pub(crate) struct DoctorReport {
    /// The response as it was received.
    pub(crate) json: Bytes,
    /// Sorted by name.
    pub(crate) nodes: Vec<NodeReport>,
}

pub(crate) async fn run_doctor(context: &Context, repairs: bool) -> Result<DoctorReport, Failure> {
    let query = [("mend", if repairs { "true" } else { "false" })];
    let client = context.client.with_deadline(DEADLINE);
    let request = api::networks::doctor().query(&query);
    let json = client.call_bytes(request).await?;
    let mut nodes: Vec<NodeReport> = serde_json::from_slice(&json)
        .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))?;
    nodes.sort_by(|left, right| natural::compare(name(left), name(right)));
    Ok(DoctorReport { json, nodes })
}

pub(crate) fn name(node: &NodeReport) -> &str {
    match node.hostname.as_str() {
        "" => &node.node,
        name => name,
    }
}
