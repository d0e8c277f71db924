//! Entry points for fuzzing the parsers of restic's output.

use crate::messages::Messages;
use crate::stored::StoredBackup;

/// Reads text as restic's standard error, and as its list of backups.
pub fn output(text: &str) -> Option<()> {
    let mut messages = Messages::default();
    for line in text.lines() {
        messages.add(line);
    }
    let detail = messages.failure().detail;
    assert!(detail.len() < 1000, "the error is not bounded");
    assert!(!detail.contains(char::is_control), "{detail:?}");
    let is_list = StoredBackup::parse_list(text.as_bytes()).is_ok();
    (is_list || !messages.is_empty()).then_some(())
}
