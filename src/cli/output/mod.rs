//! Output formatting for commands: tables, JSON, templates, ages and sizes.

pub(crate) mod data;
pub(crate) mod failure;
pub(crate) mod format;
pub(crate) mod frames;
pub(crate) mod go_types;
pub(crate) mod inspect;
pub(crate) mod table;
pub(crate) mod template;
pub(crate) mod terminal;

use std::borrow::Cow;
use std::fmt;

// These are shared with the web UI.
pub(crate) use swarmr_api_types::format::{capitalised, familiar_image, short_id, size, word};

/// Builds a string with a closure that uses `write!`.
pub(crate) fn text(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut text = String::new();
    match write(&mut text) {
        // Writing to a string cannot fail.
        Ok(()) | Err(fmt::Error) => text,
    }
}

/// Shortens `text` to `width` characters, including a final ellipsis, by dropping whole words. The first word
/// is kept even if it is longer, because a partial name or number would be misleading.
pub(crate) fn truncate_words(text: &str, width: usize) -> Cow<'_, str> {
    if text.chars().count() <= width {
        return Cow::Borrowed(text);
    }
    let spaces = text
        .char_indices()
        .take(width)
        .filter(|(_, char)| char.is_whitespace());
    let end = spaces.last().map(|(index, _)| index);
    match end.or_else(|| text.find(char::is_whitespace)) {
        Some(end) => Cow::Owned(format!(
            "{}…",
            text[..end].trim_end_matches([' ', ',', ';', ':'])
        )),
        None => Cow::Borrowed(text),
    }
}

/// Escapes control characters other than newline and tab, so that untrusted text in a message
/// cannot inject terminal escape sequences.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    let is_control = |char: char| char.is_control() && !matches!(char, '\n' | '\t');
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        match is_control(char) {
            true => shown.extend(char.escape_default()),
            false => shown.push(char),
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_controls("a\tb\nç"), "a\tb\nç");
        assert_eq!(escape_controls("\u{1b}[2Jweb\r"), r"\u{1b}[2Jweb\r");
    }
}
