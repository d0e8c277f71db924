//! One build: checks its inputs, uploads its context, and follows its output.

use std::io;
use std::path::Path;

use hyper::StatusCode;
use swarmr_api_types::build::{
    BuildEvent, BuildRequest, BuildSecret, BuiltImage, MAX_SECRET_BYTES,
};
use swarmr_client::{BuildEvents, ClientError};
use swarmr_compose::{BuildOptions, Dockerfile, PinnedImage, is_remote_context};

use super::archive::{Archive, ContextError};
use super::log::BuildLog;
use crate::commands::pipe;
use crate::connect::context::Context;
use crate::connect::login;
use crate::output::failure::{Exit, Failure};
use crate::output::{familiar_image, short_id, size_or_unknown};

/// A build whose local inputs have been found.
#[derive(Debug)]
pub(crate) struct BuildJob {
    request: BuildRequest,
    /// `None` if the node fetches the context.
    archive: Option<Archive>,
}

impl BuildJob {
    /// Prepares a build of the image `name`, without contacting the cluster.
    pub(crate) fn new(name: &str, options: &BuildOptions) -> Result<Self, Failure> {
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
            let scanned = Archive::scan(Path::new(&options.context), &options.dockerfile)?;
            request.dockerfile.clone_from(&scanned.dockerfile_name);
            archive = Some(scanned);
        }
        Ok(Self { request, archive })
    }

    /// Adds the client's credentials for the registries from which the build may pull.
    pub(crate) async fn add_registry_auth(&mut self) -> Result<(), Failure> {
        let dockerfile = self.archive.as_ref().map(|it| &it.dockerfile);
        let dockerfile = dockerfile.map(|bytes| String::from_utf8_lossy(bytes));
        for registry in login::registries()? {
            let may_be_used = registry == "docker.io"
                || dockerfile.as_ref().is_none_or(|it| it.contains(&registry))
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
    ) -> Result<PinnedImage, Failure> {
        if let Some(namespace) = context.scope.name() {
            namespace.clone_into(&mut self.request.namespace);
        }
        let mut log = BuildLog::new(context, is_quiet);
        let contents = self.archive.as_ref().map_or_else(String::new, |archive| {
            let noun = if archive.files == 1 { "file" } else { "files" };
            let size = size_or_unknown(Some(archive.bytes));
            format!(" from {} {noun} ({size})", archive.files)
        });
        let (writer, chunks) = pipe::writer();
        let archive = self.archive;
        // Not a blocking task, which the runtime would wait for even if the daemon has stopped reading.
        let (report, mut packed) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            writer.run(|to| {
                let written = archive.map_or(Ok(()), |it| it.write(to));
                // Reported first, because the error then also breaks the connection.
                written.map_err(|error| {
                    let kind = error.kind();
                    drop(report.send(error));
                    io::Error::from(kind)
                })
            })
        });
        let built = match context.client.build(&self.request, chunks).await {
            Ok(events) => follow(context, events, &contents, &mut log).await,
            Err(error) => Err(refusal(error)),
        };
        let built = built.map_err(|failure| match packed.try_recv() {
            Ok(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                Failure::error(format!("cannot read {error}")).next(IGNORE_HINT)
            }
            _ => {
                log.print_kept();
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
        Ok(PinnedImage {
            reference: built.reference,
            platform: built.platform,
        })
    }
}

const IGNORE_HINT: &str = "List what the build does not need in .dockerignore.";

async fn follow(
    context: &Context,
    mut events: BuildEvents,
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
            BuildEvent::Heartbeat {} => {}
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

fn refusal(error: ClientError) -> Failure {
    match &error {
        ClientError::Refused {
            status: StatusCode::NOT_FOUND,
            message,
            ..
        } if message.contains("page not found") => {
            Failure::error("this daemon is too old to build images")
                .next("Upgrade it. \"swarmr version\" shows its version.")
        }
        _ => interruption(error),
    }
}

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
