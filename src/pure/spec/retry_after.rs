//! The retry delay that a registry requests, encoded in the error message of a rejected task.
//!
//! Some registries put `retry-after: DURATION` into their error message. For registries that send
//! only the HTTP header, the agent adds the same note, so the planner and the user always see one
//! format.

use crate::{Nanos, parse};

const MARKER: &str = "retry-after: ";
/// A registry cannot postpone a task for longer than this.
const MAX_DELAY: Nanos = Nanos::from_secs(60 * 60);

/// Formats the `retry-after: DURATION` note that the agent adds to an error message.
pub fn note(delay: Nanos) -> String {
    format!("{MARKER}{}", delay.clamp(Nanos::ZERO, MAX_DELAY))
}

/// Extracts the retry delay from an error message, if it has one. The result is at most one hour.
pub fn find(error: &str) -> Option<Nanos> {
    let (_, rest) = error.split_once(MARKER)?;
    let mut words = rest.split(|char: char| !char.is_alphanumeric() && char != '.');
    let delay = parse::duration(words.next()?.trim_end_matches('.')).ok()?;
    Some(delay.min(MAX_DELAY))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_delay_is_found_in_a_registrys_own_message() {
        let error = "toomanyrequests: retry-after: 1.5s, allowed: 100/minute";
        assert_eq!(find(error), Some(Nanos::from_millis(1_500)));
        assert_eq!(find("retry-after: 250µs."), Some(Nanos(250_000)));
        assert_eq!(find("retry-after: 48h"), Some(MAX_DELAY));
        assert_eq!(find("retry-after: soon"), None);
        assert_eq!(find("manifest unknown"), None);
    }

    proptest! {
        #[test]
        fn retry_after_note_round_trips(nanos: i64) {
            let error = format!("slow down ({}); no other node has it", note(Nanos(nanos)));
            prop_assert_eq!(find(&error), Some(Nanos(nanos).clamp(Nanos::ZERO, MAX_DELAY)));
        }

        #[test]
        fn no_text_gives_a_delay_out_of_range(text in "[0-9.hmsµ ,+-]{0,30}\\PC{0,5}") {
            let delay = find(&format!("{MARKER}{text}")).unwrap_or_default();
            prop_assert!((Nanos::ZERO..=MAX_DELAY).contains(&delay));
        }
    }
}
