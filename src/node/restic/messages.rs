//! restic's standard error, from which the cause of a failure is derived.
//!
//! The exit code is of little use: before version 0.17 it is 1 for almost everything, and restic
//! retries most errors for 15 minutes before it exits at all.

use std::time::Duration;

use serde::Deserialize;

use crate::error::{ErrorKind, Failure};

const LINES_MAX: usize = 3;
const LINE_CHARS_MAX: usize = 240;
const RETRY_MARKER: &str = " returned error, retrying after ";
const FILE_ERROR_PREFIX: &str = "ignoring error for ";
/// The line that follows it is the location, which the error has already.
const LOCATION_QUESTION: &str = "Is there a repository at the following location?";
const NO_BUCKET: &str = "bucket does not exist";

/// Phrases in lower case, and what they mean. The first kind that matches counts. Each has a space,
/// so that the name of a volume cannot match.
const PHRASES: &[(ErrorKind, &[&str])] = &[
    (ErrorKind::WrongPassword, &["wrong password or no key"]),
    (ErrorKind::Locked, &["is already locked"]),
    (
        ErrorKind::Full,
        &[
            "no space left",
            "quota exceeded",
            "minimum free drive threshold",
            "storage cap exceeded",
        ],
    ),
    (
        ErrorKind::Untrusted,
        &["x509: ", "host key verification failed"],
    ),
    (
        ErrorKind::Denied,
        &[
            "access denied",
            "permission denied",
            "signature we calculated",
            "access key id",
        ],
    ),
    (
        ErrorKind::Unreachable,
        &[
            "dial tcp",
            "connection refused",
            "connection reset",
            "connection lost",
            "connection closed",
            "timed out",
            " timeout",
            "no route to host",
            "network is unreachable",
            "could not resolve hostname",
        ],
    ),
    (ErrorKind::Damaged, &["repository contains errors"]),
];

/// Lines that add nothing to an error.
const NOISE: &[&str] = &[
    "the `unlock` command",
    "storage ID",
    "signal interrupt received",
    "warning: running prune without a cache",
];

/// A line that restic writes with `--json`.
#[derive(Deserialize)]
#[serde(tag = "message_type", rename_all = "snake_case")]
enum JsonLine {
    Error { item: String },
    ExitError { message: String },
}

/// An operation on the destination that restic is about to repeat.
#[derive(Debug)]
pub(crate) struct Retry {
    /// It doubles with every attempt, so it shows for how long the operation has been failing.
    pub(crate) delay: Duration,
    pub(crate) failure: Failure,
}

impl Retry {
    /// Whether further attempts would fail too.
    pub(crate) const fn is_futile(&self) -> bool {
        matches!(
            self.failure.kind,
            ErrorKind::Denied | ErrorKind::Untrusted | ErrorKind::Full | ErrorKind::NoRepository
        )
    }
}

/// A bounded summary of what restic has written.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    /// The first lines, and the last one.
    lines: Vec<String>,
    kind: Option<ErrorKind>,
    expects_location: bool,
}

impl Messages {
    /// Adds a line, and returns the retry that it announces.
    pub(crate) fn add(&mut self, line: &str) -> Option<Retry> {
        let line = line.trim().trim_start_matches("\u{1b}[2K");
        match serde_json::from_str(line) {
            // The names of files must not decide the kind.
            Ok(JsonLine::Error { item }) => self.keep(&format!("cannot read {item}")),
            Ok(JsonLine::ExitError { message }) => {
                message.lines().for_each(|line| self.add_text(line));
            }
            Err(_) => match line.strip_prefix(FILE_ERROR_PREFIX) {
                Some(error) => self.keep(error),
                None if line.contains(RETRY_MARKER) => return parse_retry(line),
                None => self.add_text(line),
            },
        }
        None
    }

    fn add_text(&mut self, line: &str) {
        let is_location = self.expects_location;
        self.expects_location = line == LOCATION_QUESTION;
        if is_location || self.expects_location {
            return;
        }
        if line.is_empty() || NOISE.iter().any(|noise| line.starts_with(noise)) {
            return;
        }
        self.kind = self.kind.or_else(|| classify(line));
        self.keep(line.trim_start_matches("Fatal: "));
    }

    fn keep(&mut self, line: &str) {
        let line = shorten(line);
        if !self.lines.contains(&line) {
            self.lines.truncate(LINES_MAX - 1);
            self.lines.push(line);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Returns the cause of an exit with an error.
    pub(crate) fn failure(&self) -> Failure {
        match self.kind.unwrap_or(ErrorKind::Other) {
            kind @ (ErrorKind::WrongPassword | ErrorKind::NoRepository) => Failure::new(kind, ""),
            kind => Failure::new(kind, self.lines.join("; ")),
        }
    }
}

fn classify(line: &str) -> Option<ErrorKind> {
    let line = line.to_lowercase();
    let is_missing = line.contains("does not exist") || line.contains("no such file");
    let known = PHRASES
        .iter()
        .find(|(_, phrases)| phrases.iter().any(|phrase| line.contains(phrase)));
    match known {
        Some((kind, _)) => Some(*kind),
        None if line.contains(NO_BUCKET) => Some(ErrorKind::NoRepository),
        None if is_missing && line.contains("unable to open config file") => {
            Some(ErrorKind::NoRepository)
        }
        None => None,
    }
}

/// Parses `Stat(<config/>) returned error, retrying after 1.2s: REASON`.
fn parse_retry(line: &str) -> Option<Retry> {
    let (_, rest) = line.split_once(RETRY_MARKER)?;
    let (delay, reason) = rest.split_once(": ")?;
    let delay = swarmr_spec::parse::duration(delay).ok()?;
    Some(Retry {
        delay: delay.to_std(),
        failure: Failure::new(
            classify(reason).unwrap_or(ErrorKind::Other),
            shorten(reason),
        ),
    })
}

/// Cuts a line after a whole word, and removes its control characters.
fn shorten(line: &str) -> String {
    let mut short = String::new();
    for word in line.split(|char: char| char.is_whitespace() || char.is_control()) {
        if short.len() + word.len() > LINE_CHARS_MAX {
            short.push_str("...");
            break;
        }
        if !word.is_empty() {
            short.push_str(word);
            short.push(' ');
        }
    }
    short.trim_end().to_owned()
}
