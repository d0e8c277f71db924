//! The checks of a new release of a stack.

use swarmr_spec::json_size::JsonSize;
use swarmr_spec::release::{MAX_INPUT_BYTES, MAX_SOURCE_BYTES};
use swarmr_state::State;
use swarmr_state::command::ReleaseCommit;
use swarmr_state::objects::release::{KEPT_RELEASES, ReleaseChange, ReleaseOrigin};

use super::limits::LimitViolations;
use super::{AdmissionError, require_none};

/// Applies to the files and specs of all releases together.
pub(super) const TOTAL_BYTES: u64 = 256 << 20;

pub(super) fn check(change: &ReleaseChange, state: &State) -> Result<(), AdmissionError> {
    let ReleaseChange::Create { stack, origin, .. } = change else {
        return Ok(());
    };
    check_source(origin)?;
    // `apply` reports why there is no next release.
    if let Ok(release) = state.next_release(stack, origin.clone()) {
        let before = total_bytes(state);
        let history = state.stack_history(stack);
        let full = history.filter(|it| it.releases.len() >= KEPT_RELEASES);
        let dropped = full.and_then(|it| it.releases.first());
        let after = before + release.bytes - dropped.map_or(0, |it| it.bytes);
        check_total(before, after)?;
    }
    Ok(())
}

/// `next` is the state after the commit.
pub(crate) fn check_commit(
    commit: &ReleaseCommit,
    state: &State,
    next: &State,
) -> Result<(), AdmissionError> {
    check_source(&commit.origin)?;
    let mut violations = LimitViolations::default();
    violations.bytes(
        "Inputs",
        (
            0,
            commit
                .inputs
                .as_ref()
                .map_or(0, |it| it.expose().len() as u64),
        ),
        (MAX_INPUT_BYTES as u64, "as JSON"),
        "put large values into secrets or configs",
    );
    require_none("release", violations.0)?;
    check_total(total_bytes(state), total_bytes(next))
}

fn total_bytes(state: &State) -> u64 {
    state
        .stack_histories()
        .flat_map(|it| &it.releases)
        .map(|it| it.bytes)
        .sum()
}

fn check_source(origin: &ReleaseOrigin) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    if let ReleaseOrigin::Deploy(source) = origin {
        if source.git.as_ref().is_some_and(|it| !it.is_valid()) {
            return Err(AdmissionError::Refused(
                "invalid release: Source.Git.Commit must be 40 or 64 hexadecimal digits".to_owned(),
            ));
        }
        violations.bytes(
            "Source",
            (0, JsonSize::of(source).bytes as u64),
            (MAX_SOURCE_BYTES as u64, "as JSON"),
            "leave out the files",
        );
    }
    require_none("release", violations.0)
}

fn check_total(before: u64, after: u64) -> Result<(), AdmissionError> {
    let mut violations = LimitViolations::default();
    violations.bytes(
        "Release",
        (before.min(TOTAL_BYTES), after),
        (TOTAL_BYTES, "for the releases of all stacks together"),
        "remove stacks that are no longer used",
    );
    require_none("release", violations.0)
}
