//! `swarmr service update` and `swarmr service rollback`.

mod container;
mod lists;

use clap::Args;
use serde_json::Value;
use swarmr_api_types::Service;
use swarmr_client::api;
use swarmr_client::deploy::RESOLVE_DEADLINE;
use swarmr_spec::ServiceSpec;
use swarmr_spec::service::{NetworkAttachmentConfig, Platform};

use super::flags::{CommonFlags, Words, words};
use super::pod::{self, PodFlags, PodRemovals};
use super::protection::ProtectionFlags;
use super::{action, image, planning, references, routes};
use crate::commands::route;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Operation, ProgressFlags};
pub(super) use container::ContainerLists;
use lists::Lists;

pub(super) const EXAMPLES: &str = "\
An omitted option keeps its current value. The defaults above apply to settings that were never set.

Examples:
  # Roll out a new image, and roll back if it fails
  swarmr service update --image nginx:1.27 --update-failure-action rollback web

  # Set one environment variable and remove another
  swarmr service update --env-add LOG_LEVEL=debug --env-rm TRACE web

  # Publish another port
  swarmr service update --publish-add 8443:443 web

  # Serve port 8080 at https://shop.example.com
  swarmr service update --route-add shop.example.com=8080 web

  # Replace a sidecar's image, and remove the readiness probe
  swarmr service update --container-opt logs:image=fluentd:v1.17 --readiness-probe none web

  # Preview a change without applying it
  swarmr service update --limit-memory 512m --dry-run web";

#[derive(Debug, Args)]
#[command(mut_args(pod::with_add_suffix))]
pub(crate) struct UpdateArgs {
    /// Service ID or name
    pub(super) service: String,
    /// New image for the service
    #[arg(long)]
    image: Option<String>,
    /// The platforms of `image`, once it is resolved.
    #[arg(skip)]
    platforms: Vec<Platform>,
    /// New arguments for the container's command, as one string that is split as in a shell
    #[arg(long, value_name = "COMMAND", value_parser = words, allow_hyphen_values = true)]
    args: Option<Words>,
    /// Replace all tasks even if nothing changed; picks up a rebuilt local image
    #[arg(long)]
    force: bool,
    /// Roll back to the previous spec
    #[arg(long)]
    rollback: bool,
    /// Show the steps of the update without applying it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    progress: ProgressFlags,
    #[command(flatten)]
    lists: Lists,
    #[command(flatten)]
    pod: PodFlags,
    #[command(flatten)]
    pod_removals: PodRemovals,
    #[command(flatten)]
    common: CommonFlags,
}

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// Service ID or name
    pub(super) service: String,
    /// Revision to roll back to; "service history" lists them
    #[arg(long, value_name = "REVISION")]
    to_revision: Option<u64>,
    #[command(flatten)]
    progress: ProgressFlags,
}

/// The objects that flags refer to by name, resolved to IDs.
#[derive(Debug, Clone, Default)]
pub(super) struct Resolved {
    configs: Vec<Value>,
    secrets: Vec<Value>,
    networks: Vec<NetworkAttachmentConfig>,
    networks_to_remove: Vec<String>,
}

pub(super) async fn run(context: &Context, mut args: UpdateArgs) -> Result<(), Failure> {
    if args.dry_run {
        return plan(context, args).await;
    }
    if args.rollback {
        return roll_back_by_update(context, &args).await;
    }
    let resolved = resolve(context, &mut args).await?;
    let (context, args) = &prepare(context, args).await?;
    let before = write(context, &args.service, args.query(), |spec| {
        args.apply(spec, &resolved, &|name| std::env::var(name).ok())
    })
    .await?;
    context.print(&format!("{}\n", args.service))?;
    let id = before.id.to_string();
    let operation = Operation::update(before.update_status);
    progress::wait(context, &id, operation, &args.progress).await?;
    if !args.lists.route_add.is_empty() && !args.progress.is_quiet() {
        route::print_urls(context, &[&id]).await;
    }
    Ok(())
}

/// Adds registry credentials to the context if requested, and pins a new image to its digest.
async fn prepare(
    context: &Context,
    mut args: UpdateArgs,
) -> Result<(Context, UpdateArgs), Failure> {
    let mut spec = ServiceSpec::default();
    match &args.image {
        Some(image) => image.clone_into(&mut spec.task_template.container_spec.image),
        None if args.common.with_registry_auth => {
            let service = context.call(api::services::inspect(&args.service)).await?;
            spec = ServiceSpec::clone(&service.spec);
        }
        None => {}
    }
    let mut context = args
        .common
        .context_with_registry_auth(context, &spec)
        .await?;
    if args.image.is_some() && !args.common.no_resolve_image {
        image::pin(&context, &mut spec).await;
        args.platforms = spec.task_template.placement().platforms;
        args.image = Some(spec.task_template.container_spec.image);
    }
    if args.force && args.query().is_empty() {
        // The daemon may resolve the tag again, which waits for a registry.
        context.client = context.client.with_deadline(RESOLVE_DEADLINE);
    }
    Ok((context, args))
}

/// Runs `service plan`, which shows what `service update` would do with the same flags.
pub(super) async fn plan(context: &Context, mut args: UpdateArgs) -> Result<(), Failure> {
    if args.rollback {
        check_rollback_options(&args)?;
    }
    let resolved = resolve(context, &mut args).await?;
    let (context, args) = &prepare(context, args).await?;
    let service = context.call(api::services::inspect(&args.service)).await?;
    let mut spec = ServiceSpec::clone(&service.spec);
    args.apply(&mut spec, &resolved, &|name| std::env::var(name).ok())?;
    let query: &[_] = if args.rollback {
        &[("rollback", "previous")]
    } else {
        args.query()
    };
    planning::dry_run_update(context, &service.id.to_string(), &spec, query).await
}

/// Qualifies the names in the flags, and looks up the objects. The references that the spec already
/// has stay as they are, because an admin may have pointed them at another namespace.
async fn resolve(context: &Context, args: &mut UpdateArgs) -> Result<Resolved, Failure> {
    let scope = &context.scope;
    args.common.extension.qualify(scope);
    args.common.protection.qualify(scope);
    args.lists.container.qualify(scope);
    scope.qualify_in(&mut args.lists.route_add, |spec| {
        &mut spec.swarmr.get_or_insert_default().routes
    });
    args.pod.resolve(context, &args.common).await?;
    Ok(Resolved {
        networks: references::with_ids(context, &args.lists.network_add).await?,
        networks_to_remove: references::network_ids(context, &args.lists.network_rm).await?,
        ..args.lists.container.resolve(context).await?
    })
}

pub(super) async fn roll_back(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    let before = match args.to_revision {
        Some(revision) => {
            let revision = revision.to_string();
            let query = [("revision", revision.as_str())];
            action::request(context, &args.service, "rollback", &query).await?
        }
        None => {
            let query = [("rollback", "previous")];
            match write(context, &args.service, &query, |_| Ok(())).await {
                Ok(before) => before,
                Err(refusal) => return await_automatic_rollback(context, &args, refusal).await,
            }
        }
    };
    context.print(&format!("{}\n", args.service))?;
    let id = before.id.to_string();
    let operation = Operation::rollback(before.update_status);
    progress::wait(context, &id, operation, &args.progress).await
}

/// Waits for the automatic rollback that has already undone a service's update, if that is why there
/// is no previous spec. Otherwise fails with `refusal`.
async fn await_automatic_rollback(
    context: &Context,
    args: &RollbackArgs,
    refusal: Failure,
) -> Result<(), Failure> {
    // Other exit codes are those of refusals that have nothing to do with the previous spec.
    if refusal.exit != Exit::Error {
        return Err(refusal);
    }
    let name = &args.service;
    let service = context.call(api::services::inspect(name)).await?;
    if service.previous_spec.is_some()
        || !service
            .update_status
            .is_some_and(|it| it.state.is_rollback())
    {
        return Err(refusal);
    }
    context.say(&format!(
        "note: the update of {name} was already rolled back automatically; --to-revision selects \
         another revision of \"swarmr service history {name}\""
    ));
    context.print(&format!("{name}\n"))?;
    let id = service.id.to_string();
    progress::wait(context, &id, Operation::rollback(None), &args.progress).await
}

/// Refuses options that change the service, because a rollback would ignore them.
fn check_rollback_options(args: &UpdateArgs) -> Result<(), Failure> {
    let probe = ServiceSpec::default();
    let mut changed = probe.clone();
    // Removals and references do not change an empty spec, so their flags are checked instead.
    let has_lists = args.lists != Lists::default()
        || args.common.protection != ProtectionFlags::default()
        || args.pod != PodFlags::default()
        || args.pod_removals != PodRemovals::default();
    if !has_lists {
        args.apply(&mut changed, &Resolved::default(), &|_| None)?;
    }
    if has_lists || changed != probe {
        return Err(Failure::usage(
            "--rollback cannot be used with options that change the service",
        ));
    }
    Ok(())
}

async fn roll_back_by_update(context: &Context, args: &UpdateArgs) -> Result<(), Failure> {
    check_rollback_options(args)?;
    roll_back_to_previous(context, args.service.clone(), args.progress.clone()).await
}

pub(crate) async fn roll_back_to_previous(
    context: &Context,
    service: String,
    progress: ProgressFlags,
) -> Result<(), Failure> {
    let args = RollbackArgs {
        service,
        to_revision: None,
        progress,
    };
    roll_back(context, args).await
}

/// Reads a service, applies `change` to its spec and writes it back, retrying on version conflicts.
/// Returns the service as it was before.
pub(super) async fn write(
    context: &Context,
    name: &str,
    query: &[(&str, &str)],
    change: impl Fn(&mut ServiceSpec) -> Result<(), Failure>,
) -> Result<Service, Failure> {
    let modified = context.client.modify::<Service, _>(name, query, change);
    let (before, updated) = modified.await?;
    for warning in updated.warnings.unwrap_or_default() {
        context.say(&format!("warning: {warning}"));
    }
    Ok(before)
}

impl UpdateArgs {
    /// Returns the query that stops a forced update from resolving the tag, if the flags already
    /// determine the image.
    fn query(&self) -> &'static [(&'static str, &'static str)] {
        if self.force && (self.image.is_some() || self.common.no_resolve_image) {
            &[("keepImage", "true")]
        } else {
            &[]
        }
    }

    pub(super) fn apply(
        &self,
        spec: &mut ServiceSpec,
        resolved: &Resolved,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        self.common.apply(spec)?;
        self.pod_removals.apply(spec)?;
        if let Some(image) = &self.image {
            image.clone_into(&mut spec.task_template.container_spec.image);
        }
        if !self.platforms.is_empty() {
            let placement = spec.task_template.placement.get_or_insert_default();
            placement.platforms.clone_from(&self.platforms);
        }
        if let Some(Words(args)) = &self.args {
            args.clone_into(&mut spec.task_template.container_spec.args);
        }
        if self.force {
            spec.task_template.force_update += 1;
        }
        self.lists.apply(spec, resolved);
        routes::merge(spec, &self.lists.route_rm, &self.lists.route_add)?;
        let container = &mut spec.task_template.container_spec;
        self.lists
            .container
            .apply(container, resolved, environment)?;
        self.pod.apply(spec, environment)?;
        self.common.protection.apply(spec)
    }
}

#[cfg(test)]
mod tests;
