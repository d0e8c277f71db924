//! Quotes rejected names in messages so that every character is visible.

/// Maximum number of characters of a name that a message shows. No valid name is this long.
const MAX_CHARACTERS: usize = 100;

/// Quotes a name and escapes everything but printable ASCII, which exposes look-alike letters,
/// invisible characters and terminal control codes.
pub(crate) fn quoted(name: &str) -> String {
    let count = name.chars().count();
    let escaped: String = name.chars().take(MAX_CHARACTERS).collect();
    let escaped = escaped.escape_default();
    if count > MAX_CHARACTERS {
        format!("\"{escaped}…\" ({count} characters)")
    } else {
        format!("\"{escaped}\"")
    }
}

/// Like `quoted`, and adds the first invalid character with its 1-based position.
pub fn quoted_with(name: &str, is_allowed: impl Fn(char) -> bool) -> String {
    let mut characters = name.chars().enumerate();
    match characters.find(|(_, character)| !is_allowed(*character)) {
        Some((index, invalid)) => {
            let invalid = invalid.escape_default();
            format!("{} with '{invalid}' at {}", quoted(name), index + 1)
        }
        None => quoted(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_characters_are_escaped() {
        let escaped = |name: &str| quoted_with(name, |it| it.is_ascii_alphanumeric());
        for (name, expected) in [
            ("web", r#""web""#),
            ("", r#""""#),
            ("we b", r#""we b" with ' ' at 3"#),
            // A Cyrillic letter that looks like the Latin `e`.
            ("w\u{435}b", r#""w\u{435}b" with '\u{435}' at 2"#),
            ("web\u{1f680}", r#""web\u{1f680}" with '\u{1f680}' at 4"#),
            ("\u{1b}[31mweb", r#""\u{1b}[31mweb" with '\u{1b}' at 1"#),
            ("we\u{200b}b", r#""we\u{200b}b" with '\u{200b}' at 3"#),
            ("web\n", r#""web\n" with '\n' at 4"#),
        ] {
            assert_eq!(escaped(name), expected);
        }
        let long = escaped(&"a".repeat(5_000));
        assert!(long.ends_with("a…\" (5000 characters)") && long.len() < 200);
    }
}
