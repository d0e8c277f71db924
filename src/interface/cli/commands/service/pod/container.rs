//! `--container-opt`, which applies a flag of the main container to one of the others.

use std::error::Error as _;
use std::mem::swap;
use std::str::FromStr;

use anyhow::{Context as _, anyhow, bail};
use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerRole, TaskContainer};

use super::options::{OptionFlags, OptionRemovals};
use crate::commands::service::flags::{ProcessFlags, ResourceFlags, Words, words};
use crate::commands::service::health::HealthFlags;
use crate::commands::service::update::{ContainerLists, Resolved};
use crate::commands::values;
use crate::connect::context::Context;
use crate::output::failure::Failure;

/// The flags for settings that all containers of a task share, without `-add` or `-rm`.
const TASK_WIDE: &str =
    "hostname host dns dns-search dns-option network publish log-driver log-opt device gpus";

/// One `NAME:FLAG=VALUE`.
#[derive(Debug, Clone)]
pub(crate) struct ContainerOption {
    text: String,
    container: String,
    flags: Box<ContainerFlags>,
    resolved: Resolved,
}

#[derive(Debug, Clone, Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
struct ContainerFlags {
    #[arg(long, value_parser = values::container_role())]
    role: Option<ContainerRole>,
    /// Replaces the list, which is separated by commas. An empty value clears it.
    #[arg(long)]
    wait_for: Option<String>,
    #[arg(long)]
    image: Option<String>,
    /// Appends one argument.
    #[arg(long)]
    arg: Option<String>,
    /// Replaces all arguments.
    #[arg(long, value_parser = words)]
    args: Option<Words>,
    #[command(flatten)]
    process: ProcessFlags,
    #[command(flatten)]
    resources: ResourceFlags,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    lists: ContainerLists,
    #[command(flatten)]
    options: OptionFlags,
    #[command(flatten)]
    removals: OptionRemovals,
}

impl PartialEq for ContainerOption {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl FromStr for ContainerOption {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parts = text.split_once(':');
        let (container, option) = parts
            .filter(|(container, _)| !container.is_empty() && !container.contains('='))
            .context("expected NAME:FLAG=VALUE, such as logs:env=LEVEL=debug")?;
        let (flag, value) = option.split_at(option.find('=').unwrap_or(option.len()));
        let stem = flag.trim_end_matches("-add").trim_end_matches("-rm");
        if TASK_WIDE.split(' ').any(|shared| shared == stem) {
            bail!("{stem} applies to the whole task: use --{flag} instead");
        }
        // A list's flag is accepted as `service create` and as `service update` spell it.
        let command = ContainerFlags::command();
        let spellings =
            [flag, &format!("{flag}-add"), flag.trim_end_matches("-add")].map(str::to_owned);
        let is_known = |long: &String| {
            command
                .get_arguments()
                .any(|it| it.get_long() == Some(long))
        };
        let long = spellings.into_iter().find(is_known).with_context(|| {
            format!(
                "unknown flag {flag:?}: expected role, wait-for, image, arg, args, or a flag for the main container, \
                 such as entrypoint, env, user, mount, secret, limit-memory, readiness-probe or scratch"
            )
        })?;
        let matches = command.try_get_matches_from([format!("--{long}{value}")]);
        let flags = matches.and_then(|matches| ContainerFlags::from_arg_matches(&matches));
        Ok(Self {
            text: text.to_owned(),
            container: container.to_owned(),
            flags: Box::new(flags.map_err(|error| anyhow!(reason(flag, value, &error)))?),
            resolved: Resolved::default(),
        })
    }
}

/// Says why a flag's value was refused. clap's own text would name a flag that the user did not type.
fn reason(flag: &str, value: &str, error: &clap::Error) -> String {
    match (
        error.source(),
        error.get(clap::error::ContextKind::ValidValue),
    ) {
        _ if value.is_empty() => format!("{flag} needs a value: expected {flag}=VALUE"),
        (Some(source), _) => source.to_string(),
        (None, Some(valid)) => format!("expected {flag} to be one of {valid}"),
        (None, None) => format!("invalid value for {flag}"),
    }
}

impl ContainerOption {
    /// Qualifies the names in the flag, and looks up its secret or config.
    pub(super) async fn resolve(&mut self, context: &Context) -> Result<(), Failure> {
        self.flags.options.qualify(&context.scope);
        self.flags.lists.qualify(&context.scope);
        self.resolved = self.flags.lists.resolve(context).await?;
        Ok(())
    }

    pub(super) fn image_mut(&mut self) -> Option<&mut String> {
        self.flags.image.as_mut()
    }

    pub(super) fn apply(
        &self,
        spec: &mut ServiceSpec,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        let extension = spec.swarmr.get_or_insert_default();
        let containers = &mut extension.containers;
        let Some(index) = containers.iter().position(|it| it.name == self.container) else {
            return Err(self.unknown_container(containers));
        };
        let container = &mut containers[index];
        let flags = &self.flags;
        container.role = flags.role.unwrap_or(container.role);
        if let Some(names) = &flags.wait_for {
            let names = names.split(',').filter(|name| !name.is_empty());
            container.wait_for = names.map(str::to_owned).collect();
        }
        let container_spec = &mut container.container_spec;
        if let Some(image) = &flags.image {
            container_spec.image.clone_from(image);
        }
        if let Some(Words(args)) = &flags.args {
            container_spec.args.clone_from(args);
        }
        container_spec.args.extend(flags.arg.clone());
        let about = |failure: Failure| failure.about(&format!("container {}", self.container));
        flags
            .health
            .apply(&mut container_spec.healthcheck)
            .map_err(about)?;
        flags
            .lists
            .apply(container_spec, &self.resolved, environment)
            .map_err(about)?;
        as_main(container, |spec| {
            flags.process.apply(spec);
            flags.resources.apply(spec);
        });
        flags
            .removals
            .apply(&mut container.options)
            .map_err(about)?;
        flags
            .options
            .apply(&mut extension.task_volumes, &mut container.options);
        Ok(())
    }

    fn unknown_container(&self, containers: &[TaskContainer]) -> Failure {
        let names: Vec<&str> = containers.iter().map(|it| it.name.as_str()).collect();
        let text = &self.text;
        let name = &self.container;
        let known = if names.is_empty() {
            "The service has none".to_owned()
        } else {
            format!("The service has: {}", names.join(", "))
        };
        Failure::usage(format!(
            "--container-opt {text}: there is no sidecar {name}"
        ))
        .next(format!(
            "{known}. The main container takes the service's own flags."
        ))
    }
}

/// Applies `change` to a spec whose main container is `container`.
fn as_main(container: &mut TaskContainer, change: impl FnOnce(&mut ServiceSpec)) {
    let mut spec = ServiceSpec::default();
    let mut exchange = |spec: &mut ServiceSpec| {
        swap(
            &mut container.container_spec,
            &mut spec.task_template.container_spec,
        );
        swap(&mut container.resources, &mut spec.task_template.resources);
    };
    exchange(&mut spec);
    change(&mut spec);
    exchange(&mut spec);
}
