//! Builds an image with the engine's BuildKit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{maybe_done, try_join};
use swarmr_api_types::build::BuildEvent;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::ApiError;
use swarmr_io::protobuf::{Message, bytes_field, integer_field};
use swarmr_spec::Digest;
use tokio::time::timeout;

use super::frontend::Frontend;
use super::grpc::{self, CallError, Control};
use super::memory::MemoryGuard;
use super::session::{Services, Session};
use super::sources::{self, Sources};
use super::ssh::SshRelay;
use super::{BuildContext, BuildJob, EventSender, Progress, failed, images, parse_id};

/// Deadline for the rest of the output, once the result is known.
const OUTPUT_DEADLINE: Duration = Duration::from_secs(30);
/// The starts of BuildKit's errors that describe its internals instead of the cause.
const ERROR_PREFIXES: [&str; 4] = [
    "failed to solve with frontend dockerfile.v0: ",
    "failed to create LLB definition: ",
    "failed to build LLB: ",
    "failed to load LLB: ",
];

/// The numbers of the fields in `SolveRequest`, `SolveResponse` and their parts.
mod field {
    pub(super) const ID: u64 = 1;
    pub(super) const ONLY_EXPORTER: u64 = 3;
    pub(super) const SESSION: u64 = 5;
    pub(super) const FRONTEND: u64 = 6;
    pub(super) const FRONTEND_OPTIONS: u64 = 7;
    pub(super) const CACHE: u64 = 8;
    pub(super) const INTERNAL: u64 = 11;
    pub(super) const SOURCE_POLICY: u64 = 12;
    pub(super) const EXPORTERS: u64 = 13;

    pub(super) const CACHE_EXPORTERS: u64 = 4;
    pub(super) const EXPORTER_TYPE: u64 = 1;
    pub(super) const RESULTS: u64 = 1;
    pub(super) const KEY: u64 = 1;
    pub(super) const VALUE: u64 = 2;
}

pub(super) struct BuildKit<'a> {
    pub(super) engine: &'a Engine,
    pub(super) control: Control,
    pub(super) job: &'a Arc<BuildJob>,
    pub(super) events: &'a EventSender,
}

impl BuildKit<'_> {
    pub(super) async fn build(&self, context: BuildContext) -> Result<Digest, ApiError> {
        let root = match self.engine.last_root() {
            Some(root) => root,
            None => self.read_root().await?,
        };
        let build = |sources| self.build_sources(sources, &root);
        sources::receive(self.job.clone(), context, root.join("tmp"), build).await
    }

    /// Returns the engine's data directory. This is slow, because the engine runs several programs to
    /// report their versions too.
    async fn read_root(&self) -> Result<Arc<PathBuf>, ApiError> {
        let info = images::get(self.engine, "/info").await?;
        let root = info["DockerRootDir"].as_str().unwrap_or("/var/lib/docker");
        let root = Arc::new(PathBuf::from(root));
        self.engine.set_last_root(root.clone());
        Ok(root)
    }

    /// Guards the steps under `last_root` at once, and follows the directory if it has moved.
    async fn guard_memory(&self, last_root: &Path) -> Result<MemoryGuard, ApiError> {
        let guard = MemoryGuard::start(last_root);
        let root = self.read_root().await?;
        if root.as_path() == last_root {
            return Ok(guard);
        }
        Ok(MemoryGuard::start(&root))
    }

    async fn build_sources(&self, sources: Sources, root: &Path) -> Result<Digest, ApiError> {
        let engine = self.engine;
        let frontend =
            Frontend::prepare(engine, self.job, sources.context, sources.directories).await?;
        let services = Services {
            job: self.job.clone(),
            directories: frontend.directories,
            ssh: SshRelay::new(self.events.clone(), sources.ssh_replies),
        };
        let session = Session::open(engine, &self.control, services).await?;
        let mut request = solve_request(session.id(), &frontend.options);
        if let Some(policy) = &frontend.source_policy {
            request.extend(bytes_field(field::SOURCE_POLICY, policy));
        }
        let solving = self.solve(session.id(), request).map(Ok);
        let (guard, result) = try_join(self.guard_memory(root), solving).await?;
        let memory = guard.finish().await;
        if let Some(message) = memory.warning() {
            self.events.send(BuildEvent::Warning { message }).await;
        }
        match result {
            Ok(id) => parse_id(engine, &id),
            Err(CallError::Failed(error)) => Err(failed(memory.explain(explain(&error)))),
            Err(error) => Err(engine.broken(error).into()),
        }
    }

    /// Runs the build, and returns the image's ID.
    async fn solve(&self, id: &str, request: Vec<u8>) -> Result<String, CallError> {
        let mut solved = pin!(self.control.unary("Solve", request));
        let mut output = pin!(maybe_done(self.pass_output(id)));
        let response = tokio::select! {
            biased;
            response = &mut solved => response,
            () = &mut output => solved.await,
        };
        // Output that is lost does not affect the image.
        let _ = timeout(OUTPUT_DEADLINE, output).await;
        let response = response?;
        let response = Message::decode(&response).ok_or(CallError::Malformed)?;
        let mut results = response
            .repeated(field::RESULTS)
            .filter_map(Message::decode);
        let image = results.find(|it| it.text(field::KEY) == "containerimage.digest");
        Ok(image.ok_or(CallError::Malformed)?.text(field::VALUE))
    }

    async fn pass_output(&self, id: &str) -> Result<(), CallError> {
        let request = grpc::single(bytes_field(field::ID, id.as_bytes()));
        let mut statuses = self.control.call("Status", &[], request).await?;
        let mut progress = Progress::default();
        while let Ok(Some(status)) = statuses.next().await {
            progress.add_status(&status);
            self.events.send_all(progress.take_events()).await;
        }
        self.events.send_all(progress.finish()).await;
        Ok(())
    }
}

/// The build has the ID of its session. It has no tag, so that a build that fails moves none.
fn solve_request(id: &str, options: &BTreeMap<String, String>) -> Vec<u8> {
    let exporter = |kind: &str| bytes_field(field::EXPORTER_TYPE, kind.as_bytes());
    let inline_cache = options.get("build-arg:BUILDKIT_INLINE_CACHE");
    let mut cache = Vec::new();
    if inline_cache.is_some_and(|it| it == "1" || it.eq_ignore_ascii_case("true")) {
        cache = bytes_field(field::CACHE_EXPORTERS, &exporter("inline"));
    }
    let mut fields = vec![
        bytes_field(field::ID, id.as_bytes()),
        bytes_field(field::SESSION, id.as_bytes()),
        bytes_field(field::FRONTEND, b"dockerfile.v0"),
        // Older engines read the first of these, and newer ones the second.
        bytes_field(field::ONLY_EXPORTER, b"moby"),
        bytes_field(field::EXPORTERS, &exporter("moby")),
        bytes_field(field::CACHE, &cache),
        // BuildKit would write the build to its own history before it answers, in many synced steps.
        integer_field(field::INTERNAL, 1),
    ];
    for (name, value) in options {
        let mut option = bytes_field(field::KEY, name.as_bytes());
        option.extend(bytes_field(field::VALUE, value.as_bytes()));
        fields.push(bytes_field(field::FRONTEND_OPTIONS, &option));
    }
    fields.concat()
}

fn explain(mut error: &str) -> String {
    for prefix in ERROR_PREFIXES {
        error = error.strip_prefix(prefix).unwrap_or(error);
    }
    if error.ends_with("subdir not supported yet") {
        return "this engine cannot build a subdirectory of a Git repository: upgrade it to Docker \
                23 or later, or build from a checkout"
            .to_owned();
    }
    if error.ends_with("string field contains invalid UTF-8") {
        return "the context has a file name that is not UTF-8, which this engine refuses: rename the \
                file, or list it in .dockerignore"
            .to_owned();
    }
    error.to_owned()
}
