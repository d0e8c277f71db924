//! `swarmr build`, and the parts of it that `run --build` and `stack deploy --build` share.
//!
//! `job` runs one build. `archive` packs its context by the rules in `ignore`, `ssh` serves its
//! keys, and `log` prints its output. A deployment leaves out the files of `private`, which `left_out`
//! reports. `graph` runs the builds of a stack in their `order`.

mod archive;
pub(crate) mod graph;
pub(crate) mod ignore;
mod job;
pub(crate) mod left_out;
mod log;
mod order;
pub(crate) mod private;
mod ssh;
pub(crate) mod values;

use std::path::Path;

use clap::Args;
use swarmr_api_types::build::BuiltImage;
use swarmr_compose::{BuildOptions, Dockerfile, PinnedImage, image_name, is_remote_context};
use swarmr_spec::{image, parse};

pub(crate) use self::job::BuildJob;
use self::values::{BuildArg, SecretOption};
use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::Failure;

/// The tag of an image that the user has not named. With `latest`, building a directory called
/// `nginx` would replace that image for the whole cluster.
const DEFAULT_TAG: &str = "build";

const EXAMPLES: &str = "Examples:
  # Build the current directory, and run the result
  swarmr run --http 8000 \"$(swarmr build -t shop:2 .)\"

  # Build a branch of a Git repository, with a secret
  swarmr build -t shop:next --secret id=token,env=TOKEN https://git.example.com/shop.git#next

To build and deploy in one step, use \"swarmr run --build DIR\" or \"swarmr stack deploy --build STACK\".";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BuildArgs {
    /// Build context: a directory, or a Git repository as URL[#REF[:DIRECTORY]]
    #[arg(value_name = "DIR|URL", default_value = ".")]
    source: String,
    /// Name of the image [default: the context's name, with the tag "build"]
    #[arg(short, long, value_name = "NAME[:TAG]", value_parser = tag)]
    tag: Option<String>,
    /// Dockerfile to use; "-" reads standard input [default: Dockerfile in the context]
    #[arg(short, long, value_name = "FILE")]
    file: Option<String>,
    /// Set a build argument; without =VALUE, the value comes from your environment
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = values::build_arg)]
    build_arg: Vec<BuildArg>,
    /// Stage to build [default: the last one]
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Provide a secret to RUN --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE
    #[arg(long, value_name = "SECRET", value_parser = values::secret)]
    secret: Vec<SecretOption>,
    /// Set a label on the image
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label: Vec<(String, String)>,
    /// Platform to build for, such as linux/arm64 [default: that of most nodes]
    #[arg(long, value_name = "OS/ARCH")]
    platform: Option<String>,
    /// Run every step again instead of using the cache
    #[arg(long)]
    no_cache: bool,
    /// Pull base images even if the node has them
    #[arg(long)]
    pull: bool,
    /// Use your credentials from "docker login" for base images
    #[arg(long)]
    with_registry_auth: bool,
    /// Print the build's output only if it fails
    #[arg(short, long)]
    quiet: bool,
}

fn tag(text: &str) -> Result<String, Failure> {
    image::check_reference(text).map_err(|error| Failure::usage(error.to_string()))?;
    if text.contains('@') {
        return Err(Failure::usage("expected a name without a digest"));
    }
    Ok(text.to_owned())
}

pub(crate) async fn run(context: &Context, args: BuildArgs) -> Result<(), Failure> {
    if args.source == "-" {
        return Err(
            Failure::usage("a build context cannot be read from standard input")
                .next("Name a directory. \"--file -\" reads the Dockerfile from standard input."),
        );
    }
    let name = match args.tag {
        Some(name) => name,
        None => default_image(&source_name(&args.source, "--tag")?),
    };
    let options = BuildOptions {
        dockerfile: dockerfile(args.file.as_deref(), &args.source)?,
        context: args.source,
        args: values::resolve_args(&args.build_arg),
        target: args.target,
        platform: args.platform,
        labels: args.label.into_iter().collect(),
        secrets: values::read_secrets(&args.secret)?,
        no_cache: args.no_cache,
        pull: args.pull,
        ..BuildOptions::default()
    };
    let mut job = BuildJob::new(&name, &options, None)?;
    if args.with_registry_auth {
        job.add_registry_auth().await?;
    }
    let built = job.run(context, args.quiet).await;
    let built = built.map_err(|failure| failure.about(&format!("cannot build {name}")))?;
    context.print(&format!("{}\n", built.reference))
}

pub(crate) fn pinned(image: &BuiltImage) -> PinnedImage {
    PinnedImage {
        reference: image.reference.clone(),
        platform: image.platform.clone(),
    }
}

/// Returns the image for a service or directory of this name.
pub(crate) fn default_image(name: &str) -> String {
    format!("{}:{DEFAULT_TAG}", image_name(name))
}

/// Returns the name of a context's directory or repository. The error suggests `flag` instead.
pub(crate) fn source_name(source: &str, flag: &str) -> Result<String, Failure> {
    let name = if is_remote_context(source) {
        let repository = source.split('#').next().unwrap_or(source);
        let last = repository.trim_end_matches('/').rsplit(['/', ':']).next();
        image_name(last.unwrap_or_default().trim_end_matches(".git"))
    } else {
        let directory = Path::new(source).canonicalize();
        let directory = directory.map_err(|_| archive::ContextError::NoDirectory(source.into()))?;
        image_name(&directory.file_name().unwrap_or_default().to_string_lossy())
    };
    if name.is_empty() {
        let message = format!("cannot derive a name from {source}");
        return Err(Failure::usage(message).next(format!("Choose one with {flag}.")));
    }
    Ok(name)
}

/// Interprets the flag that names a Dockerfile. As in Docker, and unlike in Compose files, a local path
/// is relative to the working directory.
pub(crate) fn dockerfile(file: Option<&str>, source: &str) -> Result<Dockerfile, Failure> {
    let Some(file) = file else {
        return Ok(Dockerfile::Default);
    };
    let failed = |error| Failure::usage(format!("cannot read the Dockerfile {file:?}: {error}"));
    if file == "-" {
        return input::stdin_text().map(Dockerfile::Inline).map_err(failed);
    }
    if is_remote_context(source) {
        return Ok(Dockerfile::Path(file.to_owned()));
    }
    let path = std::path::absolute(file).map_err(failed)?;
    Ok(Dockerfile::Path(path.to_string_lossy().into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_from_the_directory_or_the_repository() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("My Shop (2)");
        std::fs::create_dir(&directory).unwrap();
        for (source, expected) in [
            (format!("{}/.", directory.display()).as_str(), "my-shop-2"),
            ("https://git.test/acme/Shop.git#v2:docker/web", "shop"),
            ("git@git.test:blog.git", "blog"),
        ] {
            assert_eq!(source_name(source, "--tag").unwrap(), expected);
        }
        let failure = source_name("/", "--tag").unwrap_err();
        assert_eq!(failure.message, "cannot derive a name from /");
    }
}
