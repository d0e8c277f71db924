//! The test images, built without a registry.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::output::Output;

/// A web server that responds with `version=1 host=… client=… server=…` on port 80. On `/slow` it
/// responds after two seconds.
pub const IMAGE_WEB_1: &str = "web:1";
/// The next version of the web server.
pub const IMAGE_WEB_2: &str = "web:2";
/// A version that exits immediately with code 1.
pub const IMAGE_BROKEN: &str = "web:broken";
/// A shell with `getent`, `wget` and `nc`, which does nothing by itself.
pub const IMAGE_TOOLS: &str = "tools:latest";

/// Returns the path of a tar file with all images, building it if it does not exist yet.
pub fn image_archive() -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/build-images");
    let path = Output::of(&mut Command::new(&script))
        .and_then(Output::ok)
        .with_context(|| format!("build images with {}", script.display()))?;
    let path = PathBuf::from(path);
    ensure!(
        path.is_file(),
        "{} printed {}, which does not exist",
        script.display(),
        path.display()
    );
    Ok(path)
}
