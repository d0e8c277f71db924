//! The builds of `--engine fake`, which run nothing and store no image.
//!
//! The output lists the context's entries, the arguments and the IDs of the secrets. The image's ID
//! is a digest of the context and the parameters. The build fails if the Dockerfile is missing or has
//! the line `RUN false`, and never ends if it has the line `RUN sleep infinity`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use swarmr_api_types::build::BuildRequest;
use swarmr_http_server::error::ApiError;
use swarmr_spec::Digest;
use swarmr_spec::service::Platform;

use super::files::Kind;
use super::sources::{self, Sources};
use super::{BuildContext, BuildJob, EventSender, Image, failed};

/// The files are held in memory.
const MAX_CONTENT_BYTES: u64 = 64 << 20;

pub(super) async fn build(
    job: Arc<BuildJob>,
    context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let build = |sources| build_sources(&job.request, sources, events);
    sources::receive(job.clone(), context, std::env::temp_dir(), build).await
}

async fn build_sources(
    request: &BuildRequest,
    sources: Sources,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let files = read_all(sources).await;
    let files = files.map_err(|error| failed(format!("cannot read the context: {error}")))?;
    for path in files.keys() {
        events.output(format!("context: {path}")).await;
    }
    for (name, value) in &request.args {
        events.output(format!("arg: {name}={value}")).await;
    }
    for id in request.secrets.keys() {
        events.output(format!("secret: {id}")).await;
    }
    if request.git_url.is_empty() {
        run_dockerfile(request, &files).await?;
    }

    let mut digest = Sha256::new();
    for (path, content) in &files {
        digest.update(format!("{path:?} {}", content.len()));
        digest.update(content);
    }
    let texts = [
        &request.dockerfile,
        &request.git_url,
        &request.target,
        &request.platform,
    ];
    digest.update(format!("{texts:?} {:?} {:?}", request.args, request.labels));
    digest.update(format!("{:?} {:?}", request.bases, request.contexts));
    let platform = request.parsed_platform().unwrap_or_else(|| Platform {
        architecture: "amd64".to_owned(),
        os: "linux".to_owned(),
    });
    Ok(Image {
        id: Digest::from_bytes(digest.finalize().into()),
        platform,
    })
}

async fn run_dockerfile(
    request: &BuildRequest,
    files: &BTreeMap<String, Vec<u8>>,
) -> Result<(), ApiError> {
    let path = request.dockerfile_path();
    let missing = || failed(format!("failed to read dockerfile: no such file {path}"));
    let dockerfile = String::from_utf8_lossy(files.get(path).ok_or_else(missing)?);
    for line in dockerfile.lines() {
        match line.trim() {
            "RUN false" => return Err(failed("process \"false\" failed: exit code: 1")),
            "RUN sleep infinity" => std::future::pending::<()>().await,
            _ => {}
        }
    }
    Ok(())
}

/// Returns the content of each entry by its path, which starts with `NAME:` in an additional context.
async fn read_all(sources: Sources) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut trees = vec![(String::new(), sources.context)];
    for (name, tree) in sources.directories {
        trees.push((format!("{name}:"), tree));
    }
    let mut files = BTreeMap::new();
    let mut total = 0;
    for (prefix, tree) in trees {
        for (path, entry) in tree.0 {
            let mut bytes = Vec::new();
            if let Kind::File(content) = entry.kind {
                total += content.size();
                if total > MAX_CONTENT_BYTES {
                    return Err(io::Error::other("it is too large for the fake engine"));
                }
                bytes = content.read(0, MAX_CONTENT_BYTES).await?;
            }
            files.insert(format!("{prefix}{}", path.display()), bytes);
        }
    }
    Ok(files)
}
