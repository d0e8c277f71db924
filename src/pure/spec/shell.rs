//! Quoting for POSIX shells.
//!
//! A command that swarmr suggests is meant to be pasted. Every part of it that is not a validated
//! name goes through [`quote`]: paths, images, labels, host names and commands.

/// Returns `word` in a form that a shell reads as one argument, without expanding it.
pub fn quote(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-./:,@+=".contains(it);
    // zsh expands a leading `=` to the path of a program.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_that_a_shell_would_change_are_quoted() {
        for word in ["web", "/srv/a.b:to=DESTINATION", "host:5000/app@sha256:0f"] {
            assert_eq!(quote(word), word);
        }
        for (word, quoted) in [
            ("", "''"),
            ("/my files $(touch pasted)", "'/my files $(touch pasted)'"),
            ("it's", r"'it'\''s'"),
            ("~/a", "'~/a'"),
            ("=ls", "'=ls'"),
            ("data-{{.Task.Slot}}", "'data-{{.Task.Slot}}'"),
            ("a;b", "'a;b'"),
        ] {
            assert_eq!(quote(word), quoted);
        }
    }
}
