//! Reads the files that a stack is made of, and says what is wrong with them.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use swarmr_compose::{Content, Files, Finding, Folder, Outcome, Request, Stack, Variables};

use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::Failure;

/// Looked for, in this order, where no file is named.
const USUAL_FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
/// Docker Compose loads these by itself. They usually hold settings for development.
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
const STANDARD_INPUT: &str = "-";

#[derive(Debug, Clone, Args)]
pub(super) struct SourceFlags {
    /// Compose file; later ones go over earlier ones, "-" reads standard input [default: $COMPOSE_FILE, or compose.yaml]
    #[arg(short, long, value_name = "FILE")]
    compose_file: Vec<String>,
    /// File of variables for the Compose files [default: .env beside the first one]
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Take the services of this profile too; "*" is all
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    #[command(flatten)]
    source: SourceFlags,
    /// Leave variables as they are
    #[arg(long)]
    skip_interpolation: bool,
    /// Only check
    #[arg(short, long)]
    quiet: bool,
}

/// `stack config`.
pub(super) fn print(context: &Context, args: &ConfigArgs) -> Result<(), Failure> {
    let mut source = args.source.open(context, "stack")?;
    let file = if args.skip_interpolation {
        source.request.expands = false;
        source.settle(context, swarmr_compose::compose)?
    } else {
        // Says what is wrong beyond what one file can show.
        source.settle(context, swarmr_compose::convert)?;
        if args.quiet {
            return Ok(());
        }
        source.settle(&Silent, swarmr_compose::compose)?
    };
    if args.quiet {
        return Ok(());
    }
    context.print(&file)
}

impl SourceFlags {
    /// Loads the stack, and prints its warnings.
    pub(super) fn stack(&self, context: &Context, name: &str) -> Result<Stack, Failure> {
        self.open(context, name)?
            .settle(context, swarmr_compose::convert)
    }

    /// Selects the files. Their relative paths begin where the first one lies.
    fn open(&self, context: &Context, name: &str) -> Result<Source, Failure> {
        let here = std::env::current_dir()
            .map_err(|error| Failure::error(format!("the working directory: {error}")))?;
        let environment = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let environment = Variables(environment.collect());
        let here = Folder {
            path: here.display().to_string(),
            home: environment.get("HOME").map(str::to_owned),
        };
        let mut env_files = self.env_file.clone();
        if env_files.is_empty() {
            env_files.extend(environment.list("COMPOSE_ENV_FILES", ","));
        }
        let request = Request {
            name: name.to_owned(),
            profiles: self.profile.iter().cloned().collect(),
            env_files: env_files.iter().map(|file| here.absolute(file)).collect(),
            files: self.compose_file.clone(),
            folder: here.clone(),
            environment,
            expands: true,
        };
        let mut source = Source {
            request,
            files: Files::new(),
        };
        if self.compose_file.is_empty() {
            // An env file can set COMPOSE_FILE too.
            let variables = source.settle(&Silent, swarmr_compose::variables)?;
            let request = &mut source.request;
            let separator = variables
                .get("COMPOSE_PATH_SEPARATOR")
                .filter(|it| !it.is_empty());
            request.files = variables
                .list("COMPOSE_FILE", separator.unwrap_or(":"))
                .collect();
            if request.files.is_empty() {
                request.files.push(default_file(context)?);
            } else {
                request.environment = variables;
            }
        }
        let request = &mut source.request;
        if let Some(file) = request.files.first().filter(|file| *file != STANDARD_INPUT) {
            request.folder = here.of_file(file);
        }
        Ok(source)
    }
}

fn default_file(context: &Context) -> Result<String, Failure> {
    let exists = |name: &&str| Path::new(name).is_file();
    let file = USUAL_FILES.into_iter().find(exists).ok_or_else(|| {
        Failure::usage(format!("there is no {} here", USUAL_FILES.join(", ")))
            .next("Name the file with --compose-file.")
    })?;
    if let Some(other) = OVERRIDE_FILES.into_iter().find(exists) {
        context.say(&format!(
            "warning: {other} is not loaded; use \"-c {file} -c {other}\" to load it, or \"-c {file}\" to hide this warning"
        ));
    }
    Ok(file.to_owned())
}

/// Who hears of warnings.
trait Hears {
    fn hear(&self, warning: &Finding);
}

impl Hears for Context {
    fn hear(&self, warning: &Finding) {
        self.say(&format!("warning: {warning}"));
    }
}

/// For what was told already.
struct Silent;

impl Hears for Silent {
    fn hear(&self, _: &Finding) {}
}

/// A request, and the files that were read for it. Each is read once, because it may be a pipe.
struct Source {
    request: Request,
    files: Files,
}

impl Source {
    /// Asks, reading what is wanted, until there is an answer.
    fn settle<T>(
        &mut self,
        hears: &impl Hears,
        ask: impl Fn(&Request, &Files) -> Outcome<T>,
    ) -> Result<T, Failure> {
        loop {
            match ask(&self.request, &self.files) {
                Outcome::Wants(wanted) => read_all(wanted, &mut self.files),
                Outcome::Made(made, warnings) => {
                    warnings.iter().for_each(|warning| hears.hear(warning));
                    return Ok(made);
                }
                Outcome::Refused(findings) => {
                    let (errors, warnings): (Vec<_>, Vec<_>) =
                        findings.into_iter().partition(|it| it.is_error);
                    warnings.iter().for_each(|warning| hears.hear(warning));
                    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
                    return Err(Failure::usage(errors.join("\n")));
                }
            }
        }
    }
}

/// Each is there afterwards, if only to say that it could not be read: so every round ends sooner.
fn read_all(wanted: BTreeSet<String>, files: &mut Files) {
    for path in wanted {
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
        // Python's virtual environments often have this name.
        Err(error)
            if error.kind() == std::io::ErrorKind::IsADirectory && path.ends_with("/.env") =>
        {
            Content::Missing
        }
        Err(error) => Content::Unreadable(error.to_string()),
    }
}
