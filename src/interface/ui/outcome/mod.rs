//! Follows a change to its outcome, at the top of the page of the object that it changed.
//!
//! The page's query names the change (`subject`), so a reload or another manager shows the same. `judge` asks
//! the API what the command line asks while it waits, and reaches the same verdict.

mod judge;
mod subject;

use std::time::Duration;

use maud::{Html, html};
use swarmr_client::watch::Line;
use swarmr_http_server::logs::{LogLine, LogQuery, LogSubject};
use swarmr_http_server::{InProcessClient, Query};
use swarmr_spec::TaskId;
use tokio::time::timeout;

pub(crate) use self::subject::{Subject, follow_service, root_id};
use crate::parts::{Part, Tone, message, short_digests, state};

/// How often a change in progress is polled. Its last step is often only the passing of time.
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(500);
const LOG_LINES: usize = 20;
/// The lines of a service's removed tasks that are searched for those of one.
const RETAINED_LINES: usize = 1000;
const LOG_DEADLINE: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Verdict {
    #[default]
    Pending,
    Succeeded,
    Failed,
    /// The cluster no longer knows how it ended.
    Unknown,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Outcome {
    title: String,
    verdict: Verdict,
    /// Why it has failed, or what it waits for.
    reason: String,
    /// Shown while it is pending.
    lines: Vec<Line>,
    notes: Vec<String>,
    /// The service and the task whose log explains a failure.
    culprit: Option<(String, TaskId)>,
    log: Vec<String>,
    /// A label and a path.
    action: Option<(&'static str, String)>,
}

/// The last outcome that one browser was shown.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    last: Option<Outcome>,
}

impl Follower {
    pub(crate) fn is_pending(&self) -> bool {
        let last = self.last.as_ref();
        last.is_some_and(|it| it.verdict == Verdict::Pending)
    }

    /// Returns the outcome of the change that `query` names. A verdict is final.
    pub(crate) async fn fetch(&mut self, api: &InProcessClient, query: &Query) -> Option<Outcome> {
        let subject = Subject::parse(query)?;
        if self.last.is_none() || self.is_pending() {
            let mut outcome = judge::judge(api, &subject).await;
            let last = self.last.take().unwrap_or_default();
            // A rollback can remove the task, or the whole stack.
            outcome.log = last.log;
            if outcome.verdict == Verdict::Failed && outcome.reason.is_empty() {
                outcome.reason = last.reason;
            }
            if let Some((service, task)) = &outcome.culprit
                && outcome.log.is_empty()
            {
                outcome.log = log_tail(api, service, *task).await;
            }
            self.last = Some(outcome);
        }
        self.last.clone()
    }
}

impl Outcome {
    pub(crate) fn title(&self) -> &str {
        &self.title
    }

    pub(crate) fn part(&self) -> Part {
        let (tone, word) = match self.verdict {
            Verdict::Pending => (Tone::Busy, "in progress"),
            Verdict::Succeeded => (Tone::Good, "succeeded"),
            Verdict::Failed => (Tone::Bad, "failed"),
            Verdict::Unknown => (Tone::Idle, "unknown"),
        };
        let is_pending = self.verdict == Verdict::Pending;
        let body = html! {
            p role="status" data-verdict=(word) { (state(tone, word)) }
            @if !self.reason.is_empty() { p { (message(&short_digests(&self.reason))) } }
            @if is_pending && !self.lines.is_empty() { ul { @for line in &self.lines { (step(line)) } } }
            (log(&self.log))
            @for note in &self.notes { p { (message(note)) } }
            @if is_pending { p.next { "The cluster finishes it, even if you leave this page." } }
            @if let Some((label, href)) = &self.action { p.buttons { a.button href=(href) { (label) } } }
        };
        Part::section("outcome", &self.title, Some(body))
    }
}

fn step(line: &Line) -> Html {
    html! {
        li {
            (line.id) ": "
            @if let Some((done, total)) = line.bar { progress max=(total) value=(done) aria-label=(line.id) {} " " }
            (line.text.trim())
        }
    }
}

/// Renders the result of [`log_tail`].
pub(crate) fn log(lines: &[String]) -> Html {
    html! { @if !lines.is_empty() { pre.log tabindex="0" aria-label="The end of the task's log" { (lines.join("\n")) } } }
}

/// Returns the end of a task's log, also if the task has been removed.
pub(crate) async fn log_tail(api: &InProcessClient, service: &str, task: TaskId) -> Vec<String> {
    let live = LogQuery {
        subjects: vec![LogSubject::Task(task)],
        most: LOG_LINES,
        ..LogQuery::default()
    };
    let retained = LogQuery {
        names: vec![service.to_owned()],
        most: RETAINED_LINES,
        ..LogQuery::default()
    };
    for query in [live, retained] {
        let read = timeout(LOG_DEADLINE, api.last_lines(&query)).await;
        let mut lines: Vec<LogLine> = read.unwrap_or_default();
        lines.retain(|line| line.task == task && !line.is_missing);
        if !lines.is_empty() {
            let older = lines.len().saturating_sub(LOG_LINES);
            return lines.into_iter().skip(older).map(|it| it.text).collect();
        }
    }
    Vec::new()
}
