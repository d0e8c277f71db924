//! Compares text with a file in the repository. `SWARMR_BLESS=1` writes the file instead.

use std::fs;
use std::path::Path;

/// The number of lines of each text that a failure shows.
const LINES_SHOWN: usize = 12;

pub fn is_blessing() -> bool {
    std::env::var_os("SWARMR_BLESS").is_some()
}

/// Panics if the file does not contain exactly `actual`.
#[track_caller]
pub fn assert_matches(path: impl AsRef<Path>, actual: &str) {
    if let Some(difference) = compare(path.as_ref(), actual) {
        panic!("{difference}");
    }
}

/// Returns a description of how the file differs from `actual`, if it does.
pub fn compare(path: &Path, actual: &str) -> Option<String> {
    if is_blessing() {
        fs::write(path, actual).expect("the golden file is writable");
    }
    let difference = difference(&fs::read_to_string(path).unwrap_or_default(), actual)?;
    Some(format!(
        "{}, {difference}If that is intended, run the test with SWARMR_BLESS=1.",
        path.display()
    ))
}

/// Shows both texts from the first line that differs.
fn difference(expected: &str, actual: &str) -> Option<String> {
    let pairs = expected.lines().zip(actual.lines());
    let same = pairs.take_while(|(old, new)| old == new).count();
    let rest = |text: &str, sign: char| -> String {
        let lines = text.lines().skip(same).take(LINES_SHOWN);
        lines.map(|line| format!("{sign} {line}\n")).collect()
    };
    (expected != actual).then(|| {
        format!(
            "line {}:\n{}{}",
            same + 1,
            rest(expected, '-'),
            rest(actual, '+')
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_starts_at_the_first_changed_line() {
        assert_eq!(difference("a\nb\n", "a\nb\n"), None);
        assert_eq!(
            difference("a\nb\n", "a\nc\n").unwrap(),
            "line 2:\n- b\n+ c\n"
        );
        assert!(
            difference("a\n", "a").is_some(),
            "the last line break counts"
        );
    }
}
