//! The flags that `service create` and `service update` share, and their effect on a spec.

mod policies;
mod process;

use clap::Args;
use swarmr_spec::service::{EndpointMode, LogDriver, Placement, ResourceRequirements, Resources};
use swarmr_spec::{Mode, ServiceSpec, parse};

use self::policies::PolicyFlags;
pub(super) use self::process::ProcessFlags;
use super::extension::ExtensionFlags;
use super::health::HealthFlags;
use super::protection::ProtectionFlags;
use crate::commands::service::heading;
use crate::commands::values;
use crate::connect::context::Context;
use crate::connect::login;
use crate::output::failure::Failure;

/// Single-valued flags. An omitted flag leaves its setting unchanged.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = None)]
pub(super) struct CommonFlags {
    /// Number of tasks to run; for a replicated job, the number that must complete [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = parse::count)]
    pub(super) replicas: Option<u64>,
    /// Number of tasks of a replicated job that may run at the same time [default: --replicas]
    #[arg(long, value_name = "COUNT", value_parser = parse::count)]
    pub(super) max_concurrent: Option<u64>,
    /// Maximum number of tasks per node; 0 for no limit
    #[arg(long, value_name = "COUNT", value_parser = parse::count, help_heading = heading::PLACEMENT)]
    replicas_max_per_node: Option<u64>,
    #[command(flatten)]
    resources: ResourceFlags,
    #[command(flatten)]
    process: ProcessFlags,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    pub(super) policies: PolicyFlags,
    #[command(flatten)]
    pub(super) extension: ExtensionFlags,
    // `apply` leaves these out, because they need the final mounts.
    #[command(flatten)]
    pub(super) protection: ProtectionFlags,
    /// Resolve the service's name to one load-balanced virtual IP (vip) or to its tasks' addresses
    /// (dnsrr) [default: vip]
    #[arg(long, value_parser = values::endpoint_mode(), help_heading = heading::NETWORKING)]
    endpoint_mode: Option<EndpointMode>,
    /// Logging driver, such as json-file or journald [default: the engine's]
    #[arg(long, value_name = "DRIVER", help_heading = heading::LOGGING)]
    log_driver: Option<String>,
    /// Set a logging driver option, such as max-size=10m
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::driver_opt, help_heading = heading::LOGGING)]
    log_opt: Vec<(String, String)>,
    /// Send your registry credentials from "docker login" to the cluster, so that nodes need none
    /// of their own
    #[arg(long, help_heading = heading::IMAGE)]
    pub(super) with_registry_auth: bool,
    /// Do not pin the image to a digest: each node pulls the tag for every new task
    #[arg(long, help_heading = heading::IMAGE)]
    pub(super) no_resolve_image: bool,
}

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = heading::RESOURCES)]
pub(super) struct ResourceFlags {
    /// Maximum number of CPUs that each task may use, such as 0.5
    #[arg(long, value_name = "CPUS", value_parser = parse::cpus)]
    limit_cpu: Option<i64>,
    /// Maximum memory that each task may use, such as 512m or 2g
    #[arg(long, value_name = "BYTES", value_parser = parse::bytes)]
    limit_memory: Option<i64>,
    /// Limit the number of processes of each task; 0 for no limit
    #[arg(long, value_name = "COUNT")]
    limit_pids: Option<i64>,
    /// Number of CPUs to reserve for each task, such as 0.5; a task is placed only where that many
    /// are unreserved
    #[arg(long, value_name = "CPUS", value_parser = parse::cpus)]
    reserve_cpu: Option<i64>,
    /// Memory to reserve for each task, such as 256m; a task is placed only where that much is
    /// unreserved
    #[arg(long, value_name = "BYTES", value_parser = parse::bytes)]
    reserve_memory: Option<i64>,
    /// Swap that each task may use in addition to --limit-memory, such as 1g; -1 for unlimited
    #[arg(long, value_name = "BYTES", value_parser = swap, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// How readily the kernel moves a task's memory to swap, from 0 (avoid swapping) to 100 (swap
    /// early); -1 uses the node's own setting [default: -1]
    #[arg(long, value_name = "0-100", allow_negative_numbers = true)]
    memory_swappiness: Option<i64>,
}

fn swap(text: &str) -> Result<i64, parse::ParseError> {
    match text {
        "-1" => Ok(-1),
        _ => parse::bytes(text),
    }
}

impl CommonFlags {
    /// Returns a context whose requests carry the registry credentials for the image of `spec`, if
    /// `--with-registry-auth` is set.
    pub(super) async fn context_with_registry_auth(
        &self,
        context: &Context,
        spec: &ServiceSpec,
    ) -> Result<Context, Failure> {
        if !self.with_registry_auth {
            return Ok(context.clone());
        }
        let login = login::for_image(&spec.task_template.container_spec.image).await?;
        Ok(context.with_login(&login))
    }

    /// Applies the given flags to `spec`.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        self.apply_counts(spec)?;
        self.resources.apply(spec);
        self.process.apply(spec);
        self.health
            .apply(&mut spec.task_template.container_spec.healthcheck)?;
        self.policies.apply(spec)?;
        self.extension.apply(spec)?;
        if let Some(mode) = self.endpoint_mode {
            spec.endpoint_spec.get_or_insert_default().mode = Some(mode);
        }
        if self.log_driver.is_some() || !self.log_opt.is_empty() {
            spec.task_template.log_driver = Some(LogDriver {
                name: self.log_driver.clone().unwrap_or_default(),
                options: self.log_opt.iter().cloned().collect(),
            });
        }
        Ok(())
    }

    fn apply_counts(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        match (&mut spec.mode, self.replicas) {
            (_, None) => {}
            (Mode::Replicated(mode), Some(replicas)) => mode.replicas = Some(replicas),
            (Mode::ReplicatedJob(job), Some(replicas)) => {
                job.total_completions = Some(replicas);
                if job.max_concurrent.is_none() {
                    job.max_concurrent = Some(replicas);
                }
            }
            (Mode::Global(_) | Mode::GlobalJob(_), Some(_)) => {
                return Err(Failure::usage(
                    "--replicas can only be used with the modes replicated and replicated-job",
                ));
            }
        }
        match (&mut spec.mode, self.max_concurrent) {
            (_, None) => {}
            (Mode::ReplicatedJob(job), Some(limit)) => job.max_concurrent = Some(limit),
            (_, Some(_)) => {
                return Err(Failure::usage(
                    "--max-concurrent can only be used with the mode replicated-job",
                ));
            }
        }
        if let Some(limit) = self.replicas_max_per_node {
            if matches!(spec.mode, Mode::Global(_) | Mode::GlobalJob(_)) {
                return Err(Failure::usage(
                    "--replicas-max-per-node can only be used with the modes replicated and \
                     replicated-job",
                ));
            }
            placement(spec).max_replicas = limit;
        }
        Ok(())
    }
}

/// Returns the spec's placement, inserting the default if it has none.
pub(super) fn placement(spec: &mut ServiceSpec) -> &mut Placement {
    spec.task_template.placement.get_or_insert_default()
}

/// Returns the spec's reservations, inserting the default if it has none.
pub(super) fn reservations(spec: &mut ServiceSpec) -> &mut Resources {
    requirements(spec).reservations.get_or_insert_default()
}

fn requirements(spec: &mut ServiceSpec) -> &mut ResourceRequirements {
    spec.task_template.resources.get_or_insert_default()
}

impl ResourceFlags {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        if self.limit_cpu.is_some() || self.limit_memory.is_some() || self.limit_pids.is_some() {
            let limits = requirements(spec).limits.get_or_insert_default();
            set(&mut limits.nano_cpus, self.limit_cpu);
            set(&mut limits.memory_bytes, self.limit_memory);
            set(&mut limits.pids, self.limit_pids);
        }
        if self.reserve_cpu.is_some() || self.reserve_memory.is_some() {
            let reservations = reservations(spec);
            set(&mut reservations.nano_cpus, self.reserve_cpu);
            set(&mut reservations.memory_bytes, self.reserve_memory);
        }
        if self.memory_swap.is_some() {
            requirements(spec).swap_bytes = self.memory_swap;
        }
        if self.memory_swappiness.is_some() {
            requirements(spec).memory_swappiness = self.memory_swappiness.filter(|it| *it >= 0);
        }
    }
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

/// A command line, split into words.
#[derive(Debug, Clone)]
pub(super) struct Words(pub(super) Vec<String>);

pub(super) fn words(text: &str) -> Result<Words, parse::ParseError> {
    parse::words(text).map(Words)
}
