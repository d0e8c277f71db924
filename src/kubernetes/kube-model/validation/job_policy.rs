//! Validation of the failure and success policies of a Job.

use std::collections::BTreeSet;

use super::cursor::Cursor;
use super::names;
use crate::{FieldError, k8s};

/// The most indexes that a Job's status lists, and the most pods of an indexed Job at once.
pub(super) const MAX_INDEXES: i64 = 100_000;
/// The lower bound that applies to a Job with more completions than that.
const MAX_OF_LARGE_JOB: i64 = 10_000;
const MAX_RULES: usize = 20;
const MAX_EXIT_CODES: usize = 255;
const MAX_INDEXES_BYTES: usize = 64 * 1024;

pub(super) fn failure_policy(spec: Cursor<'_, '_>) {
    let rules = spec.get("podFailurePolicy.rules");
    rules.at_most_items(MAX_RULES);
    for rule in rules.items() {
        failure_rule(rule, k8s::JobSpec::new(spec.value));
    }
    let replacements: &[&str] = if spec.has("podFailurePolicy") {
        &["Failed"]
    } else {
        &["Failed", "TerminatingOrFailed"]
    };
    spec.get("podReplacementPolicy").one_of(replacements);
    if spec.has("maxFailedIndexes") {
        (spec.get("backoffLimitPerIndex")).require_with("when maxFailedIndexes is specified");
    }
}

fn failure_rule(rule: Cursor<'_, '_>, job: k8s::JobSpec<'_>) {
    let action = rule.get("action");
    if action.text() == "FailIndex" && job.backoff_limit_per_index().is_none() {
        action.invalid("requires the backoffLimitPerIndex to be set");
    }
    required_choice(action, &["Count", "FailIndex", "FailJob", "Ignore"]);
    if let Some(requirement) = rule.optional("onExitCodes") {
        exit_codes(requirement, job.template().spec());
    }
    let patterns = rule.get("onPodConditions");
    patterns.at_most_items(MAX_RULES);
    for pattern in patterns.items() {
        pattern.get("type").check(names::qualified_name);
        required_choice(pattern.get("status"), &["False", "True", "Unknown"]);
    }
    let why = match (rule.has("onExitCodes"), patterns.count()) {
        (true, 1..) => "specifying both OnExitCodes and OnPodConditions is not supported",
        (false, 0) => "specifying one of OnExitCodes and OnPodConditions is required",
        _ => return,
    };
    rule.report(|path| FieldError::new(path, "FieldValueInvalid", "Invalid value", why));
}

fn required_choice(field: Cursor<'_, '_>, choices: &[&str]) {
    if field.require_with(&format!("valid values: [\"{}\"]", choices.join("\" \""))) {
        field.one_of(choices);
    }
}

fn exit_codes(requirement: Cursor<'_, '_>, pod: k8s::PodSpec<'_>) {
    let operator = requirement.get("operator");
    required_choice(operator, &["In", "NotIn"]);
    let container = requirement.get("containerName");
    if container.is_set() && pod.all_containers().all(|it| it.name() != container.text()) {
        container
            .invalid("must be one of the container or initContainer names in the pod template");
    }
    let values = requirement.get("values");
    if values.count() == 0 {
        values.invalid_as(Vec::<i64>::new(), "at least one value is required");
    }
    values.at_most_items(MAX_EXIT_CODES);
    let mut seen = BTreeSet::new();
    for value in values.items() {
        if operator.text() == "In" && value.integer() == Some(0) {
            value.invalid("must not be 0 for the In operator");
        }
        if !seen.insert(value.integer()) {
            value.duplicate();
        }
    }
    if !values.items().map(|it| it.integer()).is_sorted() {
        values.invalid("must be ordered");
    }
}

/// Checks the policies that only an indexed Job may have.
pub(super) fn index_policies(spec: Cursor<'_, '_>) {
    let max_failed = spec.get("maxFailedIndexes");
    if max_failed.integer() > Some(MAX_INDEXES) {
        max_failed.invalid(&format!("must be less than or equal to {MAX_INDEXES}"));
    }
    let Some(completions) = spec.get("completions").integer() else {
        return;
    };
    if max_failed.integer() > Some(completions) {
        max_failed.invalid("must be less than or equal to completions");
    }
    if completions > MAX_INDEXES && spec.has("backoffLimitPerIndex") {
        max_failed.require_with(&format!(
            "must be specified when completions is above {MAX_INDEXES}"
        ));
        for field in [spec.get("parallelism"), max_failed] {
            if field.integer() > Some(MAX_OF_LARGE_JOB) {
                field.invalid(&format!(
                    "must be less than or equal to {MAX_OF_LARGE_JOB} when completions are above \
                     {MAX_INDEXES} and used with backoff limit per index"
                ));
            }
        }
    }
    let rules = spec.get("successPolicy.rules");
    if spec.has("successPolicy") && rules.count() == 0 {
        rules.required("at least one rules must be specified when the successPolicy is specified");
    }
    rules.at_most_items(MAX_RULES);
    for rule in rules.items() {
        success_rule(rule, completions);
    }
}

fn success_rule(rule: Cursor<'_, '_>, completions: i64) {
    let indexes = rule.get("succeededIndexes");
    let count = rule.get("succeededCount");
    if !indexes.is_set() && !count.is_set() {
        rule.required("at least one of succeededCount or succeededIndexes must be specified");
    }
    if indexes.text().len() > MAX_INDEXES_BYTES {
        return indexes.too_long(MAX_INDEXES_BYTES);
    }
    let listed = count_indexes(indexes.text(), completions).unwrap_or_else(|error| {
        indexes.invalid(&format!("error parsing succeededIndexes: {error}"));
        0
    });
    count.non_negative();
    if count.integer() > Some(completions) {
        count.invalid(&format!(
            "must be less than or equal to {completions} (the number of specified completions)"
        ));
    }
    if indexes.is_set() && count.integer() > Some(listed) {
        count.invalid(&format!(
            "must be less than or equal to {listed} (the number of indexes in the specified \
             succeededIndexes field)"
        ));
    }
}

#[derive(Debug, thiserror::Error)]
enum IndexesError<'a> {
    #[error(
        "the fragment {0:?} violates the requirement that an index interval can have at most two parts separated by '-'"
    )]
    Fragment(&'a str),
    #[error("cannot convert string to integer for index: {0:?}")]
    NotANumber(&'a str),
    #[error("too large index: {0:?}")]
    TooLarge(&'a str),
    #[error("non-increasing order, previous: {previous}, current: {current}")]
    Order { previous: i64, current: i64 },
}

/// Counts the indexes in a list such as `1,3-5`.
fn count_indexes(list: &str, completions: i64) -> Result<i64, IndexesError<'_>> {
    let mut count = 0;
    let mut previous = -1;
    for fragment in list.split(',').filter(|_| !list.is_empty()) {
        if fragment.split('-').count() > 2 {
            return Err(IndexesError::Fragment(fragment));
        }
        for (position, text) in fragment.split('-').enumerate() {
            let current: i64 = text.parse().map_err(|_| IndexesError::NotANumber(text))?;
            if current >= completions {
                return Err(IndexesError::TooLarge(text));
            }
            if current <= previous {
                return Err(IndexesError::Order { previous, current });
            }
            count += if position == 0 { 1 } else { current - previous };
            previous = current;
        }
    }
    Ok(count)
}
