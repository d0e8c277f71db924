//! `swarmr stack rm`: removes the services, then the stack's other objects once the tasks have stopped.

use std::time::Duration;

use clap::Args;
use swarmr_client::api;
use swarmr_client::deploy::StackObjects;
use swarmr_client::deploy::{
    ChangeLog, DeployMode, Kind, ListedFile, label_of, remove_object, remove_services,
    remove_stack_objects, stack_services,
};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::{empty_stack_message, volumes};
use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::connect::context::{Context, filters};
use crate::output::failure::Failure;

/// Default timeout for tasks to stop. It exceeds any common grace period.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10 * 60);

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Stack names
    // There is no default, because a script with an empty variable would remove production.
    #[arg(
        value_name = "STACK",
        required_unless_present = "environment",
        value_parser = stack_name
    )]
    pub(super) stacks: Vec<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Also delete the stack's own volumes; "swarmr volume undelete" brings them back
    #[arg(short, long)]
    volumes: bool,
    /// Do not wait for tasks to stop, either between dependent services or at the end
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks to stop [default: 10m]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
}

pub(super) async fn run(context: &Context, mut args: RemoveArgs) -> Result<(), Failure> {
    let environment = args.project.environment.as_deref().unwrap_or_default();
    if environment.is_empty() == args.stacks.is_empty() {
        return Err(Failure::usage(
            "name either stacks or an environment (-E or SWARMR_ENVIRONMENT)",
        ));
    }
    if args.stacks.is_empty() {
        args.stacks = vec![short_names::stack(context, &args.project).await?];
    }
    let mut failures = Vec::new();
    let timeout = match args.detach {
        Some(true) if args.volumes => {
            let message = "--volumes must wait for the tasks to stop";
            return Err(Failure::usage(message).next("Omit --detach."));
        }
        Some(true) => None,
        _ => Some(args.timeout.map_or(DEFAULT_TIMEOUT, Nanos::to_std)),
    };
    for stack in &args.stacks {
        if let Err(failure) = remove(context, stack, timeout, args.volumes).await {
            failures.push(failure);
        }
    }
    Failure::join(failures)
}

async fn remove(
    context: &Context,
    stack: &str,
    timeout: Option<Duration>,
    with_volumes: bool,
) -> Result<(), Failure> {
    let client = &context.client;
    let services = stack_services(client, stack).await?;
    let filters = filters(&[label_of(stack)]).unwrap_or_default();
    let query = [("filters", filters.as_str())];
    let networks = context.call(api::networks::list().query(&query)).await?;
    let request = api::secrets::list().query(&query).decode_as();
    let mut secrets: Vec<ListedFile> = context.call(request).await?;
    if !with_volumes && !secrets.is_empty() {
        let kept = volumes::irreplaceable_secrets(context, stack, &query).await?;
        secrets.retain(|secret| !kept.contains(&secret.spec.name));
        for name in kept {
            context.say(&format!(
                "Keeping secret {name}: it was rotated, and the stack's volumes may need it"
            ));
        }
    }
    let request = api::configs::list().query(&query).decode_as();
    let configs: Vec<ListedFile> = context.call(request).await?;
    let mut change_log = ChangeLog::new(context, DeployMode::Apply, false);
    // Policies must outlast the tasks that they protect, even with `--detach`.
    let has_policies = StackObjects::of(client, stack).await?.has_policies();
    let timeout = timeout.or(has_policies.then_some(DEFAULT_TIMEOUT));
    // One-off commands would keep the stack's networks and volumes in use.
    let mut one_offs = context.call(api::services::list()).await?;
    one_offs.retain(|job| job.spec.is_one_off() && job.spec.original_stack() == Some(stack));
    remove_services(client, one_offs, timeout, &mut change_log).await?;
    remove_services(client, services.clone(), timeout, &mut change_log).await?;
    let mut failures = Vec::new();
    if let Err(error) = remove_stack_objects(client, stack, &mut change_log).await {
        failures.push(error.into());
    }
    let networks = networks
        .into_iter()
        .filter(|network| network.scope == "swarm");
    let objects = [(Kind::Secret, secrets), (Kind::Config, configs)].into_iter();
    let objects = objects.flat_map(|(kind, all)| {
        all.into_iter()
            .map(move |it| (kind.path(), it.id, it.spec.name))
    });
    let objects = objects.chain(networks.map(|network| ("networks", network.id, network.name)));
    for (kind, id, name) in objects {
        if let Err(error) = remove_object(client, kind, &id, &name, &mut change_log).await {
            failures.push(error.into());
        }
    }
    if with_volumes {
        match volumes::remove(context, stack, &services).await {
            Ok(removed) => change_log.changes += removed,
            Err(failure) => failures.push(failure),
        }
    }
    if change_log.changes == 0 && failures.is_empty() {
        context.say(&empty_stack_message(stack));
    }
    Failure::join(failures)
}
