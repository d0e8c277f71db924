//! Escaping of untrusted text for terminals and line-based logs.

use std::borrow::Cow;

/// Makes `text` one line that cannot control a terminal, by writing each character that could as
/// `\n`, `\r`, `\t` or `\u{1b}`.
///
/// Backslashes stay as they are, so escaping twice changes nothing. The result is for reading, and
/// cannot be converted back.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) {
            escaped.extend(character.escape_default())
        } else {
            escaped.push(character)
        }
    }
    Cow::Owned(escaped)
}

const fn is_control(character: char) -> bool {
    matches!(
        character,
        // C0 controls, DEL and C1 controls.
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}'
        // The line and paragraph separators.
        | '\u{2028}' | '\u{2029}'
        // Unicode's `Bidi_Control` characters, which reorder the text around them.
        | '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_become_visible() {
        for (text, expected) in [
            ("\u{1b}[2Jweb\r", r"\u{1b}[2Jweb\r"),
            ("a\tb\nc\0", r"a\tb\nc\u{0}"),
            ("\u{7f}\u{85}\u{9b}", r"\u{7f}\u{85}\u{9b}"),
            ("\u{2028}\u{2029}", r"\u{2028}\u{2029}"),
            ("\u{202e}\u{2066}\u{200f}", r"\u{202e}\u{2066}\u{200f}"),
        ] {
            assert_eq!(escape_controls(text), expected);
            assert_eq!(escape_controls(expected), expected);
        }
    }

    #[test]
    fn ordinary_text_in_any_script_is_unchanged() {
        let text = "ç \"q\" C:\\dir 名前 שלום \u{a0} 👩\u{200d}💻";
        assert_eq!(escape_controls(text), text);
    }
}
