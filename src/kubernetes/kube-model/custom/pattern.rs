//! The regular expressions of schemas, which are written in Go's syntax.

use regex_lite::{Regex, RegexBuilder};

/// The size of a compiled pattern in bytes, which also bounds the work for each character of input.
const MAX_SIZE: usize = 1 << 20;

/// Returns whether a pattern is valid in Go but uses a feature that the engine lacks.
pub(crate) fn is_unsupported(pattern: &str) -> bool {
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        if char == '\\' && matches!(chars.next(), Some('p' | 'P' | 'Q')) {
            return true;
        }
    }
    false
}

pub(crate) fn compile(pattern: &str) -> Result<Regex, regex_lite::Error> {
    let mut builder = RegexBuilder::new(&translate(pattern));
    builder.size_limit(MAX_SIZE).build()
}

/// Escapes the characters that are literals in Go and syntax for the engine.
fn translate(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    // The length of the output at the start of the current character class.
    let mut class = None;
    let mut follows_shorthand = false;
    while let Some(char) = rest.chars().next() {
        let after = &rest[char.len_utf8()..];
        let next = after.chars().next().unwrap_or_default();
        let through = |end: &str| after.find(end).map_or(1, |at| 1 + at + end.len());
        let (length, literal) = match (char, class) {
            ('\\', _) if next.is_ascii_punctuation() => (2, Some(next)),
            ('\\', _) if after.starts_with("x{") => (through("}"), None),
            ('\\', _) => ((1 + next.len_utf8()).min(rest.len()), None),
            ('[', None) => {
                let length = 1 + usize::from(next == '^');
                class = Some(out.len() + length);
                (length, None)
            }
            ('[', Some(_)) if next == ':' && after.get(..10).unwrap_or(after).contains(":]") => {
                (through(":]"), None)
            }
            (']', Some(start)) if out.len() > start => {
                class = None;
                (1, None)
            }
            ('[' | ']' | '&' | '~', Some(_)) => (1, Some(char)),
            ('-', Some(_)) if follows_shorthand || next == '-' => (1, Some(char)),
            ('{', None) if is_repetition(after) => (through("}"), None),
            ('{' | '}', None) => (1, Some(char)),
            _ => (char.len_utf8(), None),
        };
        match literal {
            Some(char) => out.push_str(&format!("\\x{:02x}", u32::from(char))),
            None => out.push_str(&rest[..length]),
        }
        follows_shorthand = char == '\\' && "dDsSwW".contains(next);
        rest = &rest[length..];
    }
    out
}

/// Returns whether the text after `{` continues as `2}`, `2,}` or `2,5}`.
fn is_repetition(text: &str) -> bool {
    let is_digit = |char: char| char.is_ascii_digit();
    let rest = text.trim_start_matches(is_digit);
    let end = rest.strip_prefix(',').unwrap_or(rest);
    rest.len() < text.len() && end.trim_start_matches(is_digit).starts_with('}')
}
