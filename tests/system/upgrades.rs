//! Upgrades of all daemons and their rollback, which no workload may notice.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::model::Violation;
use super::run::Run;

/// Three nodes copy and hash a large program, and restart twice.
const UPGRADE_LIMIT: Duration = Duration::from_secs(240);

impl Run {
    /// Restarts each daemon from a file of its own. Until then, all run the file that was built.
    pub(super) fn install_programs(&mut self) -> Result<()> {
        self.settle()?;
        for host in self.cluster.hosts.iter() {
            let installed = host.folder().join("bin/swarmr");
            let built = fs::canonicalize(&installed)?;
            if built != installed {
                fs::remove_file(&installed)?;
                fs::hard_link(&built, &installed)
                    .or_else(|_| fs::copy(&built, &installed).map(drop))?;
                host.stop_daemon()?;
                self.cluster.engine.start_daemon(host)?;
            }
        }
        // The next build differs by its symbols, and by one more byte in case it had none.
        let build =
            "strip -o next $(command -v swarmr) && echo >>next && sha256sum next >SHA256SUMS";
        self.cluster.run(build, UPGRADE_LIMIT)?.ok()?;
        self.settle()
    }

    /// Runs `swarmr upgrade`, which must succeed unless there is a fault.
    pub(super) fn upgrade(&mut self, argument: &str) -> Result<()> {
        let is_shared = |host: &testhosts::Host| host.folder().join("bin/swarmr").is_symlink();
        ensure!(
            !self.cluster.hosts.iter().any(is_shared),
            "InstallPrograms must come first"
        );
        // Transfers and slow clients lose their connections.
        self.is_undisturbed = false;
        let output =
            self.command_within(0, &format!("swarmr upgrade {argument}"), UPGRADE_LIMIT)?;
        if self.faults.is_empty() && !output.stdout.contains(" 3 nodes.") {
            return Err(Violation::Refused).context(output.to_string());
        }
        Ok(())
    }
}
