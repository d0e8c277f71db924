//! How messages show a name that was refused: so that everything in it can be seen.

/// Longer ones are cut off; no name is that long.
const MOST_CHARACTERS: usize = 100;

/// A name in quotes. What is not plain ASCII stands as its number: letters that look like others, and what looks like
/// nothing or would command a terminal.
pub(crate) fn quoted(name: &str) -> String {
    let count = name.chars().count();
    let shown: String = name.chars().take(MOST_CHARACTERS).collect();
    let shown = shown.escape_default();
    match count > MOST_CHARACTERS {
        true => format!("\"{shown}…\" ({count} characters)"),
        false => format!("\"{shown}\""),
    }
}

/// The same, with the first character that is not allowed and its place, from 1.
pub fn quoted_with(name: &str, is_allowed: impl Fn(char) -> bool) -> String {
    let mut characters = name.chars().enumerate();
    match characters.find(|(_, character)| !is_allowed(*character)) {
        Some((place, wrong)) => {
            let wrong = wrong.escape_default();
            format!("{} with '{wrong}' at {}", quoted(name), place + 1)
        }
        None => quoted(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_told_apart_is_shown_as_its_number() {
        let shown = |name: &str| quoted_with(name, |it| it.is_ascii_alphanumeric());
        for (name, expected) in [
            ("web", r#""web""#),
            ("", r#""""#),
            ("we b", r#""we b" with ' ' at 3"#),
            // The Cyrillic letter.
            ("w\u{435}b", r#""w\u{435}b" with '\u{435}' at 2"#),
            ("web\u{1f680}", r#""web\u{1f680}" with '\u{1f680}' at 4"#),
            ("\u{1b}[31mweb", r#""\u{1b}[31mweb" with '\u{1b}' at 1"#),
            ("we\u{200b}b", r#""we\u{200b}b" with '\u{200b}' at 3"#),
            ("web\n", r#""web\n" with '\n' at 4"#),
        ] {
            assert_eq!(shown(name), expected);
        }
        let long = shown(&"a".repeat(5_000));
        assert!(long.ends_with("a…\" (5000 characters)") && long.len() < 200);
    }
}
