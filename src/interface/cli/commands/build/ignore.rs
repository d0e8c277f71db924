//! The patterns of a `.dockerignore` file, with the meaning that Docker gives them.

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::str::Chars;

use swarmr_spec::text_file;

/// The characters that make a pattern more than a plain path.
const SPECIAL: [char; 5] = ['*', '?', '[', ']', '\\'];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}: invalid pattern {pattern:?}: {reason}")]
pub(crate) struct PatternError {
    line: usize,
    pattern: String,
    reason: SyntaxError,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum SyntaxError {
    #[error("expected a pattern after \"!\"")]
    EmptyException,
    #[error("expected a character after \"\\\"")]
    TrailingBackslash,
    #[error("expected a set of characters such as [a-z_], or \\[ for the bracket itself")]
    Class,
}

/// The patterns of one file. The last one that matches a path or a directory above it decides.
#[derive(Debug, Default)]
pub(crate) struct IgnoreRules(Vec<Pattern>);

#[derive(Debug)]
pub(super) struct Pattern {
    /// Whether it starts with `!`, and so includes what it matches.
    is_exception: bool,
    text: String,
    tokens: Vec<Token>,
}

#[derive(Debug)]
enum Token {
    Literal(String),
    /// One character that is in the ranges, or outside them if negated.
    Class {
        ranges: Vec<RangeInclusive<char>>,
        is_negated: bool,
    },
    /// Any text without a slash.
    WithinName,
    /// Nothing, or any text that ends with a slash.
    Directories,
    Anything,
}

/// The result for one path, from which those of the paths below it follow.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) is_ignored: bool,
    /// For each pattern, whether it has matched this path or a directory above it.
    matched: Vec<bool>,
}

impl IgnoreRules {
    pub(crate) fn parse(text: &str) -> Result<Self, PatternError> {
        let mut patterns = Vec::new();
        // Docker does not end a line at CR, and so sends the files that were meant to stay out.
        let lines = text_file::lines(text.strip_prefix('\u{feff}').unwrap_or(text));
        for (line, number) in lines.zip(1..) {
            // An indented `#` does not start a comment.
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            let pattern = Pattern::parse(line.trim()).map_err(|reason| PatternError {
                line: number,
                pattern: line.trim().to_owned(),
                reason,
            })?;
            patterns.push(pattern);
        }
        Ok(Self(patterns))
    }

    /// Decides on `path`, which is relative to the context. `parent` is the verdict for its directory,
    /// or the default at the top.
    pub(crate) fn check(&self, path: &str, parent: &Verdict) -> Verdict {
        let mut verdict = Verdict::default();
        for (index, pattern) in self.0.iter().enumerate() {
            // Docker does not try a pattern that would not change the result, so the paths below do
            // not inherit its match.
            let is_match = parent.matched.get(index) == Some(&true)
                || (pattern.is_exception == verdict.is_ignored && pattern.matches(path));
            if is_match {
                verdict.is_ignored = !pattern.is_exception;
            }
            verdict.matched.push(is_match);
        }
        verdict
    }

    /// Returns whether an exception [names](Pattern::names) `path`.
    pub(super) fn asks_for(&self, path: &str) -> bool {
        self.0.iter().any(|it| it.is_exception && it.names(path))
    }

    /// Returns whether an exception could include something below an ignored directory.
    pub(crate) fn has_exception_below(&self, directory: &str) -> bool {
        let directory = format!("{directory}/");
        let mut exceptions = self.0.iter().filter(|it| it.is_exception);
        exceptions.any(|pattern| match pattern.text.split_once(SPECIAL) {
            Some((start, _)) => start.starts_with(&directory) || directory.starts_with(start),
            None => pattern.text.starts_with(&directory),
        })
    }
}

/// Returns the pattern for a path, in which only `*` stays a wildcard.
pub(super) fn escaped(path: &str) -> String {
    let mut pattern = String::new();
    for char in path.chars() {
        if char != '*' && SPECIAL.contains(&char) {
            pattern.push('\\');
        }
        pattern.push(char);
    }
    pattern
}

impl Pattern {
    /// Parses a source of `COPY`, which has the same wildcards.
    pub(super) fn of_source(source: &str) -> Option<Self> {
        Self::parse(&format!("/{source}")).ok()
    }

    /// Returns whether it matches `path` by its name, as `.env*` does, and `*` or `*.txt` do not.
    pub(super) fn names(&self, path: &str) -> bool {
        let name = self.text.rsplit('/').next().unwrap_or_default();
        !name.starts_with('*') && self.matches(path)
    }

    pub(super) fn is_below(&self, directory: &str) -> bool {
        self.text.starts_with(&format!("{directory}/"))
    }

    fn parse(line: &str) -> Result<Self, SyntaxError> {
        let exception = line.strip_prefix('!').map(str::trim);
        if exception == Some("") {
            return Err(SyntaxError::EmptyException);
        }
        let text = clean(exception.unwrap_or(line));
        Ok(Self {
            is_exception: exception.is_some(),
            tokens: tokens(&text)?,
            text,
        })
    }

    /// Tracks every position that the tokens so far can reach, so that no pattern takes exponential time.
    pub(super) fn matches(&self, path: &str) -> bool {
        if let Some(Token::Literal(end)) = self.tokens.last()
            && !path.ends_with(end.as_str())
        {
            return false;
        }
        let mut positions = vec![0];
        for token in &self.tokens {
            positions = token.advance(path, &positions);
        }
        positions.last() == Some(&path.len())
    }
}

impl Token {
    /// Returns the offsets in `path` at which this token can end, if it begins at one of `starts`. Both
    /// are in ascending order.
    fn advance(&self, path: &str, starts: &[usize]) -> Vec<usize> {
        let mut ends = Vec::new();
        match self {
            Self::Literal(text) => {
                let matching = starts.iter().filter(|it| path[**it..].starts_with(text));
                ends.extend(matching.map(|start| start + text.len()));
            }
            Self::Class { ranges, is_negated } => {
                for start in starts {
                    let next = path[*start..].chars().next();
                    let next = next
                        .filter(|char| ranges.iter().any(|it| it.contains(char)) != *is_negated);
                    ends.extend(next.map(|char| start + char.len_utf8()));
                }
            }
            Self::WithinName | Self::Directories | Self::Anything => {
                let Some(first) = starts.first() else {
                    return ends;
                };
                for offset in (*first..=path.len()).filter(|it| path.is_char_boundary(*it)) {
                    let follows_slash = path[..offset].ends_with('/');
                    let continues = match self {
                        Self::WithinName => {
                            let previous = path[..offset].char_indices().next_back();
                            !follows_slash && ends.last() == previous.map(|it| it.0).as_ref()
                        }
                        Self::Directories => follows_slash,
                        _ => true,
                    };
                    if continues || starts.binary_search(&offset).is_ok() {
                        ends.push(offset);
                    }
                }
            }
        }
        ends
    }
}

/// Removes `.`, `..` and slashes at either end.
fn clean(pattern: &str) -> String {
    let mut parts = Vec::new();
    for part in pattern.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if pattern.starts_with('/') => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

fn tokens(pattern: &str) -> Result<Vec<Token>, SyntaxError> {
    // Before plain text, a leading `**` also matches the start of a name, as in `**.pyc`.
    if let Some(end) = pattern.strip_prefix("**")
        && !end.starts_with('/')
        && !end.contains(SPECIAL)
    {
        return Ok(vec![Token::Anything, Token::Literal(end.to_owned())]);
    }
    let mut tokens = Vec::new();
    let mut chars = pattern.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '*' if chars.next_if_eq(&'*').is_none() => tokens.push(Token::WithinName),
            '*' => {
                chars.next_if_eq(&'/');
                tokens.push(chars.peek().map_or(Token::Anything, |_| Token::Directories));
            }
            '?' => tokens.push(Token::Class {
                ranges: vec![RangeInclusive::new('/', '/')],
                is_negated: true,
            }),
            '[' => tokens.push(class(&mut chars).ok_or(SyntaxError::Class)?),
            '\\' => {
                let escaped = chars.next().ok_or(SyntaxError::TrailingBackslash)?;
                push_literal(&mut tokens, escaped);
            }
            char => push_literal(&mut tokens, char),
        }
    }
    Ok(tokens)
}

fn push_literal(tokens: &mut Vec<Token>, char: char) {
    match tokens.last_mut() {
        Some(Token::Literal(text)) => text.push(char),
        _ => tokens.push(Token::Literal(char.into())),
    }
}

/// Parses what follows a `[`. Only `^` negates a class; `!` does not.
fn class(chars: &mut Peekable<Chars<'_>>) -> Option<Token> {
    let member = |chars: &mut Peekable<Chars<'_>>| match chars.next()? {
        '-' | ']' => None,
        '\\' => chars.next(),
        char => Some(char),
    };
    let is_negated = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    while ranges.is_empty() || chars.next_if_eq(&']').is_none() {
        let low = member(chars)?;
        let high = match chars.next_if_eq(&'-') {
            Some(_) => member(chars).filter(|high| low <= *high)?,
            None => low,
        };
        ranges.push(low..=high);
    }
    Some(Token::Class { ranges, is_negated })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_ignored(file: &str, path: &str) -> bool {
        let rules = IgnoreRules::parse(file).unwrap();
        let ends = path.match_indices('/').map(|(index, _)| index);
        let mut verdict = Verdict::default();
        for end in ends.chain([path.len()]) {
            verdict = rules.check(&path[..end], &verdict);
        }
        verdict.is_ignored
    }

    #[test]
    fn patterns_match_as_in_docker() {
        for (file, ignored, kept) in [
            ("*.pyc", "a.pyc .pyc a.pyc/b", "shop/a.pyc a.pyc2"),
            ("**/*.pyc", "a.pyc shop/x/a.pyc", "a.py"),
            ("**.pyc", "a.pyc shop/a.pyc", "a.py"),
            ("**.py?", ".pyc shop/.pyc", "a.pyc"),
            ("**/cache", "cache a/cache a/cache/b", "mycache a/mycache"),
            ("static/**", "static/a static/a/b", "static staticfiles"),
            ("a/**/z", "a/z a/b/z a/b/c/z", "a/bz z"),
            ("a**z", "az a/z ab/c/z", "abz"),
            ("*/tmp*", "a/tmp a/tmp1/b", "tmp a/b/tmp"),
            ("a*b*c", "abc axbxbc", "a/bc ab/c"),
            ("log?", "logs logé", "log logs2"),
            ("v[0-9x]", "v1 vx", "vy v12"),
            ("v[^0-9]", "vx", "v1"),
            ("v[!0]", "v! v0", "v1"),
            (r"a\*[\]\-]", "a*] a*-", "ab]"),
            ("a.(b|c)+{1}$", "a.(b|c)+{1}$", "a.b"),
            ("/a/\n./b\nc/../d\n/../e", "a a/x b d e", "x/a c"),
            (".\n/\n../a", "", "a .a"),
            ("\u{feff}a\r\n  b  \r\n#c\n #d\ne #f", "a b #d", "#c e"),
            ("Env", "Env", "env"),
            ("*.md\n! README.md", "a.md", "README.md"),
            ("!README.md\n*.md", "README.md", ""),
            ("*\n!app\napp/tests", "a app/tests/a", "app app/a"),
            ("docs\n!/docs/keep", "docs docs/a", "docs/keep docs/keep/a"),
            ("a\n!a/b\na", "a/c", "a/b"),
        ] {
            for path in ignored.split_whitespace() {
                assert!(is_ignored(file, path), "{file:?} keeps {path}");
            }
            for path in kept.split_whitespace() {
                assert!(!is_ignored(file, path), "{file:?} ignores {path}");
            }
        }
    }

    #[test]
    fn invalid_patterns_are_reported_with_their_line() {
        for pattern in [
            "!", "a\\", "[", "[]", "[^]", "[a-]", "[-a]", "[z-a]", "[a-b-c]",
        ] {
            let error = IgnoreRules::parse(&format!("# comment\n{pattern}\n")).unwrap_err();
            assert_eq!((error.line, error.pattern.as_str()), (2, pattern));
        }
    }

    #[test]
    fn many_wildcards_do_not_backtrack() {
        let pattern = format!("{}b*", "*a".repeat(40));
        assert!(!is_ignored(&pattern, &"a".repeat(200)));
    }

    #[test]
    fn ignored_directories_are_entered_only_for_exceptions() {
        for (exception, expected) in [
            ("docs/keep", true),
            ("**/keep", true),
            ("d*/keep", true),
            ("docs2/keep", false),
            ("app/*.py", false),
        ] {
            let rules = IgnoreRules::parse(&format!("docs\n!{exception}")).unwrap();
            assert_eq!(rules.has_exception_below("docs"), expected, "{exception}");
        }
    }
}
