//! Files of environment variables: `.env` and `env_file`.

use std::collections::BTreeMap;

use swarmr_spec::text_file;

use crate::finding::Findings;
use crate::node::Place;
use crate::release::references;
use crate::variables::{Expanded, Lookup};

/// Maximum total size of one file's values. A value can interpolate earlier ones, so the size could
/// otherwise grow exponentially.
const MAX_BYTES: usize = 16 << 20;

/// Adds the variables of a file to `found`, with the syntax of Docker Compose: `NAME=VALUE` or
/// `NAME: VALUE`, optionally after `export`. Values are interpolated unless they are in single quotes,
/// from `outer` first and then from `found`. A name alone takes its value from `outer`.
pub(crate) fn read(
    file: &str,
    bytes: &[u8],
    outer: &Lookup<'_>,
    found: &mut BTreeMap<String, String>,
    findings: &Findings,
) {
    let text = decode(file, bytes, findings);
    let mut lines = (1..).zip(text.lines());
    let mut total_bytes = 0;
    // The text after a closing quote, if it holds another assignment that is still to be parsed.
    let mut pending = None;
    while let Some((number, line)) = pending.take().or_else(|| lines.next()) {
        let line = line.trim_start();
        if text_file::is_unended_comment(line) {
            findings.warn(&place(file, number), "", text_file::UNENDED_COMMENT);
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = place(file, number);
        let line = without_export(line);
        let Some((name, value)) = line.split_once(['=', ':']) else {
            let name = without_comment(line);
            if !name
                .chars()
                .all(|it| it.is_alphanumeric() || "_.-[]".contains(it))
            {
                findings.error(&place, "", invalid_name(name));
            }
            found.extend(
                outer
                    .get(name)
                    .map(|value| (name.to_owned(), value.to_owned())),
            );
            continue;
        };
        let name = name.trim_end();
        if name.is_empty() || name.contains(char::is_whitespace) {
            findings.error(&place, "", invalid_name(name));
            continue;
        }
        let value = value.trim_start();
        if value.trim_end().contains('\r') {
            findings.warn(&place, name, text_file::CARRIAGE_RETURN);
        }
        let known = outer.or(found);
        let expanded = match value.chars().next().filter(|it| ['"', '\''].contains(it)) {
            None => known.expand(without_comment(value)),
            Some(quote) => {
                let Some((inside, (number, rest))) = quoted(quote, (number, value), &mut lines)
                else {
                    findings.error(&place, name, format!("the quote {quote} is not closed"));
                    break;
                };
                if rest.contains('=') {
                    pending = Some((number, rest));
                } else if !rest.is_empty() && !rest.starts_with('#') {
                    findings.warn(&place, name, "the text after the closing quote is ignored");
                }
                unescape(&inside, quote, &known)
            }
        };
        match expanded {
            Ok(expanded) => {
                expanded.warn_of_unset(&place, name, findings);
                total_bytes += expanded.text.len();
                if total_bytes > MAX_BYTES {
                    let message = format!("the values exceed {MAX_BYTES} bytes in total");
                    findings.error(&place, name, message);
                    break;
                }
                found.insert(name.to_owned(), expanded.text);
            }
            Err(message) => findings.error(&place, name, message),
        }
    }
}

/// Like [`read`], but for `format: raw`, in which quotes and dollar signs are plain text, as in
/// Docker's client.
pub(crate) fn read_raw(
    file: &str,
    bytes: &[u8],
    outer: &Lookup<'_>,
    found: &mut BTreeMap<String, String>,
    findings: &Findings,
) {
    for line in text_file::env_lines(&decode(file, bytes, findings)) {
        let place = place(file, line.number);
        if let Some(message) = line.error() {
            findings.error(&place, "", message);
        } else if let Some(message) = line.warning() {
            findings.warn(&place, line.name, message);
        }
        let value = line.value.or_else(|| outer.get(line.name));
        found.extend(value.map(|value| (line.name.to_owned(), value.to_owned())));
    }
}

/// One variable of an env file.
pub(crate) struct Assignment {
    pub name: String,
    /// Whether it is more than a name.
    pub has_value: bool,
    /// The variables that its value may be made of.
    pub references: Vec<String>,
    /// Its text, with what separates it from the next.
    pub written: String,
}

/// Splits a file where [`read`] does, without its comment lines.
pub(crate) fn assignments(text: &str) -> Vec<Assignment> {
    let mut found = Vec::new();
    let mut lines = (1..).zip(text.lines());
    let mut pending = None;
    while let Some((number, line)) = pending.take().or_else(|| lines.next()) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let mut written = format!("{line}\n");
        let Some((name, value)) = without_export(line).split_once(['=', ':']) else {
            let name = without_comment(without_export(line)).to_owned();
            found.push(Assignment {
                has_value: false,
                references: vec![name.clone()],
                name,
                written,
            });
            continue;
        };
        let value = value.trim_start();
        let quote = value.chars().next().filter(|it| ['"', '\''].contains(it));
        let mut ahead = lines.clone();
        if let Some(quote) = quote
            && let Some((inside, (last, rest))) = quoted(quote, (number, value), &mut ahead)
            && (last > number || rest.contains('='))
        {
            lines = ahead;
            pending = rest.contains('=').then_some((last, rest));
            let start = &line[..line.len() - value.len()];
            let end = if pending.is_some() { ' ' } else { '\n' };
            written = format!("{start}{quote}{inside}{quote}{end}");
        }
        let interpolated = if quote == Some('\'') { "" } else { &written };
        found.push(Assignment {
            name: name.trim_end().to_owned(),
            has_value: true,
            references: references(interpolated).collect(),
            written,
        });
    }
    found
}

fn without_export(line: &str) -> &str {
    line.strip_prefix("export")
        .filter(|rest| rest.starts_with([' ', '\t']))
        .map_or(line, str::trim_start)
}

fn place(file: &str, line: usize) -> Place {
    Place {
        file: file.into(),
        line,
    }
}

fn decode(file: &str, bytes: &[u8], findings: &Findings) -> String {
    text_file::decode(bytes).unwrap_or_else(|error| {
        findings.error(&place(file, error.line), "", error.to_string());
        String::new()
    })
}

fn invalid_name(name: &str) -> String {
    format!("{name:?} is not a variable name: expected NAME=VALUE")
}

fn without_comment(text: &str) -> &str {
    text.split_once(" #")
        .map_or(text, |(value, _)| value)
        .trim_end()
}

/// A line's number and its remaining text.
type Line<'a> = (usize, &'a str);

/// Reads a quoted value, which may span lines. Returns it with the rest of its last line.
fn quoted<'a>(
    quote: char,
    first: Line<'a>,
    lines: &mut impl Iterator<Item = Line<'a>>,
) -> Option<(String, Line<'a>)> {
    let mut number = first.0;
    let mut line = &first.1[quote.len_utf8()..];
    let mut inside = String::new();
    loop {
        let mut is_escaped = false;
        for (index, char) in line.char_indices() {
            if char == quote && !is_escaped {
                inside.push_str(&line[..index]);
                return Some((inside, (number, line[index + quote.len_utf8()..].trim())));
            }
            is_escaped = char == '\\' && !is_escaped;
        }
        inside.push_str(line);
        inside.push('\n');
        (number, line) = lines.next()?;
    }
}

fn unescape(inside: &str, quote: char, known: &Lookup<'_>) -> Result<Expanded, String> {
    if quote == '\'' {
        return Ok(Expanded {
            text: inside.replace("\\'", "'"),
            unset: Vec::new(),
        });
    }
    // Resolve escapes before interpolating, so that backslashes in a variable's value are
    // preserved.
    let mut text = String::new();
    let mut chars = inside.chars();
    while let Some(char) = chars.next() {
        if char != '\\' {
            text.push(char);
            continue;
        }
        match chars.next() {
            Some('a') => text.push('\x07'),
            Some('b') => text.push('\x08'),
            Some('f') => text.push('\x0c'),
            Some('n') => text.push('\n'),
            Some('r') => text.push('\r'),
            Some('t') => text.push('\t'),
            Some('v') => text.push('\x0b'),
            Some('$') => text.push_str("$$"),
            Some(other @ ('"' | '\\')) => text.push(other),
            Some('0') => match octal(chars.as_str()) {
                Some(char) => {
                    text.push(char);
                    chars.nth(2);
                }
                None => text.push_str("\\0"),
            },
            Some(other) => text.extend(['\\', other]),
            None => text.push('\\'),
        }
    }
    known.expand(&text)
}

/// Decodes the first three characters of `text` as an octal character code. Returns `None` for NUL,
/// which an environment variable cannot contain.
fn octal(text: &str) -> Option<char> {
    let digits = text.get(..3).filter(|it| !it.starts_with('+'))?;
    let code = u8::from_str_radix(digits, 8).ok()?;
    (code != 0).then_some(char::from(code))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Variables;

    fn read(
        file: &str,
        bytes: &[u8],
        outer: &Variables,
        findings: &Findings,
    ) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        super::read(file, bytes, &outer.lookup(), &mut found, findings);
        found
    }

    /// The expected values are those of Docker Compose 5.
    #[test]
    fn unusual_lines_have_the_values_of_compose() {
        let shell = Variables([("S".to_owned(), "shell".to_owned())].into());
        for (text, value, warns) in [
            ("P: one", "one", false),
            ("P : a=b", "a=b", false),
            ("P=a: b", "a: b", false),
            ("export\tP=1", "1", false),
            ("P=\"one\"  # c=d", "one", false),
            ("Q=\"one\" P=2", "2", false),
            ("P=\"one\"x", "one", true),
            (r"P='a\'b'", "a'b", false),
            (r"P='a\\'", r"a\\", false),
            (r#"P="a\'b""#, r"a\'b", false),
            (r#"P="\0101\101""#, r"A\101", false),
            ("P= #x", "#x", false),
            ("P=a\t#x", "a\t#x", false),
            ("P=5$ $1 $(x)", "5$ $1 $(x)", false),
            (r#"P="\a\v\q\\$S""#, "\x07\x0b\\q\\shell", false),
            ("S=file\nP=$S", "shell", false),
            ("Q=1\nQ=2\nP=$Q", "2", false),
            ("P=1\n# note\rP=2", "1", true),
            ("P=pa$sword", "pa", true),
            ("P=a\rQ=b", "a\rQ=b", true),
        ] {
            let findings = Findings::default();
            assert_eq!(
                read("f", text.as_bytes(), &shell, &findings)["P"],
                value,
                "{text}"
            );
            assert!(!findings.any_error(), "{text}");
            assert_eq!(!findings.into_sorted().is_empty(), warns, "{text}");
        }
        for text in ["P Q", "YWJj/+", "=1"] {
            let findings = Findings::default();
            assert!(
                read("f", text.as_bytes(), &shell, &findings).is_empty() && findings.any_error(),
                "{text}"
            );
        }
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        let known = Variables([("HOME".to_owned(), "/root".to_owned())].into());
        let text = "\u{feff}# comment\n\nA=1\nexport B = two words # not this\nC='$A # ${'\n\
                    D=\"$A\\n\\\"x\\\" \\$A\"\nE=\"first\nsecond\"\nHOME\nNOWHERE\nF=\nG=$A$B\nH=a#b\n";
        let findings = Findings::default();
        let found = read(".env", text.as_bytes(), &known, &findings);
        let expected = [
            ("A", "1"),
            ("B", "two words"),
            ("C", "$A # ${"),
            ("D", "1\n\"x\" $A"),
            ("E", "first\nsecond"),
            ("F", ""),
            ("G", "1two words"),
            ("H", "a#b"),
            ("HOME", "/root"),
        ];
        let found: Vec<_> = found
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        assert_eq!(found, expected);
        assert_eq!(findings.into_sorted(), []);
    }

    #[test]
    fn errors_carry_their_line() {
        let findings = Findings::default();
        let text = "A=1\na b=2\nC=\"open\nD=4\n";
        assert_eq!(
            read("f", text.as_bytes(), &Variables::default(), &findings).len(),
            1
        );
        let messages: Vec<String> = findings
            .into_sorted()
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            messages,
            [
                "f:2: \"a b\" is not a variable name: expected NAME=VALUE",
                "f:3: C: the quote \" is not closed"
            ]
        );
    }

    /// If the parser rescanned all earlier lines for each new line, this test would take an hour.
    #[test]
    fn unclosed_quote_is_reported_quickly() {
        let findings = Findings::default();
        let text = format!("A=\"{}", "\n".repeat(4 << 20));
        let found = read("f", text.as_bytes(), &Variables::default(), &findings);
        assert!(found.is_empty() && findings.any_error());
    }

    #[test]
    fn expansion_size_is_limited() {
        let mut text = "A0=0123456789\n".to_owned();
        for line in 1..100 {
            text.push_str(&format!(
                "A{line}={}\n",
                format!("$A{}", line - 1).repeat(8)
            ));
        }
        let findings = Findings::default();
        let found = read("f", text.as_bytes(), &Variables::default(), &findings);
        let bytes: usize = found.values().map(String::len).sum();
        assert!(bytes <= MAX_BYTES && findings.any_error(), "{bytes}");
    }
}
