//! `swarmr run`: creates or replaces a service from `docker run` options, and waits for its URL.

mod build;
mod files;
mod name;
mod options;
mod probe;
mod ready;
pub(crate) mod values;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use swarmr_api_types::Service;
use swarmr_client::api;
use swarmr_client::deploy::{
    ChangeLog, DeployMode, DeployedService, Reporter, deploy_service, pin_deployed,
};
use swarmr_compose::Folder;
use swarmr_spec::FailureAction;
use swarmr_spec::container::Mount;
use swarmr_spec::routing::{HttpRoute, Routing};
use swarmr_spec::{Mode, Nanos, ServiceSpec, UpdateOrder, validate};
use tokio::time::Instant;

use self::build::SourceBuild;
use self::files::LocalFile;
pub(super) use self::files::remove_unused_configs;
pub(crate) use self::options::RunArgs;
use super::{action, create, flags, references};
use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Operation, ProgressFlags};

/// The default limit for the tasks to run. It includes pulling the image.
const TASKS_TIMEOUT: Nanos = Nanos::from_secs(10 * 60);
/// The default limit for certificates and the first response, once the tasks run.
pub(crate) const URL_TIMEOUT: Nanos = Nanos::from_secs(2 * 60);

pub(crate) async fn run(context: &Context, mut args: RunArgs) -> Result<(), Failure> {
    let build = SourceBuild::prepare(context, &mut args).await?;
    args.unsupported.reject_if_set()?;
    let files = args.file.iter().map(LocalFile::read);
    let files = files.collect::<Result<Vec<_>, _>>()?;
    let image = args.service.image.first().cloned().unwrap_or_default();
    name::reject_directory(&image)?;
    let given_name = args.service.name.clone();
    let name = match &given_name {
        Some(name) => name.clone(),
        None => name::of_image(&image)?,
    };
    let name = context.scope.qualify_checked(&name)?;
    let mut existing = find(context, &name).await?;
    if let Some(existing) = &existing {
        name::check_replaceable(&existing.spec, &image, given_name.is_some())?;
    }
    let swarm = match context.call(api::swarm::inspect()).await {
        // A client of a namespace sees the routing settings only here.
        Err(denied) if denied.exit == Exit::Denied => {
            context.swarm_info().await?.cluster.ok_or(denied)?
        }
        swarm => swarm?,
    };
    let routing = swarm.spec.routing();
    let needs_this_node = resolve_paths(context, &mut args.volume)?;
    translate(&mut args, &name, routing)?;
    // All images are resolved together below, as those of a stack are.
    let resolves = !std::mem::replace(&mut args.service.common.no_resolve_image, true);
    let (context, mut spec) = create::prepare(context, &mut args.service).await?;
    let context = &context;
    if resolves {
        let main = spec.task_template.container_spec.image.clone();
        let built = args.service.is_image_built.then_some(main.as_str());
        pin_deployed(&context.client, &mut spec, built, |text| context.say(text)).await?;
    }
    complete(context, &mut spec, needs_this_node).await?;
    let urls: Vec<String> = spec.routes().iter().map(|it| routing.url(it)).collect();
    let is_scaled_to_zero = spec.replicas() == Some(0) && spec.autoscale().is_none();

    let is_dry = args.service.dry_run;
    let flags = &args.service.progress;
    match build {
        Some(build) if is_dry => build.skip(context, &mut spec, existing.as_ref()),
        Some(build) => {
            build.run(context, &mut spec, flags.is_quiet()).await?;
            // A build can take long enough for the service to change.
            existing = find(context, &name).await?;
        }
        None => {}
    }
    let reporter = StandardError(context);
    let mut change_log = if is_dry {
        ChangeLog::new(context, DeployMode::DryRun, false)
    } else {
        ChangeLog::new(&reporter, DeployMode::Apply, flags.is_quiet())
    };
    let deployed = deploy(context, spec, &files, existing.as_ref(), &mut change_log).await;
    if is_dry {
        return deployed.map(drop);
    }
    // After a failure, this removes the configs that were just created.
    remove_unused_configs(context, &[&name]).await;
    let deployed = deployed?;
    if !flags.is_detached() {
        let has_backends = !urls.is_empty() && !is_scaled_to_zero;
        wait(context, deployed, flags, has_backends).await?;
    }
    if urls.is_empty() {
        return context.print(&format!("{name}\n"));
    }
    let print = |url: &String| context.print(&format!("{url}\n"));
    urls.iter().try_for_each(print)
}

/// Finds a service by its exact name. Inspecting would also match the start of another's ID.
async fn find(context: &Context, name: &str) -> Result<Option<Service>, Failure> {
    let filters = filters(&[("name".to_owned(), name.to_owned())]).unwrap_or_default();
    let query = [("status", "true"), ("filters", &filters)];
    let services = context.call(api::services::list().query(&query)).await?;
    Ok(services.into_iter().find(|it| it.spec.name == name))
}

/// Makes relative host paths absolute. Returns whether there were any.
fn resolve_paths(context: &Context, mounts: &mut [Mount]) -> Result<bool, Failure> {
    let mut found = false;
    let is_relative = |mount: &&mut Mount| mount.is_bind() && !mount.source.starts_with('/');
    for mount in mounts.iter_mut().filter(is_relative) {
        let source = &mount.source;
        if context.client.is_remote() {
            let message = format!("--volume {source} is on this host, but the manager is remote");
            return Err(Failure::usage(message)
                .next("Copy files with --file, or give an absolute path on the nodes."));
        }
        let failed = |error| Failure::error(format!("--volume {source}: {error}"));
        let current = std::env::current_dir().map_err(failed)?;
        let folder = Folder {
            path: current.to_string_lossy().into_owned(),
            home: std::env::var("HOME").ok(),
        };
        let path = folder.absolute(source);
        Path::new(&path).metadata().map_err(failed)?;
        mount.source = path;
        found = true;
    }
    Ok(found)
}

/// Expresses the options that only `run` has as options of `service create`.
fn translate(args: &mut RunArgs, name: &str, routing: &Routing) -> Result<(), Failure> {
    let service = &mut args.service;
    service.name = Some(name.to_owned());
    service.lists.mount.append(&mut args.volume);
    if let Some(port) = args.http {
        if args.domain.is_empty() {
            let domain = routing.domain.as_deref().unwrap_or("localhost");
            args.domain.push(format!("{}.{domain}", name::label(name)));
        }
        for host in &args.domain {
            let route: HttpRoute = format!("{host}={port}").parse()?;
            service.lists.route.push(route);
        }
    }
    let policies = &mut service.common.policies;
    if let Some(restart) = args.restart {
        policies.restart_condition = Some(restart.condition);
        policies.restart_max_attempts = restart.attempts;
    }
    // The URL then keeps answering during an update. With mounts, two tasks might write the same data.
    if !service.lists.route.is_empty() && service.lists.mount.is_empty() {
        policies.update_order.get_or_insert(UpdateOrder::StartFirst);
        policies
            .update_failure_action
            .get_or_insert(FailureAction::Rollback);
    }
    Ok(())
}

/// Adds what `service create` leaves out, and makes the spec comparable with a stored one.
async fn complete(
    context: &Context,
    spec: &mut ServiceSpec,
    needs_this_node: bool,
) -> Result<(), Failure> {
    let container = &mut spec.task_template.container_spec;
    for (key, value) in &spec.labels {
        let label = container.labels.entry(key.clone());
        label.or_insert_with(|| value.clone());
    }
    spec.labels
        .insert(name::CREATED_BY_RUN.to_owned(), "true".to_owned());
    // An unset count would keep the current one.
    if spec.autoscale().is_none()
        && let Mode::Replicated(mode) = &mut spec.mode
    {
        mode.replicas.get_or_insert(1);
    }
    if needs_this_node {
        let constraint = format!("node.id=={}", context.node_name("self").await?);
        flags::placement(spec).constraints.push(constraint);
    }
    let mut networks = references::with_ids(context, &spec.task_template.networks).await?;
    networks.sort_by(|left, right| left.target.cmp(&right.target));
    spec.task_template.networks = networks;
    Ok(())
}

async fn deploy(
    context: &Context,
    mut spec: ServiceSpec,
    files: &[LocalFile],
    existing: Option<&Service>,
    change_log: &mut ChangeLog<'_>,
) -> Result<DeployedService, Failure> {
    // `deploy_service` passes on only the daemon's other warnings.
    for warning in validate::warnings(&spec) {
        context.say(&format!("warning: {warning}"));
    }
    let configs = files::store(context, &spec.name, files, change_log.mode).await?;
    spec.task_template.container_spec.configs.extend(configs);
    let client = &context.client;
    let mut deployed = deploy_service(client, spec, existing, &BTreeMap::new(), change_log).await?;
    let is_stopped = existing.is_some_and(|service| service.swarmr.stopped);
    if is_stopped && change_log.mode == DeployMode::Apply {
        action::request(context, &deployed.id, "start", &[]).await?;
        deployed.is_converged = false;
    }
    Ok(deployed)
}

async fn wait(
    context: &Context,
    deployed: DeployedService,
    flags: &ProgressFlags,
    has_backends: bool,
) -> Result<(), Failure> {
    let started = Instant::now();
    if !deployed.is_converged {
        let operation = deployed
            .before
            .map_or(Operation::create(), Operation::update);
        let operation = operation.failing_on_crash_loop();
        let flags = flags.or_timeout(TASKS_TIMEOUT);
        progress::wait(context, &deployed.name, operation, &flags).await?;
    }
    if !has_backends {
        return Ok(());
    }
    let deadline = match flags.timeout() {
        Some(timeout) => started + timeout.to_std(),
        None => Instant::now() + URL_TIMEOUT.to_std(),
    };
    ready::wait(context, &deployed.name, deadline, flags.is_quiet()).await
}

/// Reports changes on standard error, because standard output is for the URL.
#[derive(Debug)]
struct StandardError<'a>(&'a Context);

impl Reporter for StandardError<'_> {
    fn report_change(&self, line: &str) -> io::Result<()> {
        self.0.say(line.trim_end());
        Ok(())
    }

    fn say(&self, text: &str) {
        self.0.say(text);
    }
}
