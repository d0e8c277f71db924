//! Output formatting for commands: tables, JSON, templates, ages and sizes.

pub(crate) mod data;
pub(crate) mod failure;
pub(crate) mod format;
pub(crate) mod frames;
pub(crate) mod go_types;
pub(crate) mod inspect;
mod safe_text;
pub(crate) mod table;
pub(crate) mod template;
pub(crate) mod terminal;

use std::borrow::Cow;
use std::fmt;

// These are shared with the web UI.
pub(crate) use swarmr_api_types::format::{
    capitalised, escape_controls, familiar_image, short_id, size, word,
};

pub(crate) use self::safe_text::{Printable, SafeText, safe_format, safe_writeln};

/// Builds a string with a closure that uses `write!`.
pub(crate) fn text(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut text = String::new();
    match write(&mut text) {
        // Writing to a string cannot fail.
        Ok(()) | Err(fmt::Error) => text,
    }
}

/// Formats a number of bytes that may not have been measured.
pub(crate) fn size_or_unknown(bytes: Option<u64>) -> String {
    match bytes {
        Some(bytes) => size(i64::try_from(bytes).unwrap_or(i64::MAX)),
        None => "N/A".to_owned(),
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
