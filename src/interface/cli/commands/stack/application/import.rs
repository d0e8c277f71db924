//! `swarmr import` for a Docker Compose project: finds it on the nodes, and plans how its stack replaces it.

use std::collections::BTreeMap;
use std::path::Path;

use clap::Args;
use swarmr_api_types::import::ProjectOnNode;
use swarmr_client::deploy::{Awaited, defaults_to_job};
use swarmr_client::{ClientError, api};
use swarmr_compose::application::DataDirectory;
use swarmr_compose::import::{ProjectSite, plan_project};
use swarmr_compose::{Folder, Stack};
use swarmr_spec::Nanos;
use swarmr_spec::import::{ComposeProject, ImportPhase};
use swarmr_spec::shell::quote;

use super::takeover::{ProjectNode, Takeover};
use super::{ApplicationArgs, specs};
use crate::commands::build::values::{self, BuildArg};
use crate::commands::project::ProjectArgs;
use crate::commands::stack::deploy::DeployFlags;
use crate::commands::stack::source::{Source, SourceFlags, no_compose_file};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};

/// The options of `swarmr import` for a Compose project.
#[derive(Debug, Args)]
pub(crate) struct ProjectImportArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    files: SourceFlags,
    /// Set a build argument for all builds; without =VALUE, the value comes from your environment
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = values::build_arg)]
    build_arg: Vec<BuildArg>,
    /// Send your registry credentials from "docker login" to the cluster
    #[arg(long)]
    with_registry_auth: bool,
    #[command(flatten)]
    location: Location,
}

#[derive(Debug, Args)]
pub(super) struct Location {
    /// Node that has the Compose project, if several have parts of it
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Absolute path of the Compose project's directory on its node [default: as its containers record
    /// it, or else the same as here]
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    project_directory: Option<String>,
}

fn absolute_path(text: &str) -> Result<String, &'static str> {
    let is_absolute = text.starts_with('/');
    is_absolute
        .then(|| text.to_owned())
        .ok_or("expected an absolute path")
}

pub(crate) async fn run(
    context: &Context,
    args: ProjectImportArgs,
    dry_run: bool,
    timeout: Option<Nanos>,
) -> Result<(), Failure> {
    if !args.files.has_compose_file()? {
        return Err(no_compose_file().next(
            "Run this in the directory of a Compose project, or import from Docker Swarm with \
             --from-docker-swarm.",
        ));
    }
    if context.scope.name().is_some() {
        let message =
            "a Compose project cannot be imported into a namespace, which would rename its volumes";
        return Err(Failure::usage(message).next("Import it without a namespace."));
    }
    let mut flags = DeployFlags::default();
    flags.source = args.files;
    flags.dry_run = dry_run;
    flags.timeout = timeout;
    flags.build.build_arg = args.build_arg;
    flags.images.with_registry_auth = args.with_registry_auth;
    let deployment = ApplicationArgs {
        services: Vec::new(),
        data_from: None,
        yes: false,
        project: args.project,
        flags,
    };
    Box::pin(super::deploy_project(
        context,
        deployment,
        Some(&args.location),
    ))
    .await
}

/// Refuses to create a stack beside the Compose project of its name. A caller who may not look for one
/// still cannot start a task on its data.
pub(super) async fn check_no_project(context: &Context, stack: &str) -> Result<(), Failure> {
    if context.own_namespaces().await.is_some() {
        return Ok(());
    }
    let nodes = match context
        .client
        .call(api::stacks::compose_project(stack))
        .await
    {
        Err(ClientError::Refused { status, .. }) if status.is_client_error() => return Ok(()),
        nodes => nodes?,
    };
    let is_taken =
        |it: &&ProjectOnNode| !it.project.containers.is_empty() || is_unfinished(&it.project);
    let Some(site) = nodes.iter().find(is_taken) else {
        return Ok(());
    };
    let message = format!(
        "{stack} is a project of Docker Compose, with containers on node {}",
        site.node
    );
    Err(Failure::new(Exit::Conflict, message).next(
        "Nothing was changed. \"swarmr import\" moves it in with its data. If this is another project, \
         set another \"name\" at the top of its Compose file.",
    ))
}

fn is_unfinished(project: &ComposeProject) -> bool {
    let import = project.import.as_ref();
    import.is_some_and(|it| !it.phase.is_final())
}

/// A Compose project that has no stack yet.
pub(super) struct FoundProject {
    nodes: Vec<ProjectOnNode>,
    site: ProjectOnNode,
    /// The project's directory on that node.
    directory: String,
}

impl FoundProject {
    /// First takes an earlier import to its end. Returns `None` if that was all there was to do.
    pub(super) async fn find(
        context: &Context,
        source: &Source,
        location: &Location,
        dry_run: bool,
    ) -> Result<Option<Self>, Failure> {
        let stack = source.request.name.as_str();
        let chosen = location.project_directory.as_ref();
        let directory = chosen.unwrap_or(&source.request.folder.path);
        let request = || api::stacks::compose_project(stack).query(&[("directory", directory)]);
        let mut nodes = context.call(request()).await?;
        if let Some(site) = nodes.iter().find(|it| is_unfinished(&it.project)) {
            context.say(&format!(
                "an earlier import of {stack} has not ended on node {}",
                site.node
            ));
            if dry_run {
                return Ok(None);
            }
            let node = ProjectNode {
                context,
                stack,
                site,
            };
            if node.settle().await?.phase == ImportPhase::Imported {
                context.say(&format!("imported {stack}"));
                return Ok(None);
            }
            nodes = context.call(request()).await?;
        }
        let was_imported = nodes.iter().any(|it| it.project.import.is_some());
        if !specs(context, stack).await?.is_empty() {
            if let Some(site) = nodes.iter().find(|it| is_running(&it.project)) {
                let message = format!(
                    "stack {stack} exists already, beside Compose's containers on node {}",
                    site.node
                );
                return Err(Failure::new(Exit::Conflict, message).next(format!(
                    "Nothing was changed. Run \"docker compose down\" there to keep the stack, or \"swarmr \
                     stack rm {stack}\" to import the project."
                )));
            }
            context.say(&format!(
                "nothing to import: stack {stack} exists, and \"swarmr deploy\" updates it"
            ));
            return Ok(None);
        }
        if was_imported {
            let message = format!("project {stack} was imported before, and has not run since");
            return Err(Failure::new(Exit::Conflict, message)
                .next("\"swarmr deploy\" creates the stack again, on the data that it had."));
        }
        let site = choose_node(context, stack, &nodes, location).await?.clone();
        check_files(source, &site.project)?;
        let mut recorded = site.project.containers.iter().map(|it| &it.directory);
        let recorded = recorded.find(|it| it.starts_with('/'));
        let directory = chosen.or(recorded).unwrap_or(directory).clone();
        Ok(Some(Self {
            nodes,
            site,
            directory,
        }))
    }

    /// Prints the plan, and adds to the stack what it keeps of the containers.
    pub(super) async fn plan<'a>(
        &'a self,
        context: &'a Context,
        name: &'a str,
        stack: &mut Stack,
        directories: &[DataDirectory],
    ) -> Result<Takeover<'a>, Failure> {
        let site = &self.site;
        if let Some(first) = directories.first()
            && site.project.containers.is_empty()
            && !site.project.has_directory
        {
            let message = format!(
                "cannot find {}: node {} has no directory {}",
                first.path, site.node, self.directory
            );
            return Err(Failure::new(Exit::NotFound, message).next(
                "Nothing was changed. Name the project's directory on that node with --project-directory.",
            ));
        }
        let folder = Folder {
            path: self.directory.clone(),
            home: None,
        };
        let mut volumes = BTreeMap::new();
        for volume in context.call(api::volumes::list()).await?.volumes {
            if !volume.copies.is_empty() {
                volumes.insert(volume.name, volume.node_id);
            }
        }
        let on_node = |it: &DataDirectory| (it.volume.clone(), folder.absolute(&it.path));
        let awaited = Awaited::by(stack.services.iter());
        let services = stack.services.iter();
        let jobs = services.filter(|spec| defaults_to_job(spec) || awaited.runs_once(spec));
        let project_site = ProjectSite {
            project: &site.project,
            node: site.node_id,
            directories: directories.iter().map(on_node).collect(),
            jobs: jobs.map(|spec| spec.name.clone()).collect(),
            volumes,
        };
        let plan = plan_project(stack, &project_site).map_err(|refusals| {
            Failure::new(Exit::Denied, SafeText::join(refusals, "\n")).next("Nothing was changed.")
        })?;
        if plan.order.stages.is_empty() && plan.bound.is_empty() && plan.order.transfers.is_empty()
        {
            return Err(not_found(name, &self.nodes));
        }
        context.say(&format!("Compose project {name} on node {}", site.node));
        context.print(&SafeText::lines_of(&plan.lines))?;
        let node = ProjectNode {
            context,
            stack: name,
            site,
        };
        Ok(Takeover::new(node, &self.nodes, plan))
    }
}

fn is_running(project: &ComposeProject) -> bool {
    project.containers.iter().any(|it| it.is_running)
}

/// Takes the node with running containers, or else with containers, volumes or the directory.
async fn choose_node<'a>(
    context: &Context,
    stack: &str,
    nodes: &'a [ProjectOnNode],
    location: &Location,
) -> Result<&'a ProjectOnNode, Failure> {
    let rank = |project: &ComposeProject| {
        let signs = [
            project.has_directory,
            !project.volumes.is_empty(),
            !project.containers.is_empty(),
            is_running(project),
        ];
        signs.iter().rposition(|it| *it)
    };
    let best = nodes.iter().filter_map(|it| rank(&it.project)).max();
    let mut candidates = Vec::from_iter(nodes);
    if let Some(name) = &location.node {
        let id = context.call(api::nodes::inspect(name)).await?.id;
        candidates.retain(|it| it.node_id == id && it.error.is_none());
    } else {
        candidates.retain(|it| best.is_some() && rank(&it.project) == best);
        // On a node, the directory is the one that the user is in.
        if best == Some(0) && !context.client.is_remote() {
            let own = context.swarm_info().await?.node_id;
            if let Some(here) = candidates.iter().find(|it| it.node_id.to_string() == own) {
                candidates = vec![*here];
            }
        }
    }
    match candidates[..] {
        [] => Err(not_found(stack, nodes)),
        [site] if site.takes_tasks => Ok(site),
        [site] => {
            let message = format!("node {} has the project, but takes no tasks", site.node);
            Err(Failure::new(Exit::Conflict, message).next(format!(
                "Nothing was changed. Run \"swarmr node update --availability active {}\".",
                quote(&site.node)
            )))
        }
        _ => {
            let names = Vec::from_iter(candidates.iter().map(|it| it.node.as_str())).join(", ");
            let message = format!("several nodes have a project {stack}: {names}");
            Err(Failure::new(Exit::Conflict, message)
                .next("Nothing was changed. Choose one with --node."))
        }
    }
}

fn not_found(stack: &str, nodes: &[ProjectOnNode]) -> Failure {
    let mut lines = vec![format!(
        "no node has containers or data of a Compose project {stack}"
    )];
    let errors = nodes.iter().filter_map(|it| it.error.as_ref());
    lines.extend(errors.map(|error| format!("  {error}")));
    Failure::new(Exit::NotFound, SafeText::join(lines, "\n")).next(
        "Its host must be a node of this release. Set COMPOSE_PROJECT_NAME if it has another name, or \
         --project-directory if only its directory remains. \"swarmr deploy\" deploys a new project.",
    )
}

/// Refuses to guess between the default file and those that Compose was given.
fn check_files(source: &Source, project: &ComposeProject) -> Result<(), Failure> {
    let Some(default) = &source.default_file else {
        return Ok(());
    };
    let name = |path: &str| {
        let name = Path::new(path).file_name().unwrap_or_default();
        quote(&name.to_string_lossy())
    };
    let containers = project.containers.iter().filter(|it| !it.is_one_off);
    let mut used = containers.map(|it| Vec::from_iter(it.files.iter().map(|file| name(file))));
    let Some(files) = used.find(|files| !files.is_empty() && *files != [name(default)]) else {
        return Ok(());
    };
    let message = format!(
        "Compose runs the project from {}, but only {} is loaded by default",
        files.join(" and "),
        name(default)
    );
    Err(Failure::usage(message).next(format!(
        "Nothing was changed. Choose the files, here and for \"swarmr deploy\", as with \"-c {}\".",
        files.join(" -c ")
    )))
}
