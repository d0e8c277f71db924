//! `swarmr deploy`: `stack deploy` for the project in the working directory, with other defaults.

pub(crate) mod guards;
pub(crate) mod import;
pub(super) mod local_paths;
mod report;
pub(super) mod takeover;

use std::collections::BTreeSet;

use clap::builder::Resettable;
use clap::{Arg, Args, Id};
use swarmr_client::api;
use swarmr_client::deploy::stack_services;
use swarmr_compose::application::{Application, outline};
use swarmr_compose::{IndexedServices, record_selection, stack_name};
use swarmr_spec::ServiceSpec;
use swarmr_spec::namespace::{DEFAULT, qualify_stack};

use self::import::{FoundProject, Location};
use super::deploy::{self, DataCopy, DeployFlags};
use super::source::IgnoreWarnings;
use crate::commands::project::{PRODUCTION, ProjectArgs};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
#[command(mut_args(adapt))]
pub(crate) struct ApplicationArgs {
    /// Deploy only these services, the jobs that they await, and dependencies that are not deployed yet
    /// [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Replace the data of the environment of -E with a copy from this one, such as production; the jobs
    /// with x-swarmr.on_copy run on it first
    #[arg(long, value_name = "ENVIRONMENT", value_parser = stack_name, conflicts_with_all = ["services", "no_snapshot"])]
    data_from: Option<String>,
    /// With --data-from, do not ask for confirmation
    #[arg(long, requires = "data_from")]
    yes: bool,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    flags: DeployFlags,
}

/// Hides the flags of `stack deploy` that are always on here.
fn adapt(argument: Arg) -> Arg {
    match argument.get_id().as_str() {
        "build" | "rollback" | "wait" => argument.hide(true),
        "build_arg" | "no_cache" | "pull" => argument.requires(Resettable::<Id>::Reset),
        "timeout" => argument.help(
            "Maximum time to wait for an earlier release, and then for this one, such as 5m; this one is \
             then rolled back [default: no limit]",
        ),
        _ => argument,
    }
}

pub(crate) async fn run(context: &Context, args: ApplicationArgs) -> Result<(), Failure> {
    deploy_project(context, args, None).await
}

/// With `import`, the stack replaces the Docker Compose project of its name.
async fn deploy_project(
    context: &Context,
    args: ApplicationArgs,
    import: Option<&Location>,
) -> Result<(), Failure> {
    let ApplicationArgs {
        services: selected,
        data_from,
        yes,
        project,
        mut flags,
    } = args;
    flags.build.build = true;
    flags.build.refuses_hidden_source = true;
    // After a failure, the services of a copy stay stopped instead.
    flags.rollback = data_from.is_none();
    let mut source = flags.source.open(context, "")?;
    let outline = source.load_with(&IgnoreWarnings, outline)?;
    let mut environment = project.select_checked(context, &mut source).await?;
    let name = source.request.name.clone();
    if let Some(other) = &data_from {
        // Only a project knows which stack is its production. The API names its target, so it cannot omit one.
        let Some(environment) = &environment else {
            let message = "--data-from never replaces the data of production";
            return Err(Failure::usage(message).next("Select another environment with -E."));
        };
        flags.copy = Some(DataCopy {
            source_stack: stack_of(context, &environment.production.name, other).await?,
            is_confirmed: yes,
        });
    }
    if let Some(environment) = &mut environment {
        let plain = qualify_stack(
            context.scope.name().unwrap_or(DEFAULT),
            &environment.production.name,
        );
        let named = PRODUCTION.map(|suffix| format!("{plain}-{suffix}"));
        for stack in named.iter().chain([&plain]) {
            environment
                .production_services
                .extend(specs(context, stack).await?);
        }
    }
    let mut found = None;
    if let Some(location) = import {
        found = FoundProject::find(context, &source, location, flags.dry_run).await?;
        if found.is_none() {
            return Ok(());
        }
    }
    let deployed = specs(context, &name).await?;
    if deployed.is_empty() && found.is_none() && context.scope.name().is_none() {
        import::check_no_project(context, &name).await?;
    }
    let application = Application {
        local_paths: source.local_paths.clone(),
        deployed: IndexedServices::new(deployed),
        environment,
        existing_volumes: volume_names(context).await,
        is_import: found.is_some(),
        namespace: context.scope.name().unwrap_or(DEFAULT).to_owned(),
    };
    let mut directories = Vec::new();
    if found.is_some() {
        directories = source.load_with(&IgnoreWarnings, |request, files| {
            application.data_directories(request, files)
        })?;
    }
    let (mut stack, mut kept) = source.load_with(context, |request, files| {
        application.convert(request, files)
    })?;
    if has_old_manager(context).await {
        omit_unknown_settings(context, &application.deployed, &mut stack.services)?;
    } else {
        flags.keeps_slots = true;
    }
    if let Some(namespace) = context.scope.name() {
        stack.qualify(namespace, context.scope.shared_networks());
    }
    if !application.deployed.is_empty() {
        guards::check_compose_files(context, &name, &source, &kept).await?;
        let previous = guards::last_source(context, &name).await?;
        guards::check_variables(&previous, &kept)?;
        let lost = source.load_with(&IgnoreWarnings, |request, files| {
            application.lost_env_files(request, files, &stack, &previous)
        })?;
        guards::check_env_files(lost)?;
    } else if application.environment.is_none() {
        guards::check_production(context, &outline.name, &name).await?;
    }
    stack
        .select(&selected, &application.deployed)
        .map_err(Failure::usage)?;
    if !stack.unselected.is_empty() {
        record_selection(&mut kept, &selected);
    }
    if !flags.quiet {
        context.say(&format!(
            "stack {name}, from {}",
            source.request.files.join(" and ")
        ));
    }
    let defined = stack.defined_services();
    for old in application.deployed.iter() {
        if !defined.contains(old.name.as_str()) && !flags.prune {
            context.say(&format!(
                "warning: service {} is not in the Compose files; --prune removes it",
                old.name
            ));
        }
    }
    flags.build.find_private_files(&mut source, &stack)?;
    let takeover = match &found {
        Some(found) => Some(found.plan(context, &name, &mut stack, &directories).await?),
        None => None,
    };
    let release = deploy::release(context, &flags, stack, kept, takeover.as_ref());
    let mut deployed = Box::pin(release).await;
    if let Some(takeover) = &takeover {
        let mut command = format!("swarmr deploy{}", flags.source.as_arguments());
        if let Some(environment) = &project.environment {
            command = format!("{command} -E {environment}");
        }
        deployed = takeover.finish(deployed, &command).await;
    }
    deployed?;
    if !flags.quiet && !flags.dry_run {
        report::print_ports(context, &name).await;
    }
    Ok(())
}

/// Finds the stack of one of a project's environments: in the selected namespace, or else outside it, where
/// production is for a preview.
async fn stack_of(context: &Context, project: &str, environment: &str) -> Result<String, Failure> {
    let mut names = vec![format!("{project}-{environment}")];
    if PRODUCTION.contains(&environment) {
        names = Vec::from(PRODUCTION.map(|suffix| format!("{project}-{suffix}")));
        names.push(project.to_owned());
    }
    for namespace in context.scope.name().into_iter().chain([DEFAULT]) {
        for name in &names {
            let stack = qualify_stack(namespace, name);
            if context.scope.may_copy(&stack) || !specs(context, &stack).await?.is_empty() {
                return Ok(stack);
            }
        }
    }
    let message = format!(
        "environment {environment} of project {project} is not deployed, or you cannot see it"
    );
    Err(Failure::new(Exit::NotFound, message).next(
        "Nothing was changed. An admin allows the copy with \"swarmr namespace update NAMESPACE --copy-source STACK\".",
    ))
}

pub(super) async fn has_old_manager(context: &Context) -> bool {
    let version = context.call(api::system::version()).await;
    version.is_ok_and(|it| it.platform.name.starts_with("swarmr 0.3."))
}

/// A manager of 0.3.0 would refuse the settings, so its services keep Swarm's rules. It would also take
/// away the volumes that a newer manager has given them.
fn omit_unknown_settings(
    context: &Context,
    deployed: &[ServiceSpec],
    services: &mut [ServiceSpec],
) -> Result<(), Failure> {
    if let Some(spec) = deployed.iter().find(|spec| spec.has_slot_defaults()) {
        let message = format!(
            "this manager runs swarmr 0.3, and would take the volumes and host names of its slots away from service {}",
            spec.name
        );
        return Err(Failure::new(Exit::Denied, message).next(
            "Nothing was changed. Upgrade this manager, or deploy through one that is upgraded.",
        ));
    }
    context.say(
        "warning: this manager runs swarmr 0.3, so anonymous volumes and host names end with their tasks",
    );
    for extension in services.iter_mut().filter_map(|it| it.swarmr.as_mut()) {
        extension.readiness = None;
    }
    Ok(())
}

async fn volume_names(context: &Context) -> BTreeSet<String> {
    let list = context.call(api::volumes::list()).await;
    let volumes = list.into_iter().flat_map(|list| list.volumes);
    volumes.map(|volume| volume.name).collect()
}

async fn specs(context: &Context, stack: &str) -> Result<Vec<ServiceSpec>, Failure> {
    let services = stack_services(&context.client, stack).await?;
    Ok(services
        .iter()
        .map(|service| ServiceSpec::clone(&service.spec))
        .collect())
}
