//! Status findings about Kubernetes objects.

use std::collections::BTreeMap;

use swarmr_api_types::status::StatusReport;
use swarmr_state::{DocumentKey, State};

use super::MAX_PROBLEMS;

/// Repeats the warnings that were returned when the objects were written. Charts repeat a setting in
/// many objects, so equal warnings share a line.
pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let mut warnings: BTreeMap<&str, (&DocumentKey, usize)> = BTreeMap::new();
    for document in state.warned_documents() {
        for warning in &document.content.warnings {
            warnings.entry(warning).or_insert((&document.key, 0)).1 += 1;
        }
    }
    let omitted = warnings.len().saturating_sub(MAX_PROBLEMS);
    let lines = warnings.into_iter().take(MAX_PROBLEMS);
    let lines = lines.map(|(warning, (first, count))| match count {
        1 => format!("{first}: {warning}"),
        _ => format!("{first} and {} more: {warning}", count - 1),
    });
    report.warnings.extend(lines);
    if omitted > 0 {
        report.warnings.push(format!(
            "{omitted} more warnings about Kubernetes objects are not shown"
        ));
    }
}
