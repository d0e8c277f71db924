//! `swarmr service explain`, `swarmr service plan` and `--dry-run`.

use clap::Args;
use swarmr_api_types::format::planning::{format_dry_run, format_explanation};
use swarmr_api_types::planning::Explanation;
use swarmr_client::api;
use swarmr_spec::ServiceSpec;

use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required = true)]
    pub(super) services: Vec<String>,
    /// Print as JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn explain(context: &Context, args: &ExplainArgs) -> Result<(), Failure> {
    for service in &args.services {
        let explanation = context.call(api::services::explain(service)).await?;
        context.print(&if args.json {
            as_json(&explanation)?
        } else {
            SafeText::lines_of(format_explanation(&explanation).lines())
        })?;
    }
    Ok(())
}

/// Prints a dry run of `service create`.
pub(super) async fn dry_run_create(context: &Context, spec: &ServiceSpec) -> Result<(), Failure> {
    let request = api::services::plan_create().json(spec);
    let dry_run = context.client.call(request).await?;
    context.print(&SafeText::lines_of(format_dry_run(&dry_run).lines()))
}

/// Prints a dry run of a service update.
pub(super) async fn dry_run_update(
    context: &Context,
    service: &str,
    spec: &ServiceSpec,
    query: &[(&str, &str)],
) -> Result<(), Failure> {
    let request = api::services::plan_update(service).query(query).json(spec);
    let dry_run = context.client.call(request).await?;
    context.print(&SafeText::lines_of(format_dry_run(&dry_run).lines()))
}

fn as_json(explanation: &Explanation) -> Result<SafeText, Failure> {
    serde_json::to_string_pretty(explanation)
        .map(|text| SafeText::exact(text + "\n"))
        .map_err(|error| Failure::error(error.to_string()))
}
