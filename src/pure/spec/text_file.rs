//! Decodes text files as editors and shells save them: UTF-8 or UTF-16, with or without a byte order mark.

use std::borrow::Cow;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// A file that is not text in a supported encoding.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the file is not UTF-8 text or UTF-16 text: it has {found}; save it as UTF-8")]
pub struct EncodingError {
    /// The line number of the error, starting at 1.
    pub line: usize,
    found: String,
}

impl EncodingError {
    fn after(valid: &str, found: impl Into<String>) -> Self {
        Self {
            line: 1 + valid.matches('\n').count(),
            found: found.into(),
        }
    }
}

fn encoding_of(bytes: &[u8]) -> &'static Encoding {
    match bytes {
        // Without a byte order mark, detect UTF-16 by assuming that the first character is ASCII,
        // as YAML does.
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => UTF_16LE,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => UTF_16BE,
        _ => UTF_8,
    }
}

/// Like [`decode`], but replaces what is invalid. This suits searching a file that is not passed on.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    encoding_of(bytes).decode_with_bom_removal(bytes).0
}

/// Returns the text without a byte order mark. No byte is replaced or dropped.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let encoding = encoding_of(bytes);
    // Unlike `Encoding::decode`, a decoder keeps the text before an error, which gives its line.
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.unwrap_or_default());
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    if result != DecoderResult::InputEmpty {
        let found = match bytes.get(text.len()) {
            Some(byte) if encoding == UTF_8 => format!("the byte {byte:#04x}"),
            _ if bytes.len() == 2 * text.encode_utf16().count() + 1 => {
                "an incomplete last character".to_owned()
            }
            _ => "an unpaired surrogate".to_owned(),
        };
        return Err(EncodingError::after(&text, found));
    }
    match text.split_once('\0') {
        Some((valid, _)) => Err(EncodingError::after(valid, "a NUL character")),
        None => Ok(text.trim_start_matches('\u{feff}').to_owned()),
    }
}

/// Splits a text at LF, CRLF and CR.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// One line of an env file in the format of Docker's client, in which quotes and dollar signs are plain text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnvLine<'a> {
    /// The line number, starting at 1.
    pub number: usize,
    pub name: &'a str,
    /// `None` if the line has only a name, without `=`.
    pub value: Option<&'a str>,
}

impl EnvLine<'_> {
    pub fn error(&self) -> Option<String> {
        let name = self.name;
        (name.is_empty() || name.contains(char::is_whitespace))
            .then(|| format!("{name:?} is not a variable name: expected NAME=VALUE"))
    }

    /// Returns a warning if the value contains characters that an editor does not show: a carriage
    /// return or trailing whitespace.
    pub fn warning(&self) -> Option<&'static str> {
        if self.name == COMMENT {
            return Some(UNENDED_COMMENT);
        }
        let value = self.value?;
        if value.contains('\r') {
            Some(CARRIAGE_RETURN)
        } else {
            value
                .ends_with(char::is_whitespace)
                .then_some("the value ends with white space, which is kept")
        }
    }
}

pub const CARRIAGE_RETURN: &str =
    "the value has a carriage return, which does not end the line; save the file with LF or CRLF";

pub const UNENDED_COMMENT: &str = "a carriage return does not end the comment, so the text after \
                                   it is ignored; save the file with LF or CRLF";
const COMMENT: &str = "#";

/// Returns whether a comment includes what an editor shows as further lines.
pub fn is_unended_comment(line: &str) -> bool {
    line.starts_with(COMMENT) && line.trim_end().contains('\r')
}

/// The lines that are neither empty nor comments. A comment that needs a warning appears as the
/// name `#` without a value.
pub fn env_lines(text: &str) -> impl Iterator<Item = EnvLine<'_>> {
    (1..).zip(text.lines()).filter_map(|(number, line)| {
        let line = line.trim_start();
        let (name, value) = match line.split_once('=') {
            _ if is_unended_comment(line) => (COMMENT, None),
            _ if line.is_empty() || line.starts_with(COMMENT) => return None,
            Some((name, value)) => (name, Some(value)),
            None => (line.trim_end(), None),
        };
        Some(EnvLine {
            number,
            name,
            value,
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        for (bytes, line, cause) in [
            (&b"A=1\nB=caf\xe9\n"[..], 2, "the byte 0xe9"),
            (b"A=1\n\xe2\x82", 2, "the byte 0xe2"),
            (b"A=1\n\nB=\0", 3, "a NUL character"),
            (b"\xff\xfeA\0\n\0\0\xd8", 2, "an unpaired surrogate"),
            (b"\xff\xfeA\0=", 1, "an incomplete last character"),
            (b"\xff\xfe\0\0A\0\0\0", 1, "a NUL character"),
        ] {
            let error = decode(bytes).unwrap_err();
            assert_eq!((error.line, error.found.as_str()), (line, cause));
        }
    }

    #[test]
    fn env_lines_keep_their_values_and_report_invisible_characters() {
        let text = "# note\n\nA='1'\n  B=two words\r\nHOME \nC=1 \nD=1\rE=2\na b=c\n#\rF=1";
        let lines: Vec<_> = env_lines(text)
            .map(|it| {
                (
                    it.number,
                    it.name,
                    it.value,
                    it.warning().is_some(),
                    it.error().is_some(),
                )
            })
            .collect();
        let expected = [
            (3, "A", Some("'1'"), false, false),
            (4, "B", Some("two words"), false, false),
            (5, "HOME", None, false, false),
            (6, "C", Some("1 "), true, false),
            (7, "D", Some("1\rE=2"), true, false),
            (8, "a b", Some("c"), false, true),
            (9, "#", None, true, false),
        ];
        assert_eq!(lines, expected);
    }

    proptest! {
        #[test]
        fn every_encoding_gives_the_same_text(text in "[A-Z][\\PC\n]{0,20}", mark in "\u{feff}?") {
            let saved = format!("{mark}{text}");
            let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [saved.as_bytes(), &little, &big] {
                prop_assert_eq!(decode(bytes), Ok(text.clone()));
                prop_assert_eq!(decode_lossy(bytes), text.as_str());
            }
        }

        #[test]
        fn decoded_text_has_no_nul(bytes: Vec<u8>) {
            prop_assert!(!decode(&bytes).unwrap_or_default().contains('\0'));
        }
    }
}
