//! Prints the output of a build on standard error.

use std::collections::VecDeque;

use crate::connect::context::Context;

/// How many lines a quiet build keeps, to print them if it fails.
const KEPT_LINES: usize = 50;

pub(super) struct BuildLog<'a> {
    context: &'a Context,
    is_quiet: bool,
    kept: VecDeque<String>,
}

impl<'a> BuildLog<'a> {
    pub(super) const fn new(context: &'a Context, is_quiet: bool) -> Self {
        Self {
            context,
            is_quiet,
            kept: VecDeque::new(),
        }
    }

    pub(super) fn line(&mut self, line: &str) {
        let line = without_terminal_codes(line);
        if !self.is_quiet {
            return self.context.say(&line);
        }
        if self.kept.len() == KEPT_LINES {
            self.kept.pop_front();
        }
        self.kept.push_back(line);
    }

    /// Prints the last lines that a quiet build has held back.
    pub(super) fn print_kept(&self) {
        self.kept.iter().for_each(|line| self.context.say(line));
    }
}

/// Removes colours and the earlier states of progress bars. They would otherwise be printed in
/// escaped form, like all other control characters.
fn without_terminal_codes(line: &str) -> String {
    let line = line.trim_end_matches('\r');
    let line = line.rsplit('\r').next().unwrap_or(line);
    let mut parts = line.split("\u{1b}[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it| (' '..='?').contains(&it));
        let after_command = rest.strip_prefix(|it| ('@'..='~').contains(&it));
        text.push_str(after_command.unwrap_or(rest));
    }
    text.replace('\t', "    ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_and_redrawn_text_are_removed() {
        for (line, expected) in [
            ("\u{1b}[1;31mERROR\u{1b}[0m:\tno", "ERROR:    no"),
            ("10%\r50%\r\u{1b}[Kdone\r", "done"),
            ("cut \u{1b}[3", "cut "),
        ] {
            assert_eq!(without_terminal_codes(line), expected);
        }
    }
}
