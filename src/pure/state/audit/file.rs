//! The on-disk format of the audit log, and its verification against the replicated state. Each
//! line holds one record: its hash, a space and its JSON.

use swarmr_spec::Digest;

use super::log::{AuditLog, Entry};
use super::record::{Link, Record};

/// Maximum number of problems that are reported individually.
const PROBLEMS_MAX: usize = 20;

/// Formats an entry as a line, without the newline.
pub fn line(entry: &Entry) -> String {
    [&*entry.hash.hex(), &*entry.json].join(" ")
}

/// The number of the last record among these lines.
pub fn last_number(file_text: &str) -> Option<u64> {
    let mut lines = file_text.lines().rev();
    lines.find_map(|line| Some(read(line)?.1.number))
}

/// Parses a line into its hash, its record and the JSON that was hashed.
fn read(line: &str) -> Option<(Digest, Record, &str)> {
    let (hash, json) = line.split_once(' ')?;
    let hash = format!("sha256:{hash}").parse().ok()?;
    Some((hash, serde_json::from_str(json).ok()?, json))
}

/// Returns all records, oldest first: those on disk, then those in the state that have not been
/// written yet. Unreadable lines are skipped.
pub fn records(file_text: &str, audit_log: &AuditLog) -> Vec<Record> {
    let mut records: Vec<Record> = file_text
        .lines()
        .filter_map(|line| Some(read(line)?.1))
        .collect();
    let last = records.last().map_or(0, |record| record.number);
    records.extend(audit_log.after(last).map(|entry| entry.record.clone()));
    records
}

/// The result of verifying the whole audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verification {
    /// The number of the oldest available record.
    pub first: u64,
    /// The head of the chain in the replicated state.
    pub head: Link,
    /// Records that are modified, missing or unreadable.
    pub problems: Vec<String>,
}

/// Verifies the hash chain from the lines on disk up to the replicated head. An attacker who edits
/// a record can recompute the later hashes on disk, but not those in the replicated state.
pub fn examine(file_text: &str, audit_log: &AuditLog) -> Verification {
    let mut verifier = Verifier::default();
    for (index, line) in file_text.lines().enumerate() {
        match read(line) {
            Some((hash, record, json)) => verifier.step(audit_log, record.number, hash, json),
            None => verifier.problem(format!("line {} cannot be parsed", index + 1)),
        }
    }
    for entry in audit_log.after(verifier.previous.map_or(0, |previous| previous.number)) {
        verifier.step(audit_log, entry.record.number, entry.hash, &entry.json);
    }
    Verification {
        first: verifier.first.unwrap_or(0),
        head: audit_log.head(),
        problems: verifier.problems,
    }
}

#[derive(Debug, Default)]
struct Verifier {
    first: Option<u64>,
    previous: Option<Link>,
    problems: Vec<String>,
}

impl Verifier {
    fn step(&mut self, audit_log: &AuditLog, number: u64, hash: Digest, json: &str) {
        let link = Link { number, hash };
        self.first.get_or_insert(number);
        // Records before the first one may have been deleted to free space.
        let previous = self.previous.or((number == 1).then_some(Link::START));
        let expected = previous.map(|previous| previous.next(json));
        match expected {
            Some(expected) if number > expected.number => {
                self.problem(missing(expected.number, number - 1));
            }
            Some(expected) if number < expected.number => {
                self.problem(format!("record {number} is out of order"));
            }
            Some(expected) if link != expected => {
                self.problem(format!("record {number} was modified"));
            }
            _ if audit_log
                .link(number)
                .is_some_and(|replicated| replicated != link) =>
            {
                self.problem(format!(
                    "record {number} does not match the replicated hash: it or an earlier record was modified"
                ));
            }
            _ => {}
        }
        self.previous = Some(link);
    }

    fn problem(&mut self, problem: String) {
        match self.problems.len() {
            PROBLEMS_MAX => self.problems.push("and more".to_owned()),
            more if more > PROBLEMS_MAX => {}
            _ => self.problems.push(problem),
        }
    }
}

fn missing(first: u64, last: u64) -> String {
    if first == last {
        format!("record {first} is missing")
    } else {
        format!("records {first} to {last} are missing")
    }
}
