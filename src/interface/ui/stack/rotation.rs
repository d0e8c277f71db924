//! The release that rotates a stack's secret, so that a failure restores the old value.

use serde_json::Value;
use swarmr_api_types::release_plan::Rotation;
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan};
use swarmr_http_server::{InProcessClient, Refusal};

use super::progress::{ProgressLog, carry_out};

/// Returns the plan's notes and, unless it is a dry run, the release's number. `secret` is its new spec.
pub(crate) async fn run(
    api: &InProcessClient,
    stack: &str,
    secret: Value,
    mode: DeployMode,
) -> Result<(Vec<String>, Option<u64>), Refusal> {
    let client = api.client();
    let log = ProgressLog::default();
    let plan = Plan::rotation(&client, stack, Rotation::Secret(secret)).await?;
    let release = carry_out(&plan, &client, None, &mut ChangeLog::new(&log, mode, false)).await?;
    Ok((log.finish().notes, release))
}
