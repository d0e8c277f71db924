//! `stack deploy --build`: builds the images of the services that have `build`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;

use clap::Args;
use swarmr_api_types::release_plan::ReleasePlan;
use swarmr_client::deploy::{DeployMode, files_of};
use swarmr_compose::{Finding, PrivateFiles, Stack, StackBuild, StackPullPolicy, summarize};
use swarmr_spec::image::familiar;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::protection::PATH_BACKUP_LABEL;

use super::private_files;
use super::source::Source;
use crate::commands::build::graph::{BuildGraph, SharedBuild, about};
use crate::commands::build::values::{self, BuildArg};
use crate::commands::build::{BuildJob, left_out};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::Failure;

#[derive(Debug, Default, Args)]
pub(super) struct BuildFlags {
    /// Build the images of the services that have "build" on a node, deploy them, and wait for the
    /// certificates of their routes
    #[arg(long)]
    pub(super) build: bool,
    /// Set a build argument for all builds; without =VALUE, the value comes from your environment
    #[arg(long, value_name = "NAME[=VALUE]", requires = "build", value_parser = values::build_arg)]
    pub(super) build_arg: Vec<BuildArg>,
    /// Run every step of the builds again instead of using the cache
    #[arg(long, requires = "build")]
    no_cache: bool,
    /// Pull the builds' base images even if the node has them
    #[arg(long, requires = "build")]
    pull: bool,
    #[arg(skip)]
    pub(super) refuses_hidden_source: bool,
    #[arg(skip)]
    private_files: PrivateFiles,
}

/// The options of the command that also apply to its builds.
pub(super) struct BuildSettings {
    pub(super) mode: DeployMode,
    pub(super) is_quiet: bool,
    pub(super) with_registry_auth: bool,
}

/// The directories of its image that each service's Dockerfile copies the source to.
#[derive(Default)]
pub(super) struct SourceDirectories(BTreeMap<String, Vec<PathBuf>>);

impl SourceDirectories {
    fn of(stack: &Stack, builds: &[SharedBuild<'_>]) -> Self {
        let mut directories = BTreeMap::new();
        for shared in builds {
            let sources = shared.job.source_directories();
            for build in shared.services.iter().filter(|_| !sources.is_empty()) {
                let name = format!("{}_{}", stack.name, build.service);
                directories.insert(name, sources.clone());
            }
        }
        Self(directories)
    }

    /// Like [`check_volumes`], for the volumes that a release adds.
    pub(super) fn check(&self, plan: &ReleasePlan) -> Result<(), Failure> {
        let mut errors = Vec::new();
        for (service, sources) in &self.0 {
            let paths = plan.implicit_volumes.get(service).into_iter().flatten();
            for path in paths.filter(|path| sources.iter().all(|it| it.starts_with(path))) {
                errors.push(format!(
                    "service {service} would keep a volume at {path}, over the source that its Dockerfile \
                     copies there, so changes to the source would never be deployed; declare volumes only \
                     where it writes, or add {PATH_BACKUP_LABEL}{path}=off to its deploy.labels"
                ));
            }
        }
        if errors.is_empty() {
            return Ok(());
        }
        Err(Failure::usage(SafeText::join(errors, "\n")).next("The stack was not changed."))
    }
}

impl BuildFlags {
    /// Finds the files of the project that the stack's builds do not get.
    pub(super) fn find_private_files(
        &mut self,
        source: &mut Source,
        stack: &Stack,
    ) -> Result<(), Failure> {
        if stack
            .builds
            .iter()
            .any(|build| self.build || is_always_built(stack, build))
        {
            self.private_files = private_files::find(source)?;
        }
        Ok(())
    }

    /// Runs the stack's builds, and records their images in it. Without `--build`, it runs only those
    /// with `pull_policy: build`, and reports that there are others.
    pub(super) async fn run(
        &self,
        context: &Context,
        stack: &mut Stack,
        settings: BuildSettings,
    ) -> Result<SourceDirectories, Failure> {
        if self.build {
            return self.build_images(context, stack, settings).await;
        }
        let all = std::mem::take(&mut stack.builds).into_iter();
        let (requested, others): (Vec<_>, Vec<_>) =
            all.partition(|build| is_always_built(stack, build));
        stack.builds = others;
        skip(context, stack, settings.mode)?;
        if !requested.is_empty() {
            let others = std::mem::replace(&mut stack.builds, requested);
            self.build_images(context, stack, settings).await?;
            stack.builds.extend(others);
        }
        Ok(SourceDirectories::default())
    }

    /// Builds the images of the selected services, and those that they are built from.
    async fn build_images(
        &self,
        context: &Context,
        stack: &mut Stack,
        settings: BuildSettings,
    ) -> Result<SourceDirectories, Failure> {
        report_findings(context, &stack.builds)?;
        check_names(&stack.builds)?;
        remove_build_secrets(stack);
        // All inputs are checked first, so that a mistake in the last does not show only after minutes.
        let mut builds: Vec<SharedBuild<'_>> = Vec::new();
        let mut positions: BTreeMap<String, usize> = BTreeMap::new();
        let owners = Owners::of(stack);
        let image_users = stack.image_users();
        let (mut pending, unused): (VecDeque<&StackBuild>, VecDeque<&StackBuild>) = stack
            .builds
            .iter()
            .partition(|build| image_users.contains_key(&familiar(&build.image)));
        while let Some(build) = pending.pop_front() {
            let owner = owners.of_build(build);
            let image = familiar(&owner.image);
            if let Some(shared) = positions.get(&image).and_then(|it| builds.get_mut(*it)) {
                shared.services.push(build);
                continue;
            }
            let job = self.job(owner, &settings).await;
            let mut job = job.map_err(|failure| about(failure, owner))?;
            job.set_owner(&format!("{}_{}", stack.name, owner.service));
            let shared = SharedBuild {
                job,
                owner,
                services: vec![build],
            };
            pending.extend(unused.iter().copied().filter(|other| shared.needs(other)));
            positions.insert(image, builds.len());
            builds.push(shared);
        }
        let mut sources = SourceDirectories::default();
        if self.refuses_hidden_source {
            check_volumes(stack, &builds)?;
            sources = SourceDirectories::of(stack, &builds);
        }
        left_out::refuse(builds.iter().flat_map(|it| it.job.missed_files()).collect())?;
        let notes = BTreeSet::from_iter(builds.iter().flat_map(|it| it.job.left_out()));
        let graph = BuildGraph::new(builds)?;
        if settings.mode == DeployMode::DryRun {
            notes.iter().for_each(|note| context.say(note));
            if !stack.builds.is_empty() {
                context.say("a dry run does not build, so it cannot show whether images change");
            }
            // The real deployment would not resolve the names of these images either.
            for build in &mut stack.builds {
                build.is_named = false;
            }
            return Ok(sources);
        }
        let images = graph.run(context, settings.is_quiet).await;
        let mut images = images.map_err(|mut failure| {
            let unchanged = SafeText::exact("The stack was not changed.");
            failure.next.get_or_insert(unchanged);
            failure
        })?;
        for build in &mut stack.builds {
            build.built = images.remove(&build.service);
        }
        Ok(sources)
    }

    async fn job(&self, build: &StackBuild, settings: &BuildSettings) -> Result<BuildJob, Failure> {
        let mut options = build.options.clone();
        options.args.extend(values::resolve_args(&self.build_arg));
        options.no_cache |= self.no_cache;
        options.pull |= self.pull;
        let mut job = BuildJob::new(&build.image, &options, Some(&self.private_files))?;
        if settings.with_registry_auth {
            job.add_registry_auth().await?;
        }
        Ok(job)
    }
}

fn is_always_built(stack: &Stack, build: &StackBuild) -> bool {
    stack.pull_policy(&build.image) == Some(StackPullPolicy::Build)
}

/// Explains what happens to the builds without `--build`.
pub(super) fn skip(context: &Context, stack: &mut Stack, mode: DeployMode) -> Result<(), Failure> {
    let unnamed = stack.builds.iter().filter(|it| !it.is_named);
    let errors = unnamed.map(|build| {
        let StackBuild { place, service, .. } = build;
        format!("{place}: service {service} has \"build\" and no \"image\", so it must be built")
    });
    let errors: Vec<String> = errors.collect();
    if errors.is_empty() {
        let services: Vec<&str> = stack.builds.iter().map(|it| it.service.as_str()).collect();
        if let Some(first) = stack.builds.first() {
            context.say(&format!(
                "warning: {}: build: ignored without --build, so changes to the source of {} are not deployed",
                first.place,
                services.join(", ")
            ));
        }
    } else if mode == DeployMode::DryRun {
        remove_build_secrets(stack);
    } else {
        let next = format!(
            "Add --build, as in \"swarmr stack deploy --build {}\".",
            context.scope.short_stack(&stack.name)
        );
        return Err(Failure::usage(SafeText::join(errors, "\n")).next(next));
    }
    Ok(())
}

fn report_findings(context: &Context, builds: &[StackBuild]) -> Result<(), Failure> {
    let findings = builds.iter().flat_map(|it| &it.findings);
    for warning in summarize(findings.clone().filter(|it| !it.is_error)) {
        context.say(&format!("warning: {warning}"));
    }
    let errors = findings.filter(|it| it.is_error).map(Finding::to_string);
    let errors: Vec<String> = errors.collect();
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(SafeText::join(errors, "\n")))
}

/// Refuses different builds of one name, because services would silently get the wrong one.
fn check_names(builds: &[StackBuild]) -> Result<(), Failure> {
    let mut by_name = BTreeMap::new();
    for build in builds {
        let first: &StackBuild = by_name.entry(familiar(&build.image)).or_insert(build);
        if first.options != build.options {
            return Err(Failure::usage(format!(
                "{}: services {} and {} build the image {} in different ways",
                build.place, first.service, build.service, build.image
            ))
            .next("Give them different images, or remove \"build\" from one of them."));
        }
    }
    Ok(())
}

/// Refuses a named volume over the source. The engine fills it only once, so every later release would
/// succeed with the first one's code.
fn check_volumes(stack: &Stack, builds: &[SharedBuild<'_>]) -> Result<(), Failure> {
    let mut hiding = Vec::new();
    // A service that mounts the volume beside its source can copy that into it.
    let mut refreshed = BTreeSet::new();
    let by_name = BTreeMap::from_iter(stack.services.iter().map(|spec| (&spec.name, spec)));
    for shared in builds {
        let sources = shared.job.source_directories();
        for build in shared.services.iter().filter(|_| !sources.is_empty()) {
            let name = format!("{}_{}", stack.name, build.service);
            let specs = by_name.get(&name).copied().into_iter();
            let mounts = specs.flat_map(|spec| &spec.main_container().spec.mounts);
            for mount in mounts.filter(|mount| mount.is_named_volume()) {
                if sources.iter().all(|it| it.starts_with(&mount.target)) {
                    hiding.push((build, mount));
                } else if !mount.read_only {
                    refreshed.insert(&mount.source);
                }
            }
        }
    }
    let stale = hiding
        .iter()
        .find(|(_, mount)| !refreshed.contains(&mount.source));
    let Some((build, mount)) = stale else {
        return Ok(());
    };
    Err(Failure::usage(format!(
        "{}: service {} mounts volume {} at {}, over the source that its Dockerfile copies there, so \
         changes to the source would never be deployed",
        build.place, build.service, mount.source, mount.target
    ))
    .next(
        "Mount volumes only on the directories that the application writes to, and copy the source into \
         each image that needs it. \"swarmr stack deploy --build\" deploys the file as it is.",
    ))
}

/// The builds that make the images of others. Services without `image` share an identical build, so that a
/// migration and its application cannot differ. It is named after the application.
struct Owners<'a> {
    /// The builds of each context, with the best name first.
    by_context: BTreeMap<&'a str, Vec<&'a StackBuild>>,
}

impl<'a> Owners<'a> {
    fn of(stack: &'a Stack) -> Self {
        // The name must not depend on which services are selected.
        let specs = stack.services.iter().chain(&stack.unselected);
        let servers = specs.filter(|spec| {
            let policy = spec.task_template.restart_policy.as_ref();
            !spec.mode.is_job() && policy.is_none_or(|it| it.condition() == RestartCondition::Any)
        });
        let servers = BTreeSet::from_iter(servers.map(|spec| &spec.name));
        let mut builds = Vec::from_iter(&stack.builds);
        builds.sort_by_cached_key(|build| {
            let name = format!("{}_{}", stack.name, build.service);
            (!build.is_named, !servers.contains(&name))
        });
        let mut by_context: BTreeMap<&str, Vec<&StackBuild>> = BTreeMap::new();
        for build in builds {
            by_context
                .entry(&build.options.context)
                .or_default()
                .push(build);
        }
        Self { by_context }
    }

    fn of_build(&self, build: &'a StackBuild) -> &'a StackBuild {
        if build.is_named {
            return build;
        }
        let others = self.by_context.get(build.options.context.as_str());
        let mut others = others.into_iter().flatten().copied();
        others
            .find(|it| it.options == build.options)
            .unwrap_or(build)
    }
}

/// Keeps the secrets that only builds read out of the cluster.
fn remove_build_secrets(stack: &mut Stack) {
    let mut used: BTreeSet<String> = stack.services.iter().flat_map(files_of).collect();
    let routes = stack.selector_services.iter().flat_map(|it| &it.routes);
    used.extend(routes.flat_map(|it| it.secrets()).map(str::to_owned));
    let of_builds = stack.builds.iter().flat_map(|it| &it.secret_names);
    let unused: BTreeSet<&String> = of_builds.filter(|name| !used.contains(*name)).collect();
    stack
        .secrets
        .retain(|secret| !unused.contains(&secret.name));
}
