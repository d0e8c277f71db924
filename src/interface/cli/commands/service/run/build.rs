//! `swarmr run --build`: builds the service's image from its source.

use clap::Args;
use swarmr_api_types::Service;
use swarmr_client::deploy::pin_built;
use swarmr_compose::{BuildOptions, PrivateFiles};
use swarmr_spec::{ServiceSpec, image};

use super::RunArgs;
use crate::commands::build::values::{self, BuildArg, SecretOption};
use crate::commands::build::{self, BuildJob, left_out};
use crate::commands::service::flags::placement;
use crate::connect::context::Context;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct BuildFlags {
    /// Build the image on a node, from a directory or a Git repository; IMAGE is then left out
    #[arg(long, value_name = "DIR|URL")]
    pub(super) build: Option<String>,
    /// Dockerfile for --build [default: Dockerfile in the context]
    #[arg(long, value_name = "FILE", requires = "build")]
    dockerfile: Option<String>,
    /// Set a build argument; without =VALUE, the value comes from your environment
    #[arg(long, value_name = "NAME[=VALUE]", requires = "build", value_parser = values::build_arg)]
    build_arg: Vec<BuildArg>,
    /// Stage to build [default: the last one]
    #[arg(long, value_name = "STAGE", requires = "build")]
    target: Option<String>,
    /// Provide a secret to the build: id=ID,src=FILE or id=ID,env=VARIABLE
    #[arg(long, value_name = "SECRET", requires = "build", value_parser = values::secret)]
    build_secret: Vec<SecretOption>,
    /// Run every step of the build again instead of using the cache
    #[arg(long, requires = "build")]
    no_cache: bool,
}

/// The build of the service's image.
pub(super) struct SourceBuild {
    image: String,
    job: BuildJob,
}

impl SourceBuild {
    /// Checks the inputs of `--build`, if it is given, and makes its image that of the service.
    pub(super) async fn prepare(
        context: &Context,
        args: &mut RunArgs,
    ) -> Result<Option<Self>, Failure> {
        let flags = &args.build;
        let Some(source) = &flags.build else {
            return Ok(None);
        };
        let is_image = |word: &&String| word.contains(':') && image::check_reference(word).is_ok();
        if let Some(word) = args.service.image.first().filter(is_image) {
            return Err(
                Failure::usage(format!("--build takes the place of the image {word}"))
                    .next("Leave the image out. --name names the service and its image."),
            );
        }
        let name = match &args.service.name {
            Some(name) => context.scope.short(name).to_owned(),
            None => build::source_name(source, "--name")?,
        };
        let image = build::default_image(&name);
        let options = BuildOptions {
            context: source.clone(),
            dockerfile: build::dockerfile(flags.dockerfile.as_deref(), source)?,
            args: values::resolve_args(&flags.build_arg),
            target: flags.target.clone(),
            platform: args.unsupported.platform.take(),
            secrets: values::read_secrets(&flags.build_secret)?,
            no_cache: flags.no_cache,
            pull: args.unsupported.pull.take_if(|it| it == "always").is_some(),
            ..BuildOptions::default()
        };
        let secrets = flags.build_secret.iter().filter_map(SecretOption::file);
        let secrets = secrets.chain(args.service.lists.env_file.clone());
        let private = PrivateFiles {
            secrets: secrets.map(|file| file.display().to_string()).collect(),
            ..PrivateFiles::default()
        };
        let mut job = BuildJob::new(&image, &options, Some(&private))?;
        left_out::refuse(job.missed_files())?;
        if args.service.common.with_registry_auth {
            job.add_registry_auth().await?;
        }
        args.service.image.insert(0, image.clone());
        args.service.is_image_built = true;
        Ok(Some(Self { image, job }))
    }

    /// Builds the image, and pins `spec` to it.
    pub(super) async fn run(
        mut self,
        context: &Context,
        spec: &mut ServiceSpec,
        is_quiet: bool,
    ) -> Result<(), Failure> {
        self.job.set_owner(&spec.name);
        let built = self.job.run(context, is_quiet).await;
        let built = built.map_err(|failure| failure.about("cannot build the image"))?;
        pin_built(spec, &self.image, &build::pinned(&built));
        Ok(())
    }

    /// Gives `spec` the earlier build that the service runs, if any, for a dry run.
    pub(super) fn skip(
        &self,
        context: &Context,
        spec: &mut ServiceSpec,
        existing: Option<&Service>,
    ) {
        self.job
            .left_out()
            .iter()
            .for_each(|note| context.say(note));
        context.say("a dry run does not build, so it cannot show whether the image changes");
        let Some(deployed) = existing.map(|service| &service.spec.task_template) else {
            return;
        };
        let running = &deployed.container_spec.image;
        if image::familiar(running).rsplit('/').next() == Some(self.image.as_str()) {
            spec.task_template.container_spec.image.clone_from(running);
            placement(spec).platforms = deployed.placement().platforms;
        }
    }
}
