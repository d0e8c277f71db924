//! Reports the changes to a stack, either as they are applied or as a dry run.

use std::{fmt, io};

/// Receives the progress of a deployment.
pub trait Audience: fmt::Debug + Send + Sync {
    /// Reports a change before it is applied. An error aborts the deployment.
    fn hear(&self, line: &str) -> io::Result<()>;

    /// Reports a warning or a notice.
    fn say(&self, text: &str);
}

/// Whether changes are applied or only reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doing {
    Make,
    Tell,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Create,
    Update,
    Remove,
}

/// Reports and counts changes.
#[derive(Debug)]
pub struct Journal<'a> {
    reporter: &'a dyn Audience,
    pub mode: Doing,
    quiet: bool,
    pub changes: usize,
}

impl<'a> Journal<'a> {
    pub const fn new(reporter: &'a dyn Audience, mode: Doing, quiet: bool) -> Self {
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
            self.reporter.hear(&line(self.mode, verb, what, detail))?;
        }
        Ok(self.mode == Doing::Make)
    }

    pub fn say(&self, text: &str) {
        self.reporter.say(text);
    }
}

/// Formats a change as Docker does (`Creating service s_web`), or as `+ service s_web` in a dry run.
fn line(mode: Doing, verb: Verb, what: &str, detail: &str) -> String {
    let verb = match (mode, verb) {
        (Doing::Make, Verb::Create) => "Creating",
        (Doing::Make, Verb::Update) => "Updating",
        (Doing::Make, Verb::Remove) => "Removing",
        (Doing::Tell, Verb::Create) => "+",
        (Doing::Tell, Verb::Update) => "~",
        (Doing::Tell, Verb::Remove) => "-",
    };
    let colon = if detail.is_empty() { "" } else { ": " };
    format!("{verb} {what}{colon}{detail}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_told_as_docker_tells_them() {
        let made = line(Doing::Make, Verb::Create, "network s_default", "");
        assert_eq!(made, "Creating network s_default\n");
        let told = line(Doing::Tell, Verb::Update, "service s_web", "image a to b");
        assert_eq!(told, "~ service s_web: image a to b\n");
    }
}
