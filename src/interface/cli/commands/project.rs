//! The project in the working directory: its Compose files, its environment and its stack.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::Args;
use swarmr_compose::application::{Environment, outline};
use swarmr_compose::{Request, Variables, stack_name};

use super::stack::application::guards::check_project;
use super::stack::source::{IgnoreWarnings, Source, SourceFlags, no_compose_file};
use crate::connect::context::Context;
use crate::output::failure::Failure;

pub(crate) const ENVIRONMENT_VARIABLE: &str = "SWARMR_ENVIRONMENT";
const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";
/// The environments that the shared files are meant for.
pub(super) const PRODUCTION: [&str; 2] = ["production", "prod"];

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ProjectArgs {
    /// Environment of the project in this directory, such as staging; its stack is PROJECT-NAME
    #[arg(short = 'E', long, env = ENVIRONMENT_VARIABLE, value_name = "NAME")]
    pub(crate) environment: Option<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Project {
    /// `PROJECT` or `PROJECT-ENVIRONMENT`, without the prefix of a namespace.
    pub(crate) stack: String,
    /// The names in the Compose files, of all profiles.
    pub(crate) services: BTreeSet<String>,
    /// The keys of its volumes, each with the name of its own that it may have.
    pub(crate) volumes: BTreeMap<String, Option<String>>,
}

impl ProjectArgs {
    /// Returns `None` if the directory has no Compose file. That is an error if an environment is selected.
    /// It prints nothing, and ignores mistakes in the files that do not affect the stack's name.
    pub(crate) fn find(&self) -> Result<Option<Project>, Failure> {
        let Some(mut source) = SourceFlags::default().find("")? else {
            return match self.environment {
                Some(_) => Err(no_compose_file().next(
                    "An environment belongs to a project. Run the command in its directory.",
                )),
                None => Ok(None),
            };
        };
        self.select(&mut source)?;
        let names = source.load_with(&IgnoreWarnings, outline)?;
        Ok(Some(Project {
            services: names.services,
            volumes: names.volumes,
            stack: source.request.name,
        }))
    }

    /// Like [`Self::select`], but with the stack's full name. It fails if that stack is probably not the
    /// intended one, so every command calls it before it uses a stack that the user has not named.
    pub(super) async fn select_checked(
        &self,
        context: &Context,
        source: &mut Source,
    ) -> Result<Option<Environment>, Failure> {
        // `.env` holds production's values. If it selected an environment, no flag would lead back.
        let variables = source.load_with(&IgnoreWarnings, swarmr_compose::variables)?;
        if self.environment.is_none()
            && let Some(name) = variables.get(ENVIRONMENT_VARIABLE)
            && !PRODUCTION.contains(&name)
        {
            let message = format!(
                "an env file cannot select an environment, but sets {ENVIRONMENT_VARIABLE}={name}"
            );
            return Err(Failure::usage(message)
                .next("Use -E, or export the variable. For production, remove it from the file."));
        }
        let project = source.load_with(&IgnoreWarnings, outline)?;
        let environment = self.select(source)?;
        let stack = context.scope.qualify_stack_checked(&source.request.name)?;
        source.request.name.clone_from(&stack);
        if !project.is_named {
            Box::pin(check_project(context, &project.name, &stack, source)).await?;
        }
        Ok(environment)
    }

    /// Names the stack of `source`, and adds the environment's files. Returns the environment, unless it is
    /// production.
    fn select(&self, source: &mut Source) -> Result<Option<Environment>, Failure> {
        let project = source.load_with(&IgnoreWarnings, outline)?.name;
        if project.is_empty() {
            return Err(
                Failure::usage("the project's name has no ASCII letter or digit")
                    .next("Set \"name\" at the top of the Compose file."),
            );
        }
        let request = &mut source.request;
        request.name = project;
        let Some(name) = &self.environment else {
            return Ok(None);
        };
        // An empty name, as from an unset variable in a script, must not select production.
        stack_name(name)
            .map_err(|error| Failure::usage(format!("invalid environment: {error}")))?;
        let mut suffixes = vec![name.clone()];
        suffixes.extend(
            name.rmatch_indices('-')
                .map(|(end, _)| name[..end].to_owned()),
        );
        let compose_file = compose_file(&request.files, &suffixes);
        request.files.retain(|file| *file != compose_file);
        let production = Request {
            env_files: source.default_env_files.clone(),
            environment: Variables::default(),
            profiles: ["*".to_owned()].into(),
            ..request.clone()
        };
        request.name = format!("{}-{name}", request.name);
        if exists(&compose_file) {
            request.files.push(compose_file.clone());
        }
        if request.env_files.is_empty() {
            let base = source
                .default_env_files
                .last()
                .cloned()
                .unwrap_or_else(|| request.folder.absolute(".env"));
            let mut own = suffixes.iter().map(|suffix| format!("{base}.{suffix}"));
            request.env_files.clone_from(&source.default_env_files);
            request.env_files.extend(own.find(|file| exists(file)));
        }
        request.environment = source.shell.clone();
        request.environment.0.remove(NAME_VARIABLE);
        request
            .environment
            .0
            .insert(ENVIRONMENT_VARIABLE.to_owned(), name.clone());
        let environment = Environment {
            suffixes,
            compose_file,
            production,
            production_services: Vec::new(),
        };
        Ok((!PRODUCTION.contains(&name.as_str())).then_some(environment))
    }
}

impl Project {
    /// Returns `STACK_SHORT` if the Compose files have this service, without the prefix of a namespace.
    pub(crate) fn service_name(&self, short: &str) -> Option<String> {
        let is_known = self.services.contains(short);
        is_known.then(|| format!("{}_{short}", self.stack))
    }
}

/// Returns the environment's file beside the first of `files`, or else the name to suggest for it.
fn compose_file(files: &[String], suffixes: &[String]) -> String {
    let first = Path::new(files.first().map_or("", String::as_str));
    let mut candidates = Vec::new();
    for suffix in suffixes {
        for base in [first.to_owned(), first.with_file_name("compose")] {
            let names = ["yml", "yaml"]
                .map(|extension| base.with_extension(format!("{suffix}.{extension}")));
            candidates.extend(names.map(|name| name.display().to_string()));
        }
    }
    let found = candidates.iter().find(|file| exists(file));
    found.or(candidates.last()).cloned().unwrap_or_default()
}

fn exists(file: &str) -> bool {
    Path::new(file).exists()
}
