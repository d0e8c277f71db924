//! What is done to a stack, told while it is done or instead of doing it.

use std::{fmt, io};

/// Who hears of it.
pub trait Audience: fmt::Debug + Send + Sync {
    /// A change, before it is made. An error ends the work.
    fn hear(&self, line: &str) -> io::Result<()>;

    /// What is worth knowing besides.
    fn say(&self, text: &str);
}

/// Whether changes are made or only told.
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

/// Tells of each change, and remembers whether there was one.
#[derive(Debug)]
pub struct Journal<'a> {
    audience: &'a dyn Audience,
    pub doing: Doing,
    quiet: bool,
    pub changes: usize,
}

impl<'a> Journal<'a> {
    pub const fn new(audience: &'a dyn Audience, doing: Doing, quiet: bool) -> Self {
        Self {
            audience,
            doing,
            quiet,
            changes: 0,
        }
    }

    /// Says what comes next; whether it is to be done.
    pub fn begin(&mut self, verb: Verb, what: &str, detail: &str) -> io::Result<bool> {
        self.changes += 1;
        if !self.quiet {
            self.audience.hear(&line(self.doing, verb, what, detail))?;
        }
        Ok(self.doing == Doing::Make)
    }

    pub fn say(&self, text: &str) {
        self.audience.say(text);
    }
}

/// `Creating service s_web` as Docker says it, or `+ service s_web`.
fn line(doing: Doing, verb: Verb, what: &str, detail: &str) -> String {
    let verb = match (doing, verb) {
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
