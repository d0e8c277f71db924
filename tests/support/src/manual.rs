//! Writes what the code knows into a page of the manual, and treats the result as a golden file.
//!
//! `SWARMR_BLESS=1 cargo test --workspace --lib manual_tests` updates the pages. A crate's tests run
//! in parallel, so only one of them may open a given page.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::golden_file;

const UNITS: [&str; 7] = ["bytes", "KiB", "MiB", "GiB", "ms", "s", "h"];

#[derive(Debug)]
#[must_use = "nothing is checked until `assert_current`"]
pub struct Page {
    path: PathBuf,
    text: String,
}

impl Page {
    /// Reads a file in `docs`.
    pub fn open(name: &str) -> Self {
        let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs")).join(name);
        let text = fs::read_to_string(&path).expect("the page is readable");
        Self { path, text }
    }

    /// Replaces the first figures that follow `anchor` on its line.
    pub fn figures(mut self, anchor: &str, figures: &[String]) -> Self {
        let mut at = self.end_of(anchor);
        for figure in figures {
            let line = self.text[at..].lines().next().unwrap_or_default();
            let offset = line.find(|c: char| c.is_ascii_digit());
            at += offset.unwrap_or_else(|| panic!("too few figures follow {anchor:?}"));
            let end = at + figure_length(&self.text[at..]);
            self.text.replace_range(at..end, figure);
            at += figure.len();
        }
        self
    }

    /// Replaces the rows of the table whose first two lines are `header`.
    pub fn rows(mut self, header: &str, rows: &[String]) -> Self {
        let at = self.end_of(header);
        let length = self.text[at..].find("\n\n").expect("a blank line follows");
        self.text.replace_range(at..at + length, &rows.join("\n"));
        self
    }

    /// Panics unless the first columns of the tables that start with `header` name exactly `keys`.
    /// Only the manual describes these keys, so their rows cannot be generated.
    pub fn assert_lists<'a>(self, header: &str, keys: impl Iterator<Item = &'a str>) -> Self {
        let listed: BTreeSet<&str> = self
            .text
            .split("\n\n")
            .filter(|paragraph| paragraph.starts_with(header))
            .flat_map(|table| table.lines().skip(2))
            .filter_map(|row| row.split('|').nth(1))
            .flat_map(|cell| cell.split('`').skip(1).step_by(2))
            .collect();
        let keys: BTreeSet<&str> = keys.collect();
        assert!(
            listed == keys,
            "{}, under {header:?}: describe {:?} and remove {:?}",
            self.path.display(),
            &keys - &listed,
            &listed - &keys
        );
        self
    }

    /// Panics if the replacements have changed the page.
    #[track_caller]
    pub fn assert_current(self) {
        golden_file::assert_matches(&self.path, &self.text);
    }

    fn end_of(&self, anchor: &str) -> usize {
        let found: Vec<_> = self.text.match_indices(anchor).collect();
        let [(at, _)] = found[..] else {
            panic!("{} must contain {anchor:?} once", self.path.display());
        };
        at + anchor.len()
    }
}

/// Returns the length of the number that `text` starts with, including its unit.
fn figure_length(text: &str) -> usize {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != ',');
    let number = numbers.next().unwrap_or_default().trim_end_matches(',');
    let unit = text[number.len()..]
        .strip_prefix(' ')
        .and_then(|rest| rest.split(|c: char| !c.is_alphabetic()).next())
        .filter(|word| UNITS.contains(word));
    number.len() + unit.map_or(0, |unit| 1 + unit.len())
}

/// Formats a whole number as in `16,384`.
pub fn count(number: impl ToString) -> String {
    let mut text = number.to_string();
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Formats a size in the largest unit that divides it.
pub fn bytes(size: impl TryInto<u64>) -> String {
    let Ok(size) = TryInto::<u64>::try_into(size) else {
        panic!("the size is negative");
    };
    let power = (size.trailing_zeros() as usize / 10).min(3);
    format!("{} {}", count(size >> (10 * power)), UNITS[power])
}

/// Formats a duration in whole hours, seconds or milliseconds.
pub fn duration(length: Duration) -> String {
    match (length.as_secs() % 3600, length.subsec_millis()) {
        (0, 0) => format!("{} h", length.as_secs() / 3600),
        (_, 0) => format!("{} s", length.as_secs()),
        _ => format!("{} ms", length.as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(text: &str) -> Page {
        Page {
            path: PathBuf::new(),
            text: text.to_owned(),
        }
    }

    #[test]
    fn outdated_figures_are_replaced_with_their_units() {
        let figures = [count(16_384), count(100), bytes(2_u64 << 20)];
        let page = page("| HTTP/2 | 1,000, 5 streams of 64 KiB | 431 |").figures("/2 |", &figures);
        assert_eq!(page.text, "| HTTP/2 | 16,384, 100 streams of 2 MiB | 431 |");
    }

    #[test]
    #[should_panic(expected = r#"describe {"new"} and remove {"old"}"#)]
    fn missing_and_removed_keys_are_named() {
        let page = page("| Key |\n|---|\n| `kept`, `old` |");
        drop(page.assert_lists("| Key |", ["kept", "new"].into_iter()));
    }
}
