//! Tails the daemons' logs and parses their gossip events.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;

use anyhow::{Context, Result};
use testhosts::Host;

/// The log levels at which daemons emit the events that are parsed here.
pub(crate) const LEVELS: &str = "info,openraft=error,net::membership=debug";
const DAY: f64 = 86_400.0;

/// A log line about gossip.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    /// Seconds since midnight, UTC.
    pub(crate) at: f64,
    pub(crate) kind: JournalEvent,
}

/// A gossip event, with node and task IDs as they appear in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JournalEvent {
    Suspect(String),
    Dead(String),
    Alive(String),
    /// This node announced a change to one of its tasks.
    Published(String),
    /// This node received a change to another node's task.
    Received(String),
    /// Cumulative traffic counters.
    Sent {
        packets: u64,
        bytes: u64,
    },
    /// The leader has declared a node down.
    Down(String),
}

/// One daemon's log, and the position up to which it has been read.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    read: u64,
    rest: String,
}

impl Journal {
    pub(crate) fn of(host: &Host) -> Self {
        Self {
            path: host.folder().join("log/swarmr.log"),
            read: 0,
            rest: String::new(),
        }
    }

    /// Returns the entries logged since the last call.
    pub(crate) fn new_events(&mut self) -> Result<Vec<Entry>> {
        let mut file = File::open(&self.path).with_context(|| self.path.display().to_string())?;
        file.seek(SeekFrom::Start(self.read))?;
        let mut bytes = Vec::new();
        self.read += file.read_to_end(&mut bytes)? as u64;
        self.rest.push_str(&String::from_utf8_lossy(&bytes));
        let whole = self.rest.rfind('\n').map_or(0, |end| end + 1);
        let new_events = self.rest[..whole].lines().filter_map(entry).collect();
        self.rest.drain(..whole);
        Ok(new_events)
    }
}

fn entry(line: &str) -> Option<Entry> {
    let (stamp, output) = line.split_once(' ')?;
    let at = seconds(stamp)?;
    let output = output.trim_start();
    Some(Entry {
        at,
        kind: event(output)
            .or_else(|| count(output))
            .or_else(|| down(output))?,
    })
}

fn event(text: &str) -> Option<JournalEvent> {
    if let Some((_, task)) = text.split_once("gossip published task=TaskId(") {
        return Some(JournalEvent::Published(word(task)));
    }
    let (_, event) = text.split_once("gossip event=")?;
    let (kind, about) = event.split_once(['(', ' '])?;
    match kind {
        "Suspect" => Some(JournalEvent::Suspect(word(about))),
        "Alive" => Some(JournalEvent::Alive(word(about))),
        "Dead" => Some(JournalEvent::Dead(word(about.split_once("node: ")?.1))),
        "Changed" => Some(JournalEvent::Received(word(
            about.split_once("Set(Task(TaskId(")?.1,
        ))),
        _ => None,
    }
}

fn count(text: &str) -> Option<JournalEvent> {
    let (_, counts) = text.split_once("gossip traffic sent packets=")?;
    let (packets, bytes) = counts.split_once(" bytes=")?;
    Some(JournalEvent::Sent {
        packets: packets.parse().ok()?,
        bytes: bytes.trim().parse().ok()?,
    })
}

fn down(text: &str) -> Option<JournalEvent> {
    let node = text.split_once("node=")?.1;
    text.contains("node_state=Down")
        .then(|| JournalEvent::Down(word(node)))
}

fn word(text: &str) -> String {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric());
    text[..end.unwrap_or(text.len())].to_owned()
}

/// Returns the seconds since midnight of a timestamp such as `2026-01-31T23:59:59.123456Z`.
fn seconds(stamp: &str) -> Option<f64> {
    let mut parts = stamp.split_once('T')?.1.strip_suffix('Z')?.split(':');
    let mut next = || parts.next()?.parse::<f64>().ok();
    Some((next()? * 60.0 + next()?) * 60.0 + next()?)
}

/// Returns the seconds between two times of day, allowing for midnight.
pub(crate) fn between(earlier: f64, later: f64) -> f64 {
    (later - earlier + DAY / 2.0).rem_euclid(DAY) - DAY / 2.0
}
