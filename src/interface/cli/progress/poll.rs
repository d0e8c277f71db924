//! Polls an operation that runs in the cluster, such as a move or a backup, until it has a result.

use clap::Args;
use swarmr_spec::{Nanos, parse};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::{Line, PollTimer, ProgressFlags, ProgressRenderer, RETRY_TIMEOUT};
use crate::output::capitalised;
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
pub(crate) struct WaitFlags {
    /// Exit as soon as the request is accepted, without waiting for its result
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Maximum time to wait, such as 5m; the work continues afterwards [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, conflicts_with = "detach")]
    wait_timeout: Option<Nanos>,
}

impl WaitFlags {
    pub(crate) const fn new(detach: bool, quiet: bool, wait_timeout: Option<Nanos>) -> Self {
        Self {
            detach,
            quiet,
            wait_timeout,
        }
    }

    pub(crate) const fn progress(&self) -> ProgressFlags {
        ProgressFlags {
            detach: Some(self.detach),
            quiet: self.quiet,
            wait_timeout: self.wait_timeout,
        }
    }
}

/// The result of one poll.
#[derive(Debug)]
pub(crate) enum Step<T> {
    /// The lines give the reasons.
    Waiting(Vec<Line>),
    Done(T),
}

/// A wait for one operation. Its time limit starts when it is created.
#[derive(Debug)]
pub(crate) struct Wait {
    /// The operation's name in messages, such as "the move".
    activity: &'static str,
    /// The next step to suggest if the wait ends before the operation.
    hint: String,
    quiet: bool,
    deadline: Option<Instant>,
}

impl Wait {
    pub(crate) fn new(activity: &'static str, hint: String, flags: &ProgressFlags) -> Self {
        Self {
            activity,
            hint,
            quiet: flags.quiet,
            deadline: flags.timeout().map(|limit| Instant::now() + limit.to_std()),
        }
    }

    /// Returns the flags for a wait for a service that must end within this wait's time limit.
    pub(crate) fn remaining(&self) -> ProgressFlags {
        let remaining = |deadline: Instant| {
            let nanos = deadline.duration_since(Instant::now()).as_nanos();
            Nanos(i64::try_from(nanos).unwrap_or(i64::MAX))
        };
        ProgressFlags {
            wait_timeout: self.deadline.map(remaining),
            ..ProgressFlags::waiting(self.quiet)
        }
    }

    /// Calls `poll` until it has a result. It must only read, because it is repeated after errors.
    pub(crate) async fn until<T>(
        &self,
        mut poll: impl AsyncFnMut() -> Result<Step<T>, Failure>,
    ) -> Result<T, Failure> {
        let mut renderer = ProgressRenderer::new(self.quiet);
        let mut interrupt = signal(SignalKind::interrupt())
            .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
        let mut last_response = Instant::now();
        let timer = PollTimer::start();
        loop {
            let lines = match poll().await {
                Ok(Step::Done(result)) => {
                    renderer.paint(&[]);
                    return Ok(result);
                }
                Ok(Step::Waiting(lines)) => {
                    last_response = Instant::now();
                    lines
                }
                // An election or a restart of the daemon may be in progress.
                Err(failure)
                    if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
                        && last_response.elapsed() < RETRY_TIMEOUT =>
                {
                    vec![Line::plain("retrying", failure.to_string())]
                }
                Err(failure) => {
                    let activity = capitalised(self.activity);
                    let hint = &self.hint;
                    let next = format!("{activity} continues in the background. {hint}");
                    return Err(failure.next(next));
                }
            };
            renderer.paint(&lines);
            if self.deadline.is_some_and(|it| Instant::now() >= it) {
                let reasons: Vec<String> = lines
                    .iter()
                    .map(|line| format!("{}: {}", line.id, line.text))
                    .collect();
                let cause = format!("timed out ({})", reasons.join("; "));
                return Err(self.abandoned(Exit::TimedOut, &cause));
            }
            tokio::select! {
                () = timer.tick() => {}
                _ = interrupt.recv() => return Err(self.abandoned(Exit::Interrupted, "interrupted")),
            }
        }
    }

    fn abandoned(&self, exit: Exit, cause: &str) -> Failure {
        let message = format!("{cause}: {} continues in the background", self.activity);
        Failure::new(exit, message).next(self.hint.clone())
    }
}
