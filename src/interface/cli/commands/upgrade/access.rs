//! Sends the steps of an upgrade to a node: through a manager, or over SSH.

use std::time::Duration;

use swarmr_api_types::Created;
use swarmr_api_types::upgrade::{
    ArtifactFormat, CHUNK_BYTES, NodeInstallation, PreparedProgram, UpgradeArtifact, UpgradeOrder,
    UpgradeProgress, UpgradeReport, UpgradeStep,
};
use swarmr_client::api;
use swarmr_spec::NodeId;
use tokio_util::io::ReaderStream;

use crate::connect::context::Context;
use crate::host::artifact::{Artifact, Kind};
use crate::host::remote::{Shell, Staged};
use crate::output::failure::Failure;

/// Includes the transfer of an artifact from the manager to the node.
const WORK_DEADLINE: Duration = Duration::from_secs(900);

pub(super) enum Access<'a> {
    Api(NodeId),
    /// The copied program performs the steps, whatever the daemon's release is.
    Ssh {
        shell: &'a Shell,
        staged: Staged,
    },
}

impl Access<'_> {
    pub(super) async fn inspect(&self, context: &Context) -> Result<NodeInstallation, Failure> {
        match self.step(context, UpgradeStep::Inspect).await? {
            UpgradeReport::Installation(installation) => Ok(installation),
            other => Err(unexpected(&other)),
        }
    }

    /// Has the node try an artifact. `file` is uploaded if neither the node nor the manager has it.
    pub(super) async fn prepare(
        &self,
        context: &Context,
        artifact: UpgradeArtifact,
        file: Option<&Artifact>,
    ) -> Result<PreparedProgram, Failure> {
        let step = UpgradeStep::Prepare(artifact);
        let mut report = self.step(context, step).await?;
        if let (UpgradeReport::ArtifactMissing, Some(file)) = (&report, file) {
            upload(context, file, artifact).await?;
            report = self.step(context, step).await?;
        }
        match report {
            UpgradeReport::Prepared(program) => Ok(program),
            UpgradeReport::ArtifactMissing => Err(Failure::error(format!(
                "the node does not have the {} {}",
                artifact.format, artifact.digest
            ))),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn start(
        &self,
        context: &Context,
        order: UpgradeOrder,
    ) -> Result<(), Failure> {
        self.step(context, UpgradeStep::Start(order))
            .await
            .map(drop)
    }

    pub(super) async fn progress(
        &self,
        context: &Context,
    ) -> Result<Option<UpgradeProgress>, Failure> {
        match self.step(context, UpgradeStep::Progress).await? {
            UpgradeReport::Progress(progress) => Ok(progress),
            other => Err(unexpected(&other)),
        }
    }

    async fn step(&self, context: &Context, step: UpgradeStep) -> Result<UpgradeReport, Failure> {
        match self {
            Self::Api(node) => {
                let client = match step {
                    UpgradeStep::Progress => context.client.clone(),
                    _ => context.client.with_deadline(WORK_DEADLINE),
                };
                let node = node.to_string();
                Ok(client.call(api::nodes::upgrade(&node).json(&step)).await?)
            }
            Self::Ssh { shell, staged } => {
                let invalid = |error: serde_json::Error| {
                    Failure::error(format!("{}: {error}", shell.address))
                };
                let socket = shell.address.socket();
                let words = [
                    staged.program.as_str(),
                    "upgrade-host",
                    "step",
                    socket,
                    &staged.file,
                ];
                let input = serde_json::to_string(&step).map_err(invalid)?;
                serde_json::from_str(&shell.run(&words, &input).await?).map_err(invalid)
            }
        }
    }
}

/// Returns the name by which nodes know a file.
pub(super) fn identify(file: &Artifact) -> Result<UpgradeArtifact, Failure> {
    let digest = format!("sha256:{}", file.sha256).parse::<swarmr_spec::Digest>();
    Ok(UpgradeArtifact {
        digest: digest.map_err(|error| Failure::error(error.to_string()))?,
        format: format_of(file),
    })
}

pub(super) const fn format_of(file: &Artifact) -> ArtifactFormat {
    match file.kind {
        Kind::Program => ArtifactFormat::Program,
        Kind::Archive => ArtifactFormat::Archive,
        Kind::Deb => ArtifactFormat::Deb,
        Kind::Rpm => ArtifactFormat::Rpm,
    }
}

async fn upload(
    context: &Context,
    file: &Artifact,
    artifact: UpgradeArtifact,
) -> Result<(), Failure> {
    let name = file.path.display();
    context.say(&format!(
        "Uploading {name} ({} MiB)",
        file.size.div_ceil(1 << 20)
    ));
    let content = tokio::fs::File::open(&file.path).await;
    let content = content.map_err(|error| Failure::error(format!("{name}: {error}")))?;
    let digest = artifact.digest.to_string();
    let path = api::nodes::upload_artifact(&digest).target();
    let client = context.client.with_deadline(WORK_DEADLINE);
    let chunks = ReaderStream::with_capacity(content, CHUNK_BYTES);
    let uploaded = client.upload::<Created>(&path, chunks).await;
    uploaded
        .map(drop)
        .map_err(|error| Failure::from(error).about("the manager cannot relay the artifact"))
}

fn unexpected(report: &UpgradeReport) -> Failure {
    Failure::error(format!("unexpected response: {report:?}"))
}
