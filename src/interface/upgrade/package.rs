//! Debian and RPM packages, through the host's own tools.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarmr_protocol::upgrade::ArtifactFormat;

use crate::tool;

const QUERY_DEADLINE: Duration = Duration::from_secs(60);
/// Includes the wait for another package manager, and the download of new dependencies.
const INSTALL_DEADLINE: Duration = Duration::from_secs(600);

/// Returns the format of the package that owns a file, if one does.
pub(crate) async fn owner(file: &Path) -> Result<Option<ArtifactFormat>> {
    for (format, program, query) in [
        (ArtifactFormat::Deb, "dpkg-query", "--search"),
        (ArtifactFormat::Rpm, "rpm", "-qf"),
    ] {
        let output = tool::command(program).arg(query).arg(file).output();
        let output = tokio::time::timeout(QUERY_DEADLINE, output).await;
        let output = output.with_context(|| format!("{program} {query} does not finish"))?;
        // A host lacks at least one of the programs.
        if output.is_ok_and(|output| output.status.success()) {
            return Ok(Some(format));
        }
    }
    Ok(None)
}

/// Writes a package's files to `contents`, as a tar file. It may be compressed with gzip.
pub(crate) async fn write_contents(
    format: ArtifactFormat,
    package: &Path,
    contents: &Path,
) -> Result<()> {
    let mut command;
    if format == ArtifactFormat::Deb {
        command = tool::command("dpkg-deb");
        command.arg("--fsys-tarfile").arg(package);
    } else {
        command = tool::command("rpm2archive");
        command.arg("-").stdin(File::open(package)?);
    }
    command.stdout(File::create_new(contents)?);
    let written = tool::run(&mut command, QUERY_DEADLINE).await;
    written
        .map(drop)
        .with_context(|| format!("cannot unpack the {format}"))
}

/// Installs a package, whatever the installed version is. Its scripts may restart the daemon.
pub(crate) async fn install(format: ArtifactFormat, package: &Path) -> Result<()> {
    if format == ArtifactFormat::Rpm {
        let mut rpm = tool::command("rpm");
        rpm.args(["--upgrade", "--force"]).arg(package);
        return tool::run(&mut rpm, INSTALL_DEADLINE).await.map(drop);
    }
    // apt recognizes a file by its extension.
    let named = package.with_extension("deb");
    if !named.exists() {
        fs::hard_link(package, &named)
            .with_context(|| format!("cannot create {}", named.display()))?;
    }
    let mut apt = tool::command("apt-get");
    apt.args([
        "install",
        "--yes",
        "--quiet",
        "--reinstall",
        "--allow-downgrades",
    ])
    .args(["--no-remove", "--no-install-recommends"])
    .args(["-o", "DPkg::Lock::Timeout=120"])
    .arg(&named)
    .env("DEBIAN_FRONTEND", "noninteractive")
    // Ubuntu would otherwise restart other services, such as the engine.
    .env("NEEDRESTART_SUSPEND", "1");
    tool::run(&mut apt, INSTALL_DEADLINE).await.map(drop)
}
