//! Reduces a failing sequence to a short one, by removing ever smaller runs of steps.

use std::time::Instant;

/// Returns the shortest subsequence that was found by `deadline` for which `fails` holds.
pub(super) fn shrink<T: Clone>(
    steps: &[T],
    deadline: Instant,
    fails: impl Fn(&[T]) -> bool,
) -> Vec<T> {
    let mut steps = steps.to_vec();
    let mut length = steps.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut end = steps.len();
        while end > 0 && Instant::now() < deadline {
            let start = end.saturating_sub(length);
            let candidate = [&steps[..start], &steps[end..]].concat();
            if !candidate.is_empty() && fails(&candidate) {
                steps = candidate;
            }
            end = start;
        }
    }
    steps
}

#[test]
fn only_the_steps_that_cause_the_failure_remain() {
    let steps: Vec<u32> = (0..30).collect();
    let fails = |steps: &[u32]| [3, 4, 17].iter().all(|step| steps.contains(step));
    let deadline = Instant::now() + std::time::Duration::from_secs(60);
    assert_eq!(shrink(&steps, deadline, fails), [3, 4, 17]);
}
