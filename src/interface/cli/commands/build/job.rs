//! One build: checks its inputs, uploads its context, and follows its output.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use futures::StreamExt as _;
use hyper::StatusCode;
use swarmr_api_types::build::dockerfile::{Inputs, context_name, source_directories};
use swarmr_api_types::build::{
    BuildEvent, BuildRequest, BuildSecret, BuiltImage, MAX_SECRET_BYTES, NamedContext,
};
use swarmr_client::{BuildEvents, ClientError};
use swarmr_compose::{
    AdditionalContext, BuildOptions, Dockerfile, PrivateFiles, is_remote_context,
};

use super::archive::{Archive, ContextError};
use super::left_out::{self, Needs};
use super::log::BuildLog;
use super::ssh::{SshAgents, SshSource};
use crate::commands::pipe;
use crate::connect::context::Context;
use crate::connect::login;
use crate::output::failure::{Exit, Failure};
use crate::output::{familiar_image, safe_format, short_id, size_or_unknown};

/// What a builder may be, which is not known before the build.
const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

/// A build whose local inputs have been found.
#[derive(Debug)]
pub(crate) struct BuildJob {
    request: BuildRequest,
    /// `None` if the node fetches the context.
    archive: Option<Archive>,
    /// The additional contexts that are local.
    directories: Vec<Archive>,
    ssh: BTreeMap<String, SshSource>,
}

impl BuildJob {
    /// Prepares a build of the image `name`, without contacting the cluster. Without `private`, it gets
    /// the same files as in Docker.
    pub(crate) fn new(
        name: &str,
        options: &BuildOptions,
        private: Option<&PrivateFiles>,
    ) -> Result<Self, Failure> {
        let mut request = BuildRequest {
            name: name.to_owned(),
            args: options.args.clone(),
            target: options.target.clone().unwrap_or_default(),
            platform: options.platform.clone().unwrap_or_default(),
            labels: options.labels.clone(),
            no_cache: options.no_cache,
            pull: options.pull,
            ..BuildRequest::default()
        };
        for (id, value) in &options.secrets {
            if value.0.len() > MAX_SECRET_BYTES {
                let limit = MAX_SECRET_BYTES >> 10;
                let message = format!("secret {id} is larger than {limit} KiB");
                return Err(Failure::usage(message));
            }
            let secret = BuildSecret::new(&value.0);
            request.secrets.insert(id.clone(), secret);
        }
        let mut archive = None;
        if is_remote_context(&options.context) {
            request.git_url.clone_from(&options.context);
            match &options.dockerfile {
                Dockerfile::Default => {}
                Dockerfile::Path(path) => request.dockerfile.clone_from(path),
                Dockerfile::Inline(_) => {
                    return Err(Failure::usage(
                        "the Dockerfile of a Git context must be in the repository",
                    ));
                }
            }
        } else {
            let scanned = Archive::scan(Path::new(&options.context), &options.dockerfile, private)?;
            request.dockerfile.clone_from(&scanned.dockerfile_name);
            archive = Some(scanned);
        }
        let mut job = Self {
            request,
            archive,
            directories: Vec::new(),
            ssh: BTreeMap::new(),
        };
        for (name, source) in &options.additional_contexts {
            job.add_context(name, source, private)?;
        }
        for (id, path) in &options.ssh {
            job.ssh
                .insert(id.clone(), SshSource::find(id, path.as_deref())?);
            job.request.ssh.insert(id.clone());
        }
        Ok(job)
    }

    fn add_context(
        &mut self,
        name: &str,
        source: &AdditionalContext,
        private: Option<&PrivateFiles>,
    ) -> Result<(), Failure> {
        let source = match source {
            AdditionalContext::Directory(path) => {
                let prefix = format!(".swarmr.context.{}", self.directories.len());
                let archive = Archive::scan_additional(Path::new(path), &prefix, private)?;
                self.directories.push(archive);
                NamedContext::Directory(prefix)
            }
            // `add_built_context` sets the reference, once there is one.
            AdditionalContext::Service(_) => NamedContext::Built(String::new()),
            AdditionalContext::Image(image) => NamedContext::Image(image.clone()),
            AdditionalContext::Url(url) => NamedContext::Url(url.clone()),
        };
        if self
            .request
            .contexts
            .insert(context_name(name), source)
            .is_some()
        {
            let message = format!("two additional contexts stand for {name}: remove one");
            return Err(Failure::usage(message));
        }
        Ok(())
    }

    /// Returns the images that a local Dockerfile reads, apart from additional contexts.
    pub(super) fn base_names(&self) -> BTreeSet<String> {
        let dockerfile = self.archive.as_ref().map_or(&[][..], |it| &it.dockerfile);
        ARCHITECTURES
            .iter()
            .flat_map(|it| Inputs::of(dockerfile, &self.request, it).references)
            .map(|reference| reference.name)
            .filter(|name| !self.request.contexts.contains_key(name))
            .collect()
    }

    /// Returns the directories of the image that a local Dockerfile copies the whole context to.
    pub(crate) fn source_directories(&self) -> Vec<PathBuf> {
        let dockerfile = self.archive.as_ref().map_or(&[][..], |it| &it.dockerfile);
        source_directories(dockerfile, &self.request.target)
    }

    /// Returns an error for each private file that a local Dockerfile uses and does not get.
    pub(crate) fn missed_files(&self) -> BTreeSet<String> {
        let Some(main) = &self.archive else {
            return BTreeSet::new();
        };
        let mut missed = BTreeSet::new();
        for architecture in ARCHITECTURES {
            let inputs = Inputs::of(&main.dockerfile, &self.request, architecture);
            let needs = Needs {
                reads: &inputs.reads,
                args: self.request.args.keys().map(String::as_str).collect(),
            };
            missed.extend(needs.missed(main, None));
            for (name, source) in &self.request.contexts {
                if let NamedContext::Directory(prefix) = source
                    && let Some(archive) = self
                        .directories
                        .iter()
                        .find(|it| it.prefix == Path::new(prefix))
                {
                    missed.extend(needs.missed(archive, Some(name.as_str())));
                }
            }
        }
        missed
    }

    /// Returns a line for each context of which private files are left out.
    pub(crate) fn left_out(&self) -> Vec<String> {
        let archives = self.archive.iter().chain(&self.directories);
        archives.filter_map(left_out::note).collect()
    }

    pub(super) fn add_base(&mut self, name: String, base: &BuiltImage) {
        self.request.bases.insert(name, base.reference.clone());
    }

    pub(super) fn add_built_context(&mut self, name: String, base: &BuiltImage) {
        let source = NamedContext::Built(base.reference.clone());
        self.request.contexts.insert(name, source);
    }

    /// An empty ID leaves the choice to the cluster.
    pub(super) fn set_node(&mut self, id: &str) {
        id.clone_into(&mut self.request.node_id);
    }

    /// Adds the client's credentials for the registries from which the build may pull.
    pub(crate) async fn add_registry_auth(&mut self) -> Result<(), Failure> {
        let dockerfile = self.archive.as_ref().map(|it| &it.dockerfile);
        let dockerfile = dockerfile.map(|bytes| String::from_utf8_lossy(bytes));
        for registry in login::registries()? {
            let may_be_used = registry == "docker.io"
                || dockerfile.as_ref().is_none_or(|it| it.contains(&registry))
                || self.request.contexts.values().any(
                    |source| matches!(source, NamedContext::Image(it) if it.contains(&registry)),
                )
                || self.request.args.values().any(|it| it.contains(&registry));
            if may_be_used && let Some(json) = login::find_for_registry(&registry).await? {
                let login = BuildSecret::new(json);
                self.request.registry_auth.insert(registry, login);
            }
        }
        Ok(())
    }

    /// Makes the build belong to the namespace of the object with this full name, even if no namespace
    /// is selected. The daemon takes a prefix that is not a namespace for `default`.
    pub(crate) fn set_owner(&mut self, name: &str) {
        if let Some((prefix, _)) = name.split_once('_') {
            prefix.clone_into(&mut self.request.namespace);
        }
    }

    /// Runs the build in the selected namespace. A quiet one prints its output only if it fails.
    pub(crate) async fn run(
        mut self,
        context: &Context,
        is_quiet: bool,
    ) -> Result<BuiltImage, Failure> {
        if let Some(namespace) = context.scope.name() {
            namespace.clone_into(&mut self.request.namespace);
        }
        let mut log = BuildLog::new(context, is_quiet);
        let notes = self.left_out();
        notes.iter().for_each(|note| log.line(note));
        let archives: Vec<Archive> = self.archive.into_iter().chain(self.directories).collect();
        let contents = describe(&archives);
        let has_archive = self.request.has_archive();
        let (agents, replies) = SshAgents::start(self.ssh).await?;
        let (writer, chunks) = pipe::writer();
        // Not a blocking task, which the runtime would wait for even if the daemon has stopped reading.
        let (report, mut packed) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            writer.run(|to| {
                if !has_archive {
                    return Ok(());
                }
                let written = Archive::write(&archives, to);
                // Reported first, because the error then also breaks the connection.
                written.map_err(|error| {
                    let kind = error.kind();
                    drop(report.send(error));
                    io::Error::from(kind)
                })
            })
        });
        let body = chunks.chain(replies);
        let built = match context.client.build(&self.request, body).await {
            Ok(events) => follow(context, events, &agents, &contents, &mut log).await,
            Err(error) => Err(interruption(error)),
        };
        let built = built.map_err(|mut failure| match packed.try_recv() {
            Ok(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                Failure::error(format!("cannot read {error}")).next(IGNORE_HINT)
            }
            _ => {
                log.print_kept();
                // A script of the build may have needed one of these files.
                if failure.exit == Exit::Error {
                    for note in &notes {
                        failure.message.push(&safe_format!("\n  {}", note));
                    }
                }
                failure
            }
        })?;
        let name = familiar_image(&built.reference);
        let id = short_id(built.id.trim_start_matches("sha256:"));
        log.line(&format!("Built {name} ({id})"));
        if !built.excluded_nodes.is_empty() {
            context.say(&format!(
                "warning: {name} is for {}/{}, so its tasks do not run on {}",
                built.platform.os,
                built.platform.architecture,
                built.excluded_nodes.join(", ")
            ));
        }
        Ok(built)
    }
}

fn describe(archives: &[Archive]) -> String {
    if archives.is_empty() {
        return String::new();
    }
    let files: usize = archives.iter().map(|it| it.files).sum();
    let bytes: u64 = archives.iter().map(|it| it.bytes).sum();
    let noun = if files == 1 { "file" } else { "files" };
    format!(" from {files} {noun} ({})", size_or_unknown(Some(bytes)))
}

const IGNORE_HINT: &str = "List what the build does not need in .dockerignore.";

async fn follow(
    context: &Context,
    mut events: BuildEvents,
    agents: &SshAgents,
    contents: &str,
    log: &mut BuildLog<'_>,
) -> Result<BuiltImage, Failure> {
    while let Some(event) = events.next().await.map_err(interruption)? {
        match event {
            BuildEvent::Started { node, name } => {
                log.line(&format!("Building {name} on {node}{contents}"));
            }
            BuildEvent::Output { line } => log.line(&line),
            BuildEvent::Warning { message } => context.say(&format!("warning: {message}")),
            BuildEvent::Heartbeat {} => agents.send_empty_line(),
            BuildEvent::SshRequest(request) => agents.answer(&request).await.map_err(|error| {
                Failure::error(format!("the SSH agent {} failed: {error}", request.agent))
                    .next("Check it with \"ssh-add -l\".")
            })?,
            BuildEvent::Built(image) => return Ok(image),
            BuildEvent::Failed { status, message } => {
                return Err(Failure::from(ClientError::Refused {
                    status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
                    code: None,
                    message,
                }));
            }
        }
    }
    let message = "the daemon closed the connection before the build had finished";
    Err(Failure::new(Exit::Unreachable, message).next(RETRY_HINT))
}

const RETRY_HINT: &str = "Run the command again. The finished steps of the build are cached.";

/// A lost connection cancels the build, so its outcome is known, unlike that of other writes.
fn interruption(error: ClientError) -> Failure {
    match error {
        ClientError::Broken { socket, source, .. } => Failure::from(ClientError::Broken {
            socket,
            may_have_happened: false,
            source,
        })
        .next(RETRY_HINT),
        error => error.into(),
    }
}

impl From<ContextError> for Failure {
    fn from(error: ContextError) -> Self {
        let failure = Self::usage(error.to_string());
        match error {
            ContextError::NoDirectory(_) | ContextError::Pattern { .. } => failure,
            ContextError::NoDockerfile(_) => failure.next(
                "Write a Dockerfile there, or name another one. Compose files are built by \"swarmr stack deploy --build STACK\".",
            ),
            ContextError::Unreadable { .. } | ContextError::TooLarge(_) => {
                failure.next(IGNORE_HINT)
            }
        }
    }
}
