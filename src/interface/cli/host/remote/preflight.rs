//! Runs `swarmr check` on another host, with the program that is going to run there.

use serde::Deserialize;

use super::plan::HostPlan;
use super::shell::Shell;
use crate::output::failure::Failure;

/// Their warnings are about optional programs, or about what the plan or the daemon handles.
const QUIET_CHECKS: [&str; 4] = ["restic", "lego", "firewall", "sysctl net.ipv4.ip_forward"];

/// An entry in the output of `swarmr check --json`, which may come from another release.
#[derive(Debug, Deserialize)]
struct Finding {
    level: String,
    check: String,
    got: String,
    next: String,
}

/// Copies the plan's artifact to the host, and checks the host. `arguments` are quoted. Returns the
/// warnings.
pub(crate) async fn run(
    shell: &Shell,
    plan: &HostPlan,
    arguments: &str,
) -> Result<Vec<String>, Failure> {
    let program = match &plan.artifact {
        Some(artifact) => shell.upload(artifact).await?.program,
        None => "swarmr".to_owned(),
    };
    let script = format!("{program} check --json {arguments}");
    let output = shell.try_script(&script, "").await?;
    let Ok(findings) = serde_json::from_str::<Vec<Finding>>(&output.stdout) else {
        let what = "swarmr does not run there; name a build for that system with --artifact";
        return Err(shell.failure(what, &output));
    };
    let mut warnings = Vec::new();
    let mut failures = Vec::new();
    for finding in findings {
        let check = finding.check.as_str();
        let text = format!("{check}: {}; {}", finding.got, finding.next);
        let text = text.trim_end_matches([';', ' ']);
        let is_resolved = plan.resolved_checks.iter().any(|it| check.starts_with(it));
        match finding.level.as_str() {
            "failed" if !is_resolved => {
                failures.push(Failure::error(format!("{}: {text}", shell.address)));
            }
            "warning" if !QUIET_CHECKS.contains(&check) => warnings.push(text.to_owned()),
            _ => {}
        }
    }
    Failure::join(failures).map(|()| warnings)
}
