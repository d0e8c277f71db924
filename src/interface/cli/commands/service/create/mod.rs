//! `swarmr service create`.

use std::path::PathBuf;

use clap::Args;
use swarmr_client::api;
use swarmr_spec::container::{DnsConfig, Mount, Ulimit};
use swarmr_spec::generic::GenericResource;
use swarmr_spec::parse::{self, FileReference, Ports};
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::service::{
    EndpointMode, GlobalMode, NetworkAttachmentConfig, PlacementPreference, Replicated,
    ReplicatedJob,
};
use swarmr_spec::{Mode, ServiceSpec};

use super::flags::{CommonFlags, placement, reservations};
use super::pod::PodFlags;
use super::{image, merge, planning, references, routes};
use crate::commands::route;
use crate::commands::service::heading;
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::Failure;
use crate::progress::{self, Operation, ProgressFlags};

pub(super) const EXAMPLES: &str = "Examples:
  # Run three replicas and publish port 80 as 8080 on every node
  swarmr service create --name web --replicas 3 --publish 8080:80 nginx

  # Serve port 80 at https://shop.example.com
  swarmr service create --name shop --route shop.example.com=80 nginx

  # Mount a named volume
  swarmr service create --name cache --mount type=volume,src=cache,dst=/data redis

  # Send traffic only to ready tasks, and ship their logs with a sidecar
  swarmr service create --name api --readiness-probe http=80/ready --scratch logs:/var/log/nginx --sidecar ship=fluentd --container-opt ship:scratch=logs:/logs,ro nginx

  # Run three members with stable names and a volume each
  swarmr service create --name db --replicas 3 --ordered --slot-volume data:/data --min-available 2 redis

  # Run one task on every worker
  swarmr service create --name probe --mode global --constraint node.role==worker nginx

  # Run a job every day
  swarmr service create --name report --mode cron-job --schedule @daily alpine date";

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Image to run, optionally followed by a command and its arguments
    #[arg(
        value_name = "IMAGE [COMMAND] [ARG]",
        required = true,
        num_args = 1..,
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    pub(super) image: Vec<String>,
    /// Service name [default: generated]
    #[arg(long)]
    pub(super) name: Option<String>,
    /// How tasks run: a fixed number (replicated), one on each node (global), until they complete
    /// (replicated-job, global-job), or on a --schedule (cron-job)
    #[arg(
        long,
        default_value = "replicated",
        value_parser = ["replicated", "global", "replicated-job", "global-job", "cron-job"]
    )]
    mode: String,
    /// Show which tasks would start on which nodes, without creating the service
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) progress: ProgressFlags,
    #[command(flatten)]
    pub(super) lists: Lists,
    #[command(flatten)]
    pub(super) pod: PodFlags,
    #[command(flatten)]
    pub(super) common: CommonFlags,
    /// Set by `run --build`, whose image is in no registry.
    #[arg(skip)]
    pub(super) is_image_built: bool,
}

/// Flags that may be repeated.
#[derive(Debug, Args)]
#[command(next_help_heading = heading::CONTAINER)]
pub(super) struct Lists {
    /// Set a service label
    #[arg(short, long, value_name = "KEY[=VALUE]", value_parser = parse::key_value, help_heading = heading::LABELS)]
    label: Vec<(String, String)>,
    /// Set a container label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value, help_heading = heading::LABELS)]
    container_label: Vec<(String, String)>,
    /// Only use nodes that match, such as node.labels.zone==a or node.role!=manager
    #[arg(long, value_name = "CONSTRAINT", help_heading = heading::PLACEMENT)]
    constraint: Vec<String>,
    /// Spread tasks evenly over the values of a node label, such as spread=node.labels.zone
    #[arg(long, value_name = "spread=LABEL", value_parser = parse::placement_preference, help_heading = heading::PLACEMENT)]
    placement_pref: Vec<PlacementPreference>,
    /// Reserve for each task a resource that nodes advertise with --node-generic-resource, such as
    /// ssd=1
    #[arg(long, value_name = "KIND=COUNT|NAME", value_parser = parse::generic_resource, help_heading = heading::RESOURCES)]
    generic_resource: Vec<GenericResource>,
    /// Attach to a network: NAME, or name=NAME,alias=ALIAS
    #[arg(long, value_name = "NETWORK", value_parser = parse::network, help_heading = heading::NETWORKING)]
    network: Vec<NetworkAttachmentConfig>,
    /// Publish a port or a range: 8080:80, 8000-8010:8000-8010/udp, or
    /// published=8080,target=80,protocol=tcp,mode=host; to bind one host address, use 127.0.0.1:80:80 or
    /// host-ip=ADDRESS
    #[arg(short, long, value_name = "PORT", value_parser = parse::port, help_heading = heading::NETWORKING)]
    publish: Vec<Ports>,
    #[arg(long, value_name = routes::SYNTAX, help = routes::HELP, help_heading = heading::NETWORKING)]
    pub(super) route: Vec<HttpRoute>,
    /// Add an entry to /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = parse::host, help_heading = heading::NETWORKING)]
    host: Vec<String>,
    /// Set a DNS server
    #[arg(long, value_name = "ADDRESS", help_heading = heading::NETWORKING)]
    dns: Vec<String>,
    /// Set a DNS search domain
    #[arg(long, value_name = "DOMAIN", help_heading = heading::NETWORKING)]
    dns_search: Vec<String>,
    /// Set a DNS resolver option
    #[arg(long, value_name = "OPTION", help_heading = heading::NETWORKING)]
    dns_option: Vec<String>,
    /// Set an environment variable; without =VALUE, the value comes from your environment
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    pub(super) env_file: Vec<PathBuf>,
    /// Mount a volume, a host path or a tmpfs: type=bind,source=/a,target=/b,readonly
    #[arg(long, value_name = "MOUNT", value_parser = parse::mount, help_heading = heading::MOUNTS)]
    pub(super) mount: Vec<Mount>,
    /// Mount a secret as a file in /run/secrets: NAME, or
    /// source=NAME,target=FILE,uid=N,gid=N,mode=0444
    #[arg(long, value_name = "SECRET", value_parser = parse::file_reference, help_heading = heading::MOUNTS)]
    secret: Vec<FileReference>,
    /// Mount a config as a file: NAME, or source=NAME,target=FILE,uid=N,gid=N,mode=0444
    #[arg(long, value_name = "CONFIG", value_parser = parse::file_reference, help_heading = heading::MOUNTS)]
    config: Vec<FileReference>,
    /// Add a supplementary group to the container's user
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = parse::capability, help_heading = heading::SECURITY)]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = parse::capability, help_heading = heading::SECURITY)]
    cap_drop: Vec<String>,
    /// Set a kernel parameter (sysctl)
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::sysctl)]
    sysctl: Vec<(String, String)>,
    /// Set a ulimit, such as nofile=1024:4096
    #[arg(long, value_name = "NAME=SOFT[:HARD]", value_parser = parse::ulimit)]
    ulimit: Vec<Ulimit>,
}

/// Builds the spec, with its image and references resolved. Also returns the context to send it with.
pub(super) async fn prepare(
    context: &Context,
    args: &mut CreateArgs,
) -> Result<(Context, ServiceSpec), Failure> {
    args.qualify(context).await?;
    let environment = |name: &str| std::env::var(name).ok();
    let mut spec = spec(args, &environment)?;
    let mut env = Vec::new();
    for file in &args.lists.env_file {
        env.extend(input::env_file(context, file, &environment)?);
    }
    // Later entries win, so those of --env come last.
    spec.task_template.container_spec.env.splice(0..0, env);
    args.pod.resolve(context, &args.common).await?;
    let mut context = context.clone();
    if !args.is_image_built {
        context = args
            .common
            .context_with_registry_auth(&context, &spec)
            .await?;
        if !args.common.no_resolve_image {
            image::pin(&context, &mut spec).await;
        }
    }
    let container = &mut spec.task_template.container_spec;
    container.configs = references::configs(&context, &args.lists.config).await?;
    container.secrets = references::secrets(&context, &args.lists.secret).await?;
    args.pod.apply(&mut spec, &environment)?;
    if let Some(namespace) = context.scope.name() {
        let resolved = args.lists.network.iter().map(|it| it.target.clone());
        spec.qualify_references(namespace, &resolved.collect::<Vec<_>>());
    }
    args.common.protection.qualify(&context.scope);
    args.common.protection.apply(&mut spec)?;
    Ok((context, spec))
}

pub(super) async fn run(context: &Context, mut args: CreateArgs) -> Result<(), Failure> {
    let (context, spec) = &prepare(context, &mut args).await?;
    if args.dry_run {
        return planning::dry_run_create(context, spec).await;
    }
    let request = api::services::create().json(spec);
    let created = context.client.call(request).await?;
    for warning in &created.warnings {
        context.say(&format!("warning: {warning}"));
    }
    context.print(&format!("{}\n", created.id))?;
    progress::wait(context, &created.id, Operation::create(), &args.progress).await?;
    if spec.has_routes() && !args.progress.is_quiet() {
        route::print_urls(context, &[&created.id]).await;
    }
    Ok(())
}

/// Builds the spec from the flags. `environment` looks up the client's environment variables.
pub(super) fn spec(
    args: &CreateArgs,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<ServiceSpec, Failure> {
    let (image, arguments) = args
        .image
        .split_first()
        .ok_or_else(|| Failure::usage("no image specified"))?;
    if image.starts_with('-') {
        return Err(Failure::usage(format!("unknown option {image}"))
            .next("\"swarmr service create --help\" lists the options."));
    }
    let scheduled = args.common.extension.schedule.schedule.is_some();
    if args.mode == "cron-job" && !scheduled {
        return Err(Failure::usage("--mode cron-job needs --schedule").next(
            "Specify when it runs, such as --schedule \"*/5 * * * *\" or --schedule @daily.",
        ));
    }
    let mut spec = ServiceSpec {
        // The daemon generates a name if this is empty.
        name: args.name.clone().unwrap_or_default(),
        mode: match args.mode.as_str() {
            "global" => Mode::Global(GlobalMode {}),
            "replicated-job" | "cron-job" => Mode::ReplicatedJob(ReplicatedJob {
                max_concurrent: Some(1),
                total_completions: Some(1),
            }),
            "global-job" => Mode::GlobalJob(GlobalMode {}),
            _ => Mode::Replicated(Replicated::default()),
        },
        ..ServiceSpec::default()
    };
    if let (Mode::ReplicatedJob(job), Some(replicas)) = (&mut spec.mode, args.common.replicas) {
        job.max_concurrent = Some(replicas);
    }
    image.clone_into(&mut spec.task_template.container_spec.image);
    arguments.clone_into(&mut spec.task_template.container_spec.args);
    args.common.apply(&mut spec)?;
    args.lists.apply(&mut spec, environment)?;
    if !spec.has_routes() {
        // Write out the defaults, as Docker's client does.
        spec.fill_update_configs(false);
    }
    let endpoint = spec.endpoint_spec.get_or_insert_default();
    endpoint.mode.get_or_insert(EndpointMode::Vip);
    Ok(spec)
}

impl CreateArgs {
    /// Puts the service's name into the selected namespace, and resolves its networks there.
    async fn qualify(&mut self, context: &Context) -> Result<(), Failure> {
        // The daemon would generate a name without knowing which namespace is selected.
        if context.scope.name().is_some() && self.name.is_none() {
            self.name = Some(format!("service-{:08x}", rand::random::<u32>()));
        }
        if let Some(name) = &mut self.name {
            *name = context.scope.qualify_checked(name)?;
        }
        let networks = self.lists.network.iter_mut().map(|it| &mut it.target);
        context.resolve_all("networks", networks).await
    }
}

impl Lists {
    fn apply(
        &self,
        spec: &mut ServiceSpec,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        spec.labels = self.label.iter().cloned().collect();
        if !self.constraint.is_empty() {
            placement(spec).constraints.clone_from(&self.constraint);
        }
        if !self.placement_pref.is_empty() {
            placement(spec).preferences.clone_from(&self.placement_pref);
        }
        if !self.generic_resource.is_empty() {
            reservations(spec)
                .generic_resources
                .clone_from(&self.generic_resource);
        }
        spec.task_template.networks.clone_from(&self.network);
        for port in self.publish.iter().flat_map(|ports| &ports.0) {
            spec.publish(port);
        }
        if !self.route.is_empty() {
            let extension = spec.swarmr.get_or_insert_default();
            extension.routes.clone_from(&self.route);
        }
        self.apply_to_container(spec, environment)
    }

    fn apply_to_container(
        &self,
        spec: &mut ServiceSpec,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        let container = &mut spec.task_template.container_spec;
        container.labels = self.container_label.iter().cloned().collect();
        container.hosts.clone_from(&self.host);
        if !self.dns.is_empty() || !self.dns_search.is_empty() || !self.dns_option.is_empty() {
            container.dns_config = Some(DnsConfig {
                nameservers: self.dns.clone(),
                search: self.dns_search.clone(),
                options: self.dns_option.clone(),
            });
        }
        for entry in &self.env {
            container.env.push(env_entry(entry, environment)?);
        }
        container.mounts.clone_from(&self.mount);
        container.groups.clone_from(&self.group);
        merge::capabilities(
            &mut container.capability_add,
            &mut container.capability_drop,
            &self.cap_add,
            &self.cap_drop,
        );
        container.sysctls = self.sysctl.iter().cloned().collect();
        container.ulimits.clone_from(&self.ulimit);
        Ok(())
    }
}

/// Returns `NAME=VALUE` unchanged, and completes `NAME` with the client's value if it is set.
pub(super) fn env_entry(
    entry: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<String, Failure> {
    let name = entry.split('=').next().unwrap_or(entry);
    if name.is_empty() {
        return Err(Failure::usage(format!(
            "invalid environment variable {entry:?}: expected NAME or NAME=VALUE"
        )));
    }
    if entry.contains('=') {
        return Ok(entry.to_owned());
    }
    Ok(environment(name).map_or_else(|| name.to_owned(), |value| format!("{name}={value}")))
}

#[cfg(test)]
mod tests;
