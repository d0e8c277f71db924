//! Reports the changes to a stack, either as they are applied or as a dry run.

use std::{fmt, io};

/// Receives the progress of a deployment.
pub trait Reporter: fmt::Debug + Send + Sync {
    /// Reports a change before it is applied. An error aborts the deployment.
    fn report_change(&self, line: &str) -> io::Result<()>;

    /// Reports a warning or a notice.
    fn say(&self, text: &str);
}

/// Whether changes are applied or only reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeployMode {
    Apply,
    DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Create,
    Update,
    Remove,
}

/// Reports and counts changes.
#[derive(Debug)]
pub struct ChangeLog<'a> {
    reporter: &'a dyn Reporter,
    pub mode: DeployMode,
    quiet: bool,
    pub changes: usize,
}

impl<'a> ChangeLog<'a> {
    pub const fn new(reporter: &'a dyn Reporter, mode: DeployMode, quiet: bool) -> Self {
        Self {
            reporter,
            mode,
            quiet,
            changes: 0,
        }
    }

    /// Reports the next change. Returns whether the caller should apply it.
    pub fn begin(&mut self, verb: Verb, what: &str, detail: &str) -> io::Result<bool> {
        self.changes += 1;
        if !self.quiet {
            self.reporter
                .report_change(&line(self.mode, verb, what, detail))?;
        }
        Ok(self.mode == DeployMode::Apply)
    }

    pub fn say(&self, text: &str) {
        self.reporter.say(text);
    }

    /// Like [`Self::say`], for what is no warning.
    pub(super) fn note(&self, text: &str) {
        if !self.quiet {
            self.say(text);
        }
    }
}

/// Formats a change as Docker does (`Creating service s_web`), or as `+ service s_web` in a dry run.
fn line(mode: DeployMode, verb: Verb, what: &str, detail: &str) -> String {
    let verb = match (mode, verb) {
        (DeployMode::Apply, Verb::Create) => "Creating",
        (DeployMode::Apply, Verb::Update) => "Updating",
        (DeployMode::Apply, Verb::Remove) => "Removing",
        (DeployMode::DryRun, Verb::Create) => "+",
        (DeployMode::DryRun, Verb::Update) => "~",
        (DeployMode::DryRun, Verb::Remove) => "-",
    };
    let colon = if detail.is_empty() { "" } else { ": " };
    format!("{verb} {what}{colon}{detail}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_use_docker_wording() {
        let created = line(DeployMode::Apply, Verb::Create, "network s_default", "");
        assert_eq!(created, "Creating network s_default\n");
        let text = line(
            DeployMode::DryRun,
            Verb::Update,
            "service s_web",
            "image a to b",
        );
        assert_eq!(text, "~ service s_web: image a to b\n");
    }
}
