//! The release that `secret update` and `config update` begin for a project.

use swarmr_api_types::release_plan::Rotation;
use swarmr_client::deploy::{DeployMode, Plan};

use super::release::ReleaseCommand;
use crate::connect::context::Context;
use crate::output::failure::Failure;

pub(crate) async fn run(context: &Context, stack: &str, rotation: Rotation) -> Result<(), Failure> {
    let command = ReleaseCommand {
        context,
        stack,
        mode: DeployMode::Apply,
        is_detached: false,
        is_quiet: false,
        timeout: None,
        always_rolls_back: false,
    };
    let plan = async || {
        Plan::rotation(&context.client, stack, rotation.clone())
            .await
            .map_err(Failure::from)
    };
    Box::pin(command.run(plan)).await.map(drop)
}
