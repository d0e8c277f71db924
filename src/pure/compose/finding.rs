//! Errors and warnings about a file, with their locations.

use std::cell::RefCell;
use std::fmt;

use swarmr_spec::summary::{FEW_SUBJECTS, Summary};

use crate::advice::advice_with_keys;
use crate::node::Place;

/// An error or a warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub place: Place,
    /// The path of the key, such as `services.web.image`. Empty if it concerns the whole file.
    pub key: String,
    pub message: String,
    /// The valid keys, if this reports an unknown one.
    pub known: Vec<&'static str>,
    pub is_error: bool,
    /// Warnings of one kind share a line. By default, those with the same message are of one kind.
    kind: Option<String>,
    /// What that line calls this warning. By default it is the key, and only a few are listed.
    subject: Option<String>,
}

/// Maximum number of valid keys listed in a message.
const MAX_LISTED_KEYS: usize = 10;

impl Finding {
    fn new(place: &Place, key: &str, message: String) -> Self {
        Self {
            place: place.clone(),
            key: key.to_owned(),
            message: advice_with_keys(&message),
            known: Vec::new(),
            is_error: true,
            kind: None,
            subject: None,
        }
    }
}

/// Returns one line for each kind of the findings.
pub fn summarize<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Vec<String> {
    let mut summary = Summary::default();
    for finding in findings {
        let kind = finding.kind.as_ref().unwrap_or(&finding.message);
        let (subject, max_listed) = match &finding.subject {
            Some(subject) => (subject.clone(), MAX_FINDINGS),
            None if finding.key.is_empty() => (finding.place.to_string(), FEW_SUBJECTS),
            None => (finding.key.clone(), FEW_SUBJECTS),
        };
        summary.add(kind, &subject, finding.to_string(), max_listed);
    }
    summary.lines()
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.place)?;
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.message)?;
        if self.known.is_empty() {
            return Ok(());
        }
        let named = &self.known[..self.known.len().min(MAX_LISTED_KEYS)];
        write!(f, ": expected one of {}", named.join(", "))?;
        match self.known.len() - named.len() {
            0 => Ok(()),
            left => write!(f, " and {left} more"),
        }
    }
}

/// Collects findings, so that all are reported at once.
#[derive(Debug, Default)]
pub struct Findings(RefCell<Vec<Finding>>);

/// Maximum number of findings. In a file with more, one error usually causes the others.
const MAX_FINDINGS: usize = 1_000;

impl Findings {
    pub fn error(&self, place: &Place, key: &str, message: impl Into<String>) {
        self.add(Finding::new(place, key, message.into()));
    }

    pub fn warn(&self, place: &Place, key: &str, message: impl Into<String>) {
        self.add(Finding {
            is_error: false,
            ..Finding::new(place, key, message.into())
        });
    }

    /// Like [`Self::warn`], if the message varies within its `kind`, or is also that of another kind.
    /// The line of the kind lists every `subject`.
    pub fn warn_of_kind(
        &self,
        place: &Place,
        key: &str,
        kind: &str,
        subject: Option<&str>,
        message: impl Into<String>,
    ) {
        self.add(Finding {
            is_error: false,
            kind: Some(kind.to_owned()),
            subject: subject.map(str::to_owned),
            ..Finding::new(place, key, message.into())
        });
    }

    /// Reports an unknown key.
    pub fn unknown_key(&self, place: &Place, key: &str, mut known: Vec<&'static str>) {
        known.sort_unstable();
        self.add(Finding {
            known,
            ..Finding::new(place, key, "unknown key".to_owned())
        });
    }

    fn add(&self, finding: Finding) {
        let mut all = self.0.borrow_mut();
        // Drop duplicates, which arise when several services use the same YAML anchor. Keep the
        // first error even beyond the limit, so that many warnings cannot hide it.
        let has_capacity =
            all.len() < MAX_FINDINGS || finding.is_error && !all.iter().any(|it| it.is_error);
        if has_capacity && !all.contains(&finding) {
            all.push(finding);
        }
    }

    pub fn error_count(&self) -> usize {
        self.0.borrow().iter().filter(|it| it.is_error).count()
    }

    pub fn any_error(&self) -> bool {
        self.0.borrow().iter().any(|finding| finding.is_error)
    }

    /// Returns the findings sorted by file and line.
    pub fn into_sorted(self) -> Vec<Finding> {
        let mut all = self.0.into_inner();
        all.sort_by(|left, right| left.place.cmp(&right.place));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_key_list_is_truncated_only_in_the_message() {
        let place = Place {
            file: "f".into(),
            line: 1,
        };
        let keys: Vec<&str> = "l k j i h g f e d c b a".split(' ').collect();
        let findings = Findings::default();
        findings.unknown_key(&place, "z", keys);
        let finding = findings.into_sorted().remove(0);
        assert_eq!(
            finding.to_string(),
            "f:1: z: unknown key: expected one of a, b, c, d, e, f, g, h, i, j and 2 more"
        );
        assert_eq!(finding.known.len(), 12);
    }
}
