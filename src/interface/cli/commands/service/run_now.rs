//! `swarmr service run-now`.

use clap::Args;
use serde_json::json;
use swarmr_client::api;

use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::progress::{self, Operation, ProgressFlags};

#[derive(Debug, Args)]
pub(crate) struct RunNowArgs {
    /// Job ID or name
    pub(super) service: String,
    #[command(flatten)]
    progress: ProgressFlags,
}

pub(super) async fn run(context: &Context, args: RunNowArgs) -> Result<(), Failure> {
    let request = api::services::run(&args.service).json(&json!({}));
    let started = context.client.call(request).await?;
    let Some(run) = started.run else {
        return context.print(&format!("{}\n", args.service));
    };
    context.print(&format!("{} run {run}\n", args.service))?;
    progress::wait(context, &args.service, Operation::run(run), &args.progress).await
}
