//! Reads a stack's Compose files, and reports their errors and warnings.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use swarmr_compose::application::LocalPaths;
use swarmr_compose::{Content, Files, Folder, Outcome, Request, Stack, Variables, summarize};
use swarmr_spec::release::ReleaseSource;
use swarmr_spec::shell::quote;

use super::application::local_paths;
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::SafeText;
use crate::output::failure::Failure;

/// The default Compose files, in order of precedence.
const DEFAULT_FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
/// Docker Compose loads these automatically. They usually hold settings for development.
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
const STANDARD_INPUT: &str = "-";

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SourceFlags {
    /// Compose file; later files override earlier ones, "-" reads standard input [default: $COMPOSE_FILE, or compose.yaml]
    #[arg(short, long, value_name = "FILE")]
    compose_file: Vec<String>,
    /// File with variables for interpolation [default: .env next to the first Compose file]
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Enable the services of a profile; "*" enables all profiles
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    #[command(flatten)]
    source: SourceFlags,
    /// Leave variables such as ${TAG} as they are
    #[arg(long)]
    skip_interpolation: bool,
    /// Only validate; do not print the result
    #[arg(short, long)]
    quiet: bool,
}

/// Runs `stack config`, which validates the Compose files and prints the merged result.
pub(super) fn print(context: &Context, args: &ConfigArgs) -> Result<(), Failure> {
    let mut source = args.source.open(context, "stack")?;
    let file = if args.skip_interpolation {
        source.request.expands = false;
        source.load_with(context, swarmr_compose::compose)?
    } else {
        // The full conversion finds errors that merging the files does not.
        let stack = source.load_with(context, swarmr_compose::convert)?;
        // Even the errors among these are warnings, because the files can be deployed without a build.
        let findings = stack.builds.iter().flat_map(|build| &build.findings);
        context.warn(&summarize(findings));
        if args.quiet {
            return Ok(());
        }
        source.load_with(&IgnoreWarnings, swarmr_compose::compose)?
    };
    if args.quiet {
        return Ok(());
    }
    // The YAML writer has quoted and escaped every value that needs it.
    context.print(&SafeText::exact(file))
}

impl SourceFlags {
    pub(super) fn open(&self, context: &Context, name: &str) -> Result<Source, Failure> {
        let source = self.find(name)?;
        let source = source
            .ok_or_else(|| no_compose_file().next("Specify the file with --compose-file."))?;
        if let Some(file) = &source.default_file
            && let Some(other) = first_file(
                Path::new(file).parent().unwrap_or(Path::new("")),
                OVERRIDE_FILES,
            )
        {
            context.say(&format!(
                "warning: {other} is not loaded; use \"-c {file} -c {other}\" to load it, or \"-c {file}\" to hide this warning"
            ));
        }
        Ok(source)
    }

    /// Returns the flags as they are typed, each after a space.
    pub(super) fn as_arguments(&self) -> String {
        let mut words = Vec::new();
        for (flag, values) in [
            (" -c ", &self.compose_file),
            (" --env-file ", &self.env_file),
            (" --profile ", &self.profile),
        ] {
            words.extend(values.iter().map(|value| format!("{flag}{}", quote(value))));
        }
        words.concat()
    }

    pub(super) fn has_compose_file(&self) -> Result<bool, Failure> {
        Ok(self.find("")?.is_some())
    }

    /// Selects the files. Relative paths in them are resolved against the first file's directory.
    /// An empty `name` stands for a project, which may also be in a parent directory.
    pub(crate) fn find(&self, name: &str) -> Result<Option<Source>, Failure> {
        let current_dir = std::env::current_dir().map_err(|error| {
            Failure::error(format!("cannot get the working directory: {error}"))
        })?;
        let source = self.find_in(name, &current_dir, Path::new(""))?;
        if source.is_some() || !name.is_empty() {
            return Ok(source);
        }
        let mut parents = current_dir.ancestors().skip(1);
        match parents.find(|parent| first_file(parent, DEFAULT_FILES).is_some()) {
            Some(parent) => self.find_in(name, &current_dir, parent),
            None => Ok(None),
        }
    }

    /// Flags are relative to `current_dir`, and defaults to `base`, which is empty if it is the same.
    fn find_in(
        &self,
        name: &str,
        current_dir: &Path,
        base: &Path,
    ) -> Result<Option<Source>, Failure> {
        let environment = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let environment = Variables(environment.collect());
        let current_dir = Folder {
            path: current_dir.display().to_string(),
            home: environment.get("HOME").map(str::to_owned),
        };
        let folder = current_dir.inside(&base.to_string_lossy());
        let mut env_files = self.env_file.clone();
        if env_files.is_empty() {
            env_files.extend(environment.list("COMPOSE_ENV_FILES", ","));
        }
        let request = Request {
            name: name.to_owned(),
            profiles: self.profile.iter().cloned().collect(),
            env_files: env_files
                .iter()
                .map(|file| current_dir.absolute(file))
                .collect(),
            files: self.compose_file.clone(),
            folder: folder.clone(),
            environment,
            expands: true,
        };
        let mut source = Source {
            shell: request.environment.clone(),
            request,
            files: Files::new(),
            local_paths: LocalPaths::new(local_paths::inspect),
            default_file: None,
            default_env_files: Vec::new(),
        };
        if self.compose_file.is_empty() {
            // An env file can set COMPOSE_FILE too.
            let variables = source.load_with(&IgnoreWarnings, swarmr_compose::variables)?;
            let request = &mut source.request;
            let separator = variables
                .get("COMPOSE_PATH_SEPARATOR")
                .filter(|it| !it.is_empty());
            request.files = variables
                .list("COMPOSE_FILE", separator.unwrap_or(":"))
                .map(|file| base.join(file).display().to_string())
                .collect();
            if request.files.is_empty() {
                source.default_file = first_file(base, DEFAULT_FILES);
                let Some(file) = &source.default_file else {
                    return Ok(None);
                };
                request.files.push(file.clone());
            } else if current_dir.of_file(&request.files[0]).path != folder.path {
                // The loader reads the `.env` beside that file. Where it is this one, a release keeps the
                // assignments instead of their results.
                request.environment = variables;
            }
        }
        let request = &mut source.request;
        if let Some(file) = request.files.first().filter(|file| *file != STANDARD_INPUT) {
            request.folder = current_dir.of_file(file);
        }
        let mut defaults = vec![request.folder.absolute(".env")];
        defaults.extend(
            self.compose_file
                .is_empty()
                .then(|| folder.absolute(".env")),
        );
        defaults.dedup();
        defaults.retain(|file| request.env_files.is_empty() && Path::new(file).is_file());
        source.default_env_files = defaults;
        Ok(Some(source))
    }
}

fn first_file(directory: &Path, names: [&str; 4]) -> Option<String> {
    let mut paths = names.into_iter().map(|name| directory.join(name));
    Some(paths.find(|path| path.is_file())?.display().to_string())
}

pub(crate) fn no_compose_file() -> Failure {
    Failure::usage(format!(
        "no Compose file in the current directory (tried {})",
        DEFAULT_FILES.join(", ")
    ))
}

/// Receives warnings.
pub(crate) trait WarningSink {
    fn warn(&self, warnings: &[String]);
}

impl WarningSink for Context {
    fn warn(&self, warnings: &[String]) {
        for warning in warnings {
            self.say(&format!("warning: {warning}"));
        }
    }
}

/// Discards warnings that were already reported.
pub(crate) struct IgnoreWarnings;

impl WarningSink for IgnoreWarnings {
    fn warn(&self, _: &[String]) {}
}

/// A request, and the files that were read for it. Each is read once, because it may be a pipe.
pub(crate) struct Source {
    pub(crate) request: Request,
    /// The variables of this process. Those of the request may also come from `.env`.
    pub(crate) shell: Variables,
    /// The `.env` files that apply because no others were chosen.
    pub(crate) default_env_files: Vec<String>,
    /// The Compose file, if none was chosen.
    pub(super) default_file: Option<String>,
    files: Files,
    /// The sources of mounts.
    pub(super) local_paths: LocalPaths,
}

impl Source {
    /// Loads the stack into the selected namespace, and prints its warnings. Also returns what a release keeps
    /// of the files.
    pub(super) fn stack_and_source(
        &mut self,
        context: &Context,
    ) -> Result<(Stack, ReleaseSource), Failure> {
        let mut stack = self.load_with(context, swarmr_compose::convert)?;
        if let Some(namespace) = context.scope.name() {
            stack.qualify(namespace, context.scope.shared_networks());
        }
        stack.inputs = Some(self.load_with(&IgnoreWarnings, swarmr_compose::release_inputs)?);
        let kept = self.load_with(&IgnoreWarnings, swarmr_compose::release_source)?;
        Ok((stack, kept))
    }

    /// Calls `load` repeatedly, reading the files that it requests, until it succeeds or fails.
    pub(crate) fn load_with<T>(
        &mut self,
        sink: &impl WarningSink,
        load: impl Fn(&Request, &Files) -> Outcome<T>,
    ) -> Result<T, Failure> {
        loop {
            match load(&self.request, &self.files) {
                Outcome::Wants(paths) => read_all(paths, &mut self.files),
                Outcome::Made(value, warnings) => {
                    sink.warn(&summarize(&warnings));
                    return Ok(value);
                }
                Outcome::Refused(findings) => {
                    let (errors, warnings): (Vec<_>, Vec<_>) =
                        findings.into_iter().partition(|it| it.is_error);
                    sink.warn(&summarize(&warnings));
                    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
                    return Err(Failure::usage(SafeText::join(errors, "\n")));
                }
            }
        }
    }
}

/// Adds an entry for every path, even an unreadable one, so that each round makes progress.
fn read_all(paths: BTreeSet<String>, files: &mut Files) {
    for path in paths {
        let content = read(&path);
        files.insert(path, content);
    }
}

fn read(path: &str) -> Content {
    let read = if path == STANDARD_INPUT {
        input::bytes(std::io::stdin().lock())
    } else {
        std::fs::File::open(path).and_then(input::bytes)
    };
    match read {
        Ok(bytes) => Content::Bytes(bytes),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Content::Missing,
        // A directory named `.env` is usually a Python virtual environment, not an env file.
        Err(error)
            if error.kind() == std::io::ErrorKind::IsADirectory && path.ends_with("/.env") =>
        {
            Content::Missing
        }
        Err(error) => Content::Unreadable(error.to_string()),
    }
}
