//! The builds of `--engine fake`, which run nothing and store no image.
//!
//! The output lists the context's entries, the arguments and the IDs of the secrets. The image's ID
//! is a digest of the context and the parameters. The build fails if the Dockerfile is missing or has
//! the line `RUN false`, and never ends if it has the line `RUN sleep infinity`.

use std::collections::BTreeMap;
use std::io::{self, Read as _};

use sha2::{Digest as _, Sha256};
use swarmr_api_types::build::BuildRequest;
use swarmr_http_server::error::ApiError;
use swarmr_spec::Digest;
use swarmr_spec::service::Platform;

use super::{BuildContext, EventSender, Image, failed};

/// The archive is held in memory.
const MAX_ARCHIVE_BYTES: usize = 64 << 20;

pub(super) async fn build(
    request: &BuildRequest,
    mut context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let mut archive = Vec::new();
    while let Some(chunk) = context.next_chunk().await? {
        archive.extend_from_slice(&chunk);
        if archive.len() > MAX_ARCHIVE_BYTES {
            return Err(failed("the context is too large for the fake engine"));
        }
    }
    let files = unpack(&archive);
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
    let path = match request.dockerfile.as_str() {
        "" => "Dockerfile",
        path => path,
    };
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

/// Returns the content of each entry by its path.
fn unpack(archive: &[u8]) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut archive = tar::Archive::new(archive);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        // A sparse file is larger than its archive, so only regular files are read.
        let mut content = Vec::new();
        if entry.header().entry_type().is_file() {
            entry.read_to_end(&mut content)?;
        }
        files.insert(path.trim_start_matches("./").to_owned(), content);
    }
    Ok(files)
}
