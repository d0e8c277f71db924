//! Turns a builder's progress into lines of text. Performs no I/O.
//!
//! BuildKit runs steps concurrently, so each line starts with the number of its step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmr_api_types::build::BuildEvent;
use swarmr_io::protobuf::Message;

/// Length at which a line of output is broken.
const MAX_LINE_BYTES: usize = 16 << 10;
/// The end of a faster step is not worth a line.
const NOTABLE_DURATION: Duration = Duration::from_millis(100);

/// The numbers of the fields in BuildKit's `StatusResponse` and its parts.
pub(super) mod field {
    pub(crate) const STEPS: u64 = 1;
    pub(crate) const TRANSFERS: u64 = 2;
    pub(crate) const LOGS: u64 = 3;
    pub(crate) const WARNINGS: u64 = 4;

    pub(crate) const STEP_DIGEST: u64 = 1;
    pub(crate) const STEP_NAME: u64 = 3;
    pub(crate) const STEP_CACHED: u64 = 4;
    pub(crate) const STEP_STARTED: u64 = 5;
    pub(crate) const STEP_COMPLETED: u64 = 6;
    pub(crate) const STEP_ERROR: u64 = 7;

    pub(crate) const TRANSFER_ID: u64 = 1;
    pub(crate) const TRANSFER_STEP: u64 = 2;
    pub(crate) const TRANSFER_TOTAL: u64 = 5;

    pub(crate) const LOG_STEP: u64 = 1;
    pub(crate) const LOG_DATA: u64 = 4;

    pub(crate) const WARNING_SUMMARY: u64 = 3;

    pub(crate) const TIME_SECONDS: u64 = 1;
    pub(crate) const TIME_NANOS: u64 = 2;
}

#[derive(Debug, Default)]
pub struct Progress {
    /// The steps that have started, by digest.
    steps: BTreeMap<String, Step>,
    /// Output of the classic builder, which has no steps.
    text: PartialLine,
    events: Vec<BuildEvent>,
}

#[derive(Debug, Default)]
struct Step {
    number: usize,
    /// BuildKit repeats a step's state, so these lines are not sent again.
    reported: BTreeSet<String>,
    output: PartialLine,
}

/// Output whose line has not ended yet.
#[derive(Debug, Default)]
struct PartialLine(Vec<u8>);

impl Progress {
    pub(super) fn add_text(&mut self, text: &str) {
        let lines = self.text.push(text.as_bytes());
        let events = lines.into_iter().map(|line| BuildEvent::Output { line });
        self.events.extend(events);
    }

    /// Adds a `StatusResponse`. Parts that are malformed are skipped.
    pub fn add_status(&mut self, status: &[u8]) {
        let status = Message::decode(status).unwrap_or_default();
        let parts = |number: u64| status.repeated(number).filter_map(Message::decode);
        // A step's output belongs between its start and its end, which can all be in one status.
        for step in parts(field::STEPS) {
            self.start_step(&step);
        }
        for transfer in parts(field::TRANSFERS) {
            self.add_transfer(&transfer);
        }
        for log in parts(field::LOGS) {
            if let Some(step) = self.steps.get_mut(&log.text(field::LOG_STEP)) {
                let data = log.bytes(field::LOG_DATA).unwrap_or_default();
                let lines = step.output.push(data);
                self.events.extend(lines.iter().map(|it| step.line(it)));
            }
        }
        for step in parts(field::STEPS) {
            self.end_step(&step);
        }
        for warning in parts(field::WARNINGS) {
            let message = warning.text(field::WARNING_SUMMARY);
            self.events.push(BuildEvent::Warning { message });
        }
    }

    pub(super) fn take_events(&mut self) -> Vec<BuildEvent> {
        std::mem::take(&mut self.events)
    }

    /// Returns the remaining events, including lines that never ended.
    pub fn finish(mut self) -> Vec<BuildEvent> {
        for step in self.steps.values_mut() {
            self.events.extend(step.flush());
        }
        let text = self.text.flush();
        self.events
            .extend(text.map(|line| BuildEvent::Output { line }));
        self.events
    }

    fn start_step(&mut self, message: &Message<'_>) {
        let digest = message.text(field::STEP_DIGEST);
        if message.bytes(field::STEP_STARTED).is_none() || self.steps.contains_key(&digest) {
            return;
        }
        let step = Step {
            number: self.steps.len() + 1,
            ..Step::default()
        };
        self.events.push(step.line(&message.text(field::STEP_NAME)));
        self.steps.insert(digest, step);
    }

    /// Reports a download when its size is known, because the step may be silent for long.
    fn add_transfer(&mut self, message: &Message<'_>) {
        let total = message.integer(field::TRANSFER_TOTAL);
        let step = self.steps.get_mut(&message.text(field::TRANSFER_STEP));
        if let Some(step) = step.filter(|_| total > 0) {
            let id = message.text(field::TRANSFER_ID);
            let text = format!("{id} ({:.1} MB)", total as f64 / 1e6);
            self.events.extend(step.line_once(text));
        }
    }

    fn end_step(&mut self, message: &Message<'_>) {
        let step = self.steps.get_mut(&message.text(field::STEP_DIGEST));
        let Some(step) = step else { return };
        let Some(completed) = time(message, field::STEP_COMPLETED) else {
            return;
        };
        self.events.extend(step.flush());
        let started = time(message, field::STEP_STARTED).unwrap_or(completed);
        let duration = completed.saturating_sub(started);
        let error = message.text(field::STEP_ERROR);
        let outcome = if error.ends_with("context canceled") {
            "CANCELED".to_owned()
        } else if !error.is_empty() {
            format!("ERROR: {error}")
        } else if message.integer(field::STEP_CACHED) != 0 {
            "CACHED".to_owned()
        } else if duration >= NOTABLE_DURATION {
            format!("DONE {:.1}s", duration.as_secs_f64())
        } else {
            return;
        };
        self.events.extend(step.line_once(outcome));
    }
}

impl Step {
    fn line(&self, text: &str) -> BuildEvent {
        let line = format!("#{} {text}", self.number);
        BuildEvent::Output { line }
    }

    fn line_once(&mut self, text: String) -> Option<BuildEvent> {
        let event = self.line(&text);
        self.reported.insert(text).then_some(event)
    }

    fn flush(&mut self) -> Option<BuildEvent> {
        let text = self.output.flush()?;
        Some(self.line(&text))
    }
}

impl PartialLine {
    /// Adds output, and returns the lines that it completes.
    fn push(&mut self, output: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for byte in output {
            if *byte == b'\n' {
                lines.push(self.flush().unwrap_or_default());
                continue;
            }
            if self.0.len() == MAX_LINE_BYTES {
                lines.extend(self.flush());
            }
            self.0.push(*byte);
        }
        lines
    }

    fn flush(&mut self) -> Option<String> {
        let bytes = std::mem::take(&mut self.0);
        let text = String::from_utf8_lossy(&bytes);
        // A progress bar redraws its line after each carriage return.
        let last = text.rsplit('\r').find(|part| !part.is_empty());
        last.map(str::to_owned)
    }
}

/// Reads a timestamp as the time since 1970.
fn time(message: &Message<'_>, number: u64) -> Option<Duration> {
    let time = Message::decode(message.bytes(number)?)?;
    let nanos = Duration::from_nanos(time.integer(field::TIME_NANOS));
    Duration::from_secs(time.integer(field::TIME_SECONDS)).checked_add(nanos)
}
