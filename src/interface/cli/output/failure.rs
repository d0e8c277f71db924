//! The error type of commands: a message, a suggested next step and an exit code.
//!
//! This is the only module that maps the daemon's responses to exit codes.

use std::io;
use std::process::ExitCode;

use hyper::StatusCode;
use swarmr_api_types::ErrorCode;
use swarmr_api_types::release::ReleaseFailureKind;
use swarmr_client::ClientError;
use swarmr_client::deploy::DeployError;
use swarmr_spec::parse::ParseError;

use super::template::TemplateError;
use super::{Printable, SafeText};

/// Exit codes. Scripts rely on them, so they must stay stable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    Done,
    Error,
    Usage,
    NotFound,
    Conflict,
    Denied,
    Unreachable,
    OutcomeUnknown,
    RolledBack,
    Unschedulable,
    JobFailed,
    TimedOut,
    Interrupted,
    /// The exit code of a command that ran in a container and has printed its own errors.
    OfCommand(u8),
}

impl Exit {
    const fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Error => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Conflict => 4,
            Self::Denied => 5,
            Self::Unreachable => 6,
            Self::OutcomeUnknown => 7,
            Self::RolledBack => 8,
            Self::Unschedulable => 9,
            Self::JobFailed => 10,
            Self::TimedOut => 124,
            Self::Interrupted => 130,
            Self::OfCommand(code) => code,
        }
    }
}

/// The list of exit codes that `--help` prints.
pub(crate) const EXIT_CODES: &str = "Exit codes:
  0    success
  1    error
  2    invalid usage
  3    not found
  4    conflict: name, port or object in use, concurrent change, already or not in a cluster
  5    permission denied, or refused as unsafe
  6    no quorum, or the daemon or another node is unreachable
  7    outcome unknown: the change may or may not have been applied
  8    update rolled back or paused
  9    tasks cannot be scheduled on any node
  10   tasks of a job or service failed and will not be retried
  124  timed out
  130  interrupted (the operation continues)";

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

impl From<ReleaseFailureKind> for Exit {
    fn from(kind: ReleaseFailureKind) -> Self {
        match kind {
            ReleaseFailureKind::Update => Self::RolledBack,
            ReleaseFailureKind::Task => Self::JobFailed,
            ReleaseFailureKind::CrashLoop => Self::Error,
            ReleaseFailureKind::Unschedulable => Self::Unschedulable,
            ReleaseFailureKind::Deadline => Self::TimedOut,
        }
    }
}

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    /// What failed, in lower case and without a final full stop.
    pub(crate) message: SafeText,
    /// The suggested next step.
    pub(crate) next: Option<SafeText>,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Printable) -> Self {
        Self {
            exit,
            message: message.to_safe_text(),
            next: None,
        }
    }

    pub(crate) fn error(message: impl Printable) -> Self {
        Self::new(Exit::Error, message)
    }

    pub(crate) fn usage(message: impl Printable) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Converts an error from writing to standard output.
    pub(crate) fn from_stdout_error(error: &io::Error) -> Self {
        match error.kind() {
            // The reader closed the pipe, as `head` does. That is not an error.
            io::ErrorKind::BrokenPipe => Self::new(Exit::Done, ""),
            _ => Self::error(format!("cannot write to standard output: {error}")),
        }
    }

    #[must_use]
    pub(crate) fn next(mut self, next: impl Printable) -> Self {
        self.next = Some(next.to_safe_text());
        self
    }

    /// Prefixes the message with the name of the object that it is about.
    #[must_use]
    pub(crate) fn about(mut self, name: &str) -> Self {
        self.message = SafeText::join([name.to_safe_text(), self.message], ": ");
        self
    }

    /// Formats the failure: one `swarmr: …` line for each error, followed by the next step.
    pub(crate) fn report(&self) -> SafeText {
        let mut text = String::new();
        for line in self.message.lines() {
            // Indented lines are continuations and get no prefix.
            if !line.starts_with(' ') {
                text.push_str("swarmr: ");
            }
            text.push_str(line);
            text.push('\n');
        }
        if let Some(next) = &self.next {
            text.push_str(next);
            text.push('\n');
        }
        SafeText::exact(text)
    }

    /// Combines the failures of a command that continues after errors. The exit code is theirs if
    /// they all agree, and `Exit::Error` otherwise.
    pub(crate) fn join(failures: Vec<Self>) -> Result<(), Self> {
        let Some(first) = failures.first() else {
            return Ok(());
        };
        let agree = failures.iter().all(|failure| failure.exit == first.exit);
        let messages = failures.iter().map(|failure| &failure.message);
        Err(Self {
            exit: if agree { first.exit } else { Exit::Error },
            message: SafeText::join(messages, "\n"),
            next: first.next.clone(),
        })
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let message = with_sources(&error);
        match error {
            ClientError::NotRunning { .. } => Self::new(
                Exit::Unreachable,
                format!("{message}: the daemon is not running"),
            )
            .next(
                "Start it with \"systemctl start swarmr\" or \"swarmr daemon\", \
                 or specify its socket with --socket. For a cluster on other hosts, set SWARMR_HOST=ssh://USER@HOST.",
            ),
            ClientError::NoPermission { .. } => Self::new(Exit::Denied, message)
                .next("Run the command as root or as a member of the group swarmr."),
            ClientError::Broken {
                may_have_happened: true,
                ..
            }
            | ClientError::TimedOut {
                may_have_happened: true,
                ..
            } => Self::new(
                Exit::OutcomeUnknown,
                format!("{message}: the change may or may not have been applied"),
            )
            .next("Check the current state before you retry."),
            ClientError::Unknown { operation, .. } => Self::new(Exit::OutcomeUnknown, message)
                .next(format!("Run \"swarmr op {operation}\" to see its outcome.")),
            ClientError::Broken { .. } => Self::new(Exit::Unreachable, message),
            ClientError::TimedOut { .. } => Self::new(Exit::TimedOut, message),
            ClientError::Refused { status, code, .. } => {
                Self::new(exit_for_api_error(status, code), api_error_text(&message))
            }
            ClientError::Undecodable { .. } => Self::error(message)
                .next("Check with \"swarmr version\" that the client and the daemon have the same version."),
        }
    }
}

impl From<DeployError> for Failure {
    fn from(error: DeployError) -> Self {
        let message = error.to_string();
        match error {
            DeployError::Client(error) => error.into(),
            DeployError::Output(error) => Self::from_stdout_error(&error),
            DeployError::Missing { noun, name } => {
                let create = match noun {
                    "network" => {
                        format!("swarmr network create -d overlay --attachable {name}")
                    }
                    _ => format!("swarmr {noun} create {name} FILE"),
                };
                Self::new(Exit::NotFound, message).next(format!("Create it with \"{create}\"."))
            }
            DeployError::Unresolved { .. } => Self::error(message),
            DeployError::NotPulled { .. } => Self::new(Exit::NotFound, message),
            DeployError::NotBuilt { .. } | DeployError::UnprotectedNetwork { .. } => {
                Self::usage(message)
            }
            DeployError::Joined { .. } | DeployError::NoInputs => {
                Self::new(Exit::Conflict, message)
            }
            DeployError::TimedOut { .. } => Self::new(Exit::TimedOut, message)
                .next("The tasks are stopping in the background; run the command again to finish."),
        }
    }
}

impl From<TemplateError> for Failure {
    fn from(error: TemplateError) -> Self {
        Self::usage(error.to_string())
    }
}

impl From<ParseError> for Failure {
    fn from(error: ParseError) -> Self {
        Self::usage(error.to_string())
    }
}

/// Returns the exit code for an API error: from its error code if it has one, otherwise from its
/// HTTP status.
fn exit_for_api_error(status: StatusCode, code: Option<ErrorCode>) -> Exit {
    match code {
        Some(ErrorCode::NoQuorum | ErrorCode::EngineUnreachable | ErrorCode::Unreachable) => {
            Exit::Unreachable
        }
        Some(ErrorCode::OutcomeUnknown) => Exit::OutcomeUnknown,
        Some(
            ErrorCode::Locked
            | ErrorCode::NotInCluster
            | ErrorCode::NotManager
            | ErrorCode::AlreadyInCluster
            | ErrorCode::Stale
            | ErrorCode::Conflict,
        ) => Exit::Conflict,
        Some(ErrorCode::Denied | ErrorCode::Unsafe) => Exit::Denied,
        Some(ErrorCode::NotBuilt) => Exit::Error,
        None => match status.as_u16() {
            401 | 403 => Exit::Denied,
            404 => Exit::NotFound,
            409 | 412 => Exit::Conflict,
            408 | 504 => Exit::TimedOut,
            502 | 503 => Exit::Unreachable,
            _ => Exit::Error,
        },
    }
}

/// Escapes the message of an API error. Only one kind has line breaks of its own: `invalid service:`,
/// followed by an indented line for each problem. The daemon has escaped those lines.
fn api_error_text(message: &str) -> SafeText {
    let list = message.strip_prefix("invalid ");
    match list.and_then(|list| list.split_once(":\n  ")) {
        Some((kind, _)) if kind.chars().all(|it| it.is_ascii_lowercase() || it == ' ') => {
            SafeText::join(message.split("\n  "), "\n  ")
        }
        _ => message.to_safe_text(),
    }
}

/// Formats an error with its chain of sources, which the error's own message does not include.
fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn api_errors_map_to_exit_codes() {
        let table = [
            (400, None, Exit::Error),
            (401, None, Exit::Denied),
            (403, None, Exit::Denied),
            (404, None, Exit::NotFound),
            (409, None, Exit::Conflict),
            (500, None, Exit::Error),
            (501, None, Exit::Error),
            (503, None, Exit::Unreachable),
            (504, None, Exit::TimedOut),
            (400, Some(ErrorCode::Stale), Exit::Conflict),
            (400, Some(ErrorCode::Conflict), Exit::Conflict),
            (403, Some(ErrorCode::Conflict), Exit::Conflict),
            (400, Some(ErrorCode::Denied), Exit::Denied),
            (500, Some(ErrorCode::OutcomeUnknown), Exit::OutcomeUnknown),
            (503, Some(ErrorCode::NoQuorum), Exit::Unreachable),
            (503, Some(ErrorCode::NotManager), Exit::Conflict),
            (503, Some(ErrorCode::NotInCluster), Exit::Conflict),
            (503, Some(ErrorCode::AlreadyInCluster), Exit::Conflict),
            (503, Some(ErrorCode::Unreachable), Exit::Unreachable),
            (503, Some(ErrorCode::Unsafe), Exit::Denied),
            (502, Some(ErrorCode::EngineUnreachable), Exit::Unreachable),
            (501, Some(ErrorCode::NotBuilt), Exit::Error),
        ];
        for (status, code, expected) in table {
            let error = ClientError::Refused {
                status: StatusCode::from_u16(status).unwrap(),
                code,
                message: "no".to_owned(),
            };
            assert_eq!(Failure::from(error).exit, expected, "{status} {code:?}");
        }
    }

    #[test]
    fn interrupted_write_exits_with_outcome_unknown() {
        let broken = |may_have_happened| ClientError::Broken {
            socket: "/s".into(),
            may_have_happened,
            source: io::Error::other("reset"),
        };
        let timed_out = |may_have_happened| ClientError::TimedOut {
            after: Duration::from_secs(5),
            may_have_happened,
        };
        assert_eq!(Failure::from(broken(true)).exit, Exit::OutcomeUnknown);
        assert_eq!(Failure::from(broken(false)).exit, Exit::Unreachable);
        assert_eq!(Failure::from(timed_out(true)).exit, Exit::OutcomeUnknown);
        assert_eq!(Failure::from(timed_out(false)).exit, Exit::TimedOut);
        assert_eq!(
            Failure::from(broken(false)).report(),
            "swarmr: the connection to /s failed: reset\n"
        );
    }

    #[test]
    fn joined_failures_keep_the_code_they_share() {
        let not_found =
            |name: &str| Failure::new(Exit::NotFound, format!("service {name} not found"));
        assert_eq!(Failure::join(vec![]), Ok(()));
        let both = Failure::join(vec![not_found("a"), not_found("b")]).unwrap_err();
        assert_eq!(both.exit, Exit::NotFound);
        assert_eq!(
            both.report(),
            "swarmr: service a not found\nswarmr: service b not found\n"
        );
        let mixed =
            Failure::join(vec![not_found("a"), Failure::new(Exit::Denied, "no")]).unwrap_err();
        assert_eq!(mixed.exit, Exit::Error);
    }

    #[test]
    fn only_a_list_of_problems_from_the_daemon_has_several_lines() {
        let report = |message: &str| {
            let error = ClientError::Refused {
                status: StatusCode::BAD_REQUEST,
                code: None,
                message: message.to_owned(),
            };
            Failure::from(error).report()
        };
        assert_eq!(
            report("invalid service:\n  Name: \x1b\n  Image: empty"),
            "swarmr: invalid service:\n  Name: \\u{1b}\n  Image: empty\n"
        );
        assert_eq!(
            report("invalid filter 'a:\n  b'"),
            "swarmr: invalid filter 'a:\\n  b'\n"
        );
        assert_eq!(
            Failure::error("a\nb").about("c\r").next("d\ne").report(),
            "swarmr: c\\r: a\\nb\nd\\ne\n"
        );
    }
}
