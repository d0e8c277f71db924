//! Lets `scripts/test client` run tests with the program that lacks the daemon.

use std::path::{Path, PathBuf};

use anyhow::Result;
use testhosts::Host;

/// Installs `SWARMR_TEST_CLIENT`, if that is set, with `program` as its release's file for Linux hosts.
pub(super) fn install(host: &Host, program: &Path) -> Result<Option<PathBuf>> {
    let Ok(client) = std::env::var("SWARMR_TEST_CLIENT") else {
        return Ok(None);
    };
    let program = program.display();
    host.sh(&format!(
        "install -D '{client}' ~/.local/bin/swarmr && mkdir -p ~/.local/share/swarmr && cd $_ && \
         ln -s '{program}' swarmr-linux-test && sha256sum swarmr-* >SHA256SUMS"
    ))?
    .ok()?;
    Ok(Some(host.folder().join("home/.local/bin/swarmr")))
}

/// Also makes it the host's `swarmr` command.
pub(super) fn use_on(host: &Host) -> Result<()> {
    let client = install(host, Path::new(env!("CARGO_BIN_EXE_swarmr")))?;
    client.map_or(Ok(()), |client| host.replace_program(&client))
}
