//! Detects a log line's severity from a JSON or logfmt field, or from a word before the message.
//! Whether the line came from stdout or stderr is ignored, because many programs write everything
//! to one of them. Performs no I/O.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    Normal,
    Warning,
    Error,
}

/// Severity fields of structured log lines.
const FIELDS: [&str; 6] = [
    "\"level\":",
    "\"severity\":",
    "\"lvl\":",
    "level=",
    "severity=",
    "lvl=",
];
/// Number of leading words searched in an unstructured line, to allow for a timestamp and other
/// prefixes.
const WORDS: usize = 6;

impl Level {
    pub(super) fn of(line: &str) -> Self {
        let field = FIELDS.iter().find_map(|field| line.split_once(field));
        let found = match field {
            Some((_, value)) => Self::read(first_word(value)),
            None => line.split_whitespace().take(WORDS).find_map(level_of_word),
        };
        found.unwrap_or(Self::Normal)
    }

    /// Returns the CSS class.
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Normal => "usual",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }

    fn read(word: &str) -> Option<Self> {
        Some(match word.to_ascii_lowercase().as_str() {
            "trace" | "debug" | "info" | "notice" | "log" => Self::Normal,
            "warn" | "warning" => Self::Warning,
            "err" | "error" | "severe" | "crit" | "critical" | "alert" | "emerg" | "panic"
            | "fatal" => Self::Error,
            _ => return None,
        })
    }
}

fn first_word(text: &str) -> &str {
    let text = text.trim_start_matches([' ', '"']);
    let end = text.find(|char: char| !char.is_ascii_alphabetic());
    text.get(..end.unwrap_or(text.len())).unwrap_or_default()
}

/// Recognizes `ERROR`, `WARN:` or `[error]`, but not the same words in ordinary text.
fn level_of_word(word: &str) -> Option<Level> {
    let bare = word.trim_matches(|char: char| !char.is_ascii_alphabetic());
    let is_marked = word.starts_with('[') || bare.chars().all(|char| char.is_ascii_uppercase());
    Level::read(bare).filter(|_| is_marked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_comes_only_from_the_level_marker() {
        for (line, level) in [
            ("an error in a sentence", Level::Normal),
            ("0 errors, no ERRORS", Level::Normal),
            ("2026-11-23 02:30:00,120 ERROR [main] no room", Level::Error),
            ("2026-11-23 02:30:00 UTC [42] FATAL:  no room", Level::Error),
            ("2026/11/23 02:30:00 [warn] 31#31: slow", Level::Warning),
            ("INFO what came after ERROR", Level::Normal),
            (r#"{"time":1,"level":"error","msg":"x"}"#, Level::Error),
            (r#"{"severity": "WARNING"}"#, Level::Warning),
            ("ts=1 level=warn msg=\"an ERROR\"", Level::Warning),
            ("level=9 ERROR", Level::Normal),
            ("", Level::Normal),
        ] {
            assert_eq!(Level::of(line), level, "{line}");
        }
    }
}
