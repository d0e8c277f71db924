//! Programs from Debian packages and conda-forge that tests run without installing them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::output::Output;

/// Returns the directory with a package's files, fetching it if necessary.
pub fn unpack_package(package: &str) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/unpack");
    let folder = Output::of(Command::new(&script).arg(package)).and_then(Output::ok);
    let folder = folder.with_context(|| format!("unpack {package}"))?;
    Ok(folder.into())
}

/// Returns the path of a program that `scripts/tool` pins, fetching it if necessary.
pub fn tool(name: &str) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/tool");
    let folder = Output::of(Command::new(&script).arg(name)).and_then(Output::ok);
    let folder = folder.with_context(|| format!("install {name}"))?;
    Ok(Path::new(&folder).join(name))
}
