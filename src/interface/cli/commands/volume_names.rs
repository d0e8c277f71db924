//! Resolves the names that data commands are given to the full names of volumes.
//!
//! In a project's directory, a name is short if the Compose files declare it, or the project's stack has
//! such a volume. A volume with exactly that name comes first, unless an environment is selected: a command
//! then acts only on that environment's volumes.

use std::collections::BTreeMap;

use swarmr_client::api;
use swarmr_spec::namespace::has_prefix;

use super::project::{PRODUCTION, ProjectArgs};
use super::short_names::{checked, has_environment, in_stack, optional_stack};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// What a name may refer to, besides a volume that exists.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lookup<'a> {
    Existing,
    Deleted,
    /// Backups at this destination, or at the default one.
    Backups(Option<&'a str>),
    /// Like `Backups`, for `--source`. It is only read, so it may belong to another environment.
    Source(Option<&'a str>),
}

pub(super) struct VolumeNames<'a> {
    context: &'a Context,
    args: &'a ProjectArgs,
    /// `None` outside a project.
    stack: Option<String>,
    /// The full name of each volume in the Compose files.
    declared: BTreeMap<String, String>,
}

impl<'a> VolumeNames<'a> {
    pub(super) fn load(context: &'a Context, args: &'a ProjectArgs) -> Result<Self, Failure> {
        let stack = optional_stack(context, args)?;
        let mut declared = BTreeMap::new();
        if let Some(stack) = &stack
            && let Some(project) = args.find()?
        {
            let production = match args.environment.as_deref() {
                Some(name) if !PRODUCTION.contains(&name) => ProjectArgs::default().find()?,
                _ => None,
            };
            let inherited = production.map(|it| it.volumes).unwrap_or_default();
            for (key, name) in project.volumes {
                // `deploy` gives an environment its own volume in place of one with production's name.
                let name = name.filter(|name| !inherited.values().flatten().any(|it| it == name));
                let full_name = match name {
                    Some(name) => context.scope.qualify(&name),
                    None => format!("{stack}_{key}"),
                };
                declared.insert(key, full_name);
            }
        }
        Ok(Self {
            context,
            args,
            stack,
            declared,
        })
    }

    /// Returns whether a volume belongs to the selected environment. Without one, all do.
    pub(super) fn is_selected(&self, volume: &str) -> bool {
        !has_environment(self.args) || self.is_own(volume)
    }

    fn is_own(&self, volume: &str) -> bool {
        let stack = self.stack.as_deref();
        stack.is_some_and(|stack| in_stack(stack, volume) == volume)
            || self.declared.values().any(|name| name == volume)
    }

    pub(super) async fn resolve(&self, name: &str, lookup: Lookup<'_>) -> Result<String, Failure> {
        let literal = self.context.scope.qualify_checked(name)?;
        let declared = self.declared.get(name);
        let Some(stack) = &self.stack else {
            return Ok(literal);
        };
        let own = declared.cloned().unwrap_or_else(|| in_stack(stack, name));
        if own == literal || (declared.is_none() && self.is_own(&literal)) {
            return Ok(literal);
        }
        let is_confined = has_environment(self.args) && !matches!(lookup, Lookup::Source(_));
        if !is_confined && self.exists(&literal, lookup).await? {
            if declared.is_some() {
                self.context.say(&format!(
                    "warning: {name} is the full name of a volume, so it does not mean this project's {own}"
                ));
            }
            return Ok(literal);
        }
        if declared.is_none() && !self.exists(&own, lookup).await? {
            if !is_confined {
                return Ok(literal);
            }
            if self.exists(&literal, lookup).await? {
                let message = format!("volume {literal} does not belong to stack {stack}");
                return Err(Failure::new(Exit::NotFound, message)
                    .next("To use it, omit -E and unset SWARMR_ENVIRONMENT."));
            }
        }
        checked(self.context, self.args, name, own).await
    }

    async fn exists(&self, volume: &str, lookup: Lookup<'_>) -> Result<bool, Failure> {
        let context = self.context;
        let namespaces = context.own_namespaces().await;
        if namespaces.is_some_and(|all| !all.iter().any(|it| has_prefix(it, volume))) {
            return Ok(false);
        }
        match context.call(api::volumes::inspect(volume)).await {
            Err(failure) if failure.exit == Exit::NotFound => {}
            found => return found.map(|_| true),
        }
        Ok(match lookup {
            Lookup::Existing => false,
            Lookup::Deleted => {
                let deleted = context.call(api::volumes::list_deleted()).await?;
                deleted.iter().any(|it| it.name == volume)
            }
            Lookup::Backups(from) | Lookup::Source(from) => {
                let backups = context.client.volume_backups(volume, from).await;
                backups.is_ok_and(|backups| !backups.is_empty())
            }
        })
    }
}
