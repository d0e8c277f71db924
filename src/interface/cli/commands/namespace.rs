//! `swarmr namespace …`.

use clap::{Args, Subcommand};
use swarmr_api_types::format::namespace::{share, usage};
use swarmr_api_types::namespace::Namespace;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_spec::namespace::{NamespaceSpec, Quota, QuotaResource};
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::service::{Labels, Resources};

use super::objects::{self, InspectArgs, LabelChanges, NewLabels, Object, RemoveArgs};
use super::service::write_amounts;
use super::values::{Clearable, or_none};
use crate::connect::context::{Context, ListArgs};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{SafeText, safe_writeln};

const EXAMPLES: &str = "\
An object named NAMESPACE_NAME belongs to that namespace. Other commands add the prefix with --namespace.

Examples:
  # A namespace that may reserve 8 CPUs and 16 GiB, with defaults for containers that reserve nothing
  swarmr namespace create team --quota cpu=8,memory=16g --default-reserve-cpu 0.1 --default-reserve-memory 64m

  # Run the service team_web in it
  swarmr -n team service create --name web nginx

  # A client that can use only this namespace
  swarmr client create ci --role operator --grant team";

#[derive(Debug, Subcommand)]
pub(crate) enum NamespaceCommand {
    /// Create a namespace
    #[command(after_help = EXAMPLES)]
    Create(CreateArgs),
    /// List namespaces, with their use of their quotas
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Show detailed information on one or more namespaces
    Inspect(InspectArgs),
    /// Update a namespace; a lower quota stops no task, and new defaults apply when a service is
    /// next written
    Update(UpdateArgs),
    /// Remove one or more empty namespaces
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Namespace name: lower-case letters, digits and hyphens
    name: String,
    /// Take over the existing objects whose names begin with NAME_, such as those of the stack NAME
    #[arg(long)]
    adopt: bool,
    #[command(flatten)]
    labels: NewLabels,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Namespace name
    name: String,
    #[command(flatten)]
    labels: LabelChanges,
    #[command(flatten)]
    settings: Settings,
    /// Stop sharing a network with the namespace
    #[arg(long, value_name = "NETWORK")]
    shared_network_rm: Vec<String>,
    /// Stop letting the namespace copy the data of a stack
    #[arg(long, value_name = "STACK")]
    copy_source_rm: Vec<String>,
}

#[derive(Debug, Args)]
struct Settings {
    /// Limit the namespace's totals, such as cpu=8,memory=16g,tasks=50; the resources are cpu and
    /// memory (reserved), limit-cpu, limit-memory, tasks, services, secrets, configs, networks, volumes
    /// and ports; the value "none" removes a limit
    #[arg(long, value_name = "RESOURCE=LIMIT,…", value_parser = quota)]
    quota: Vec<String>,
    /// CPU limit of containers that have none; "none" removes the default
    #[arg(long, value_name = "CPUS", value_parser = or_none(parse::cpus))]
    default_limit_cpu: Option<Clearable<i64>>,
    /// Memory limit of containers that have none; "none" removes the default
    #[arg(long, value_name = "BYTES", value_parser = or_none(parse::bytes))]
    default_limit_memory: Option<Clearable<i64>>,
    /// CPU reservation of containers that have none; "none" removes the default
    #[arg(long, value_name = "CPUS", value_parser = or_none(parse::cpus))]
    default_reserve_cpu: Option<Clearable<i64>>,
    /// Memory reservation of containers that have none; "none" removes the default
    #[arg(long, value_name = "BYTES", value_parser = or_none(parse::bytes))]
    default_reserve_memory: Option<Clearable<i64>>,
    /// Share of the cluster relative to other namespaces, while tasks wait for capacity [default: 1]
    #[arg(long, value_name = "NUMBER")]
    weight: Option<Clearable<u32>>,
    /// Highest --priority that the namespace's own clients may give a service [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    max_priority: Option<Clearable<i32>>,
    /// Let the namespace's clients attach to this network of another namespace, given by its full
    /// name; may be repeated
    #[arg(long, value_name = "NETWORK")]
    shared_network: Vec<String>,
    /// Let the namespace's operators copy all data of this stack with "deploy --data-from", given by its
    /// full name; may be repeated
    #[arg(long, value_name = "STACK")]
    copy_source: Vec<String>,
}

/// Checks the text of `--quota`. It is kept as text, because it changes only the limits that it names.
fn quota(text: &str) -> Result<String, ParseError> {
    Quota::default().set(text).map(|()| text.to_owned())
}

impl Settings {
    fn apply(
        &self,
        spec: &mut NamespaceSpec,
        unshared: &[String],
        revoked: &[String],
    ) -> Result<(), Failure> {
        for text in &self.quota {
            spec.quota.set(text)?;
        }
        let limits = [self.default_limit_cpu, self.default_limit_memory];
        set_amounts(&mut spec.default_limits, limits);
        let reservations = [self.default_reserve_cpu, self.default_reserve_memory];
        set_amounts(&mut spec.default_reservations, reservations);
        Clearable::apply(self.weight.as_ref(), &mut spec.weight);
        Clearable::apply(self.max_priority.as_ref(), &mut spec.max_priority);
        objects::merge_names(
            &mut spec.copy_sources,
            "copy-source",
            revoked,
            &self.copy_source,
        )?;
        let networks = &mut spec.shared_networks;
        objects::merge_names(networks, "shared-network", unshared, &self.shared_network)
    }
}

fn set_amounts(setting: &mut Option<Resources>, [cpu, memory]: [Option<Clearable<i64>>; 2]) {
    let mut amounts = setting.take().unwrap_or_default();
    for (amount, flag) in [
        (&mut amounts.nano_cpus, cpu),
        (&mut amounts.memory_bytes, memory),
    ] {
        if let Some(Clearable(value)) = flag {
            *amount = value.unwrap_or(0);
        }
    }
    *setting = Some(amounts).filter(|it| *it != Resources::default());
}

pub(crate) async fn run(context: &Context, command: NamespaceCommand) -> Result<(), Failure> {
    match command {
        NamespaceCommand::Create(args) => {
            let mut spec = NamespaceSpec {
                name: args.name,
                adopt: args.adopt,
                labels: args.labels.labels(),
                ..NamespaceSpec::default()
            };
            args.settings.apply(&mut spec, &[], &[])?;
            objects::create::<Namespace>(context, &spec).await
        }
        NamespaceCommand::Update(args) => {
            let change = |spec: &mut NamespaceSpec| {
                args.labels.apply(&mut spec.labels)?;
                args.settings
                    .apply(spec, &args.shared_network_rm, &args.copy_source_rm)
            };
            objects::update::<Namespace>(context, &args.name, change).await
        }
        NamespaceCommand::Ls(args) => objects::list::<Namespace>(context, &args).await,
        NamespaceCommand::Inspect(args) => objects::inspect::<Namespace>(context, &args).await,
        NamespaceCommand::Rm(args) => objects::remove::<Namespace>(context, &args).await,
    }
}

impl Object for Namespace {
    const KIND: ObjectKind = ObjectKind::Namespace;
    const COLUMNS: Columns = Columns {
        default: "{{.Name}}\t{{.Services}}\t{{.Tasks}}\t{{.CPU}}\t{{.Memory}}\t{{.Weight}}\t{{.Share}}\t{{.Waiting}}",
        quiet: "{{.Name}}",
        headings: &[
            ("Name", "NAME"),
            ("Services", "SERVICES"),
            ("Tasks", "TASKS"),
            ("CPU", "CPU"),
            ("Memory", "MEMORY"),
            ("Weight", "WEIGHT"),
            ("Share", "SHARE"),
            ("Waiting", "WAITING"),
            (LABEL, ""),
            ("Labels", "LABELS"),
        ],
    };

    fn name(&self) -> &str {
        &self.spec.name
    }

    fn labels(&self) -> &Labels {
        &self.spec.labels
    }

    fn row(&self, _: &Scope) -> Data {
        let used = |resource| Data::from(self.usage_of(resource).map(usage).unwrap_or_default());
        format::row([
            ("Name", self.name().into()),
            ("Services", used(QuotaResource::Services)),
            ("Tasks", used(QuotaResource::Tasks)),
            ("CPU", used(QuotaResource::Cpu)),
            ("Memory", used(QuotaResource::Memory)),
            ("Weight", self.spec.weight().to_string().into()),
            ("Share", share(self.dominant_share).into()),
            ("Waiting", self.waiting_tasks.to_string().into()),
            (LABEL, self.labels().into()),
            ("Labels", objects::label_list(self.labels())),
        ])
    }

    fn describe(&self, text: &mut SafeText) {
        let spec = &self.spec;
        safe_writeln!(text, "Weight:\t\t{}", spec.weight());
        safe_writeln!(text, "Max Priority:\t{}", spec.max_priority());
        safe_writeln!(text, "Dominant Share:\t{}", share(self.dominant_share));
        safe_writeln!(text, "Waiting Tasks:\t{}", self.waiting_tasks);
        if !spec.shared_networks.is_empty() {
            safe_writeln!(text, "Shared Networks: {}", spec.shared_networks.join(" "));
        }
        if !spec.copy_sources.is_empty() {
            safe_writeln!(text, "Copy Sources:\t{}", spec.copy_sources.join(" "));
        }
        if spec.default_reservations.is_some() || spec.default_limits.is_some() {
            safe_writeln!(text, "Defaults:");
            write_amounts(text, "Reservations", spec.default_reservations.as_ref());
            write_amounts(text, "Limits", spec.default_limits.as_ref());
        }
        safe_writeln!(text, "Usage/Quota:");
        for resource in &self.usage {
            safe_writeln!(text, " {}: {}", resource.resource, usage(resource));
        }
    }
}
