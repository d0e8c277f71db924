//! `swarmr service promote|pause|resume|restart|stop|start`.

use clap::Args;
use swarmr_api_types::Service;
use swarmr_client::api;

use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::progress::{self, Operation, ProgressFlags};

#[derive(Debug, Args)]
pub(crate) struct PromoteArgs {
    /// Service ID or name
    pub(super) service: String,
    /// Update all remaining tasks, without waiting at the later --update-steps
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    progress: ProgressFlags,
}

#[derive(Debug, Args)]
pub(crate) struct ActionArgs {
    /// Service ID or name
    pub(super) service: String,
    #[command(flatten)]
    progress: ProgressFlags,
}

#[derive(Debug, Args)]
pub(crate) struct NamesArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required = true)]
    pub(super) services: Vec<String>,
}

pub(super) async fn promote(context: &Context, args: PromoteArgs) -> Result<(), Failure> {
    let query: &[(&str, &str)] = if args.full { &[("full", "true")] } else { &[] };
    request(context, &args.service, "promote", query).await?;
    wait(
        context,
        &args.service,
        Operation::update(None),
        &args.progress,
    )
    .await
}

pub(super) async fn resume(context: &Context, args: ActionArgs) -> Result<(), Failure> {
    let before = request(context, &args.service, "resume", &[]).await?;
    let operation = Operation::resume(before.update_status.as_ref());
    wait(context, &args.service, operation, &args.progress).await
}

pub(super) async fn restart(context: &Context, args: ActionArgs) -> Result<(), Failure> {
    let before = request(context, &args.service, "restart", &[]).await?;
    let operation = Operation::update(before.update_status);
    wait(context, &args.service, operation, &args.progress).await
}

pub(super) async fn start(context: &Context, args: ActionArgs) -> Result<(), Failure> {
    let before = request(context, &args.service, "start", &[]).await?;
    let operation = Operation::update(before.update_status);
    wait(context, &args.service, operation, &args.progress).await
}

/// Pauses or stops each service. Neither action has a result to wait for.
pub(super) async fn request_each(
    context: &Context,
    args: NamesArgs,
    verb: &str,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for service in &args.services {
        match request(context, service, verb, &[]).await {
            Ok(_) => context.print(&format!("{service}\n"))?,
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures)
}

/// Requests an action on a service, and returns the service as it was before.
pub(crate) async fn request(
    context: &Context,
    name: &str,
    verb: &str,
    query: &[(&str, &str)],
) -> Result<Service, Failure> {
    let service = context.call(api::services::inspect(name)).await?;
    let id = service.id.to_string();
    let request = api::services::action(&id, verb).query(query);
    context.client.execute(request).await?;
    Ok(service)
}

async fn wait(
    context: &Context,
    service: &str,
    operation: Operation,
    flags: &ProgressFlags,
) -> Result<(), Failure> {
    context.print(&format!("{service}\n"))?;
    progress::wait(context, service, operation, flags).await
}
