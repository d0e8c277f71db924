//! Variable interpolation (`$NAME`, `${NAME:-default}`, …) as defined by the Compose Specification.

use std::collections::BTreeMap;

use crate::finding::Findings;
use crate::node::{Node, Place, Value, is_foreign_extension, path};

/// Maximum nesting depth of defaults.
const MAX_DEPTH: usize = 16;
/// Maximum number of bytes past the first closing brace that are searched for a matching one. The
/// limit keeps the search linear in the input.
const BRACE_LOOKAHEAD: usize = 256;
/// Maximum size of an interpolated string.
const MAX_TEXT_BYTES: usize = 1 << 20;

/// Variable names and values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Variables(pub BTreeMap<String, String>);

/// A chain of borrowed variable sets. A name is resolved in the first set that defines it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lookup<'a>(Vec<&'a BTreeMap<String, String>>);

/// An interpolated string.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Expanded {
    pub text: String,
    /// Unset variables without a default. They expand to the empty string.
    pub unset: Vec<String>,
}

impl Expanded {
    pub(crate) fn warn_of_unset(&self, position: &Place, key: &str, findings: &Findings) {
        for name in &self.unset {
            let message = format!(
                "the variable {name} is not set and expands to nothing; write $$ for a dollar sign"
            );
            findings.warn_of_kind(position, key, "unset variable", Some(name), message);
        }
    }
}

impl Variables {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The non-empty items of a variable that holds a list.
    pub fn list<'a>(
        &'a self,
        name: &str,
        separator: &'a str,
    ) -> impl Iterator<Item = String> + use<'a> {
        let items = self.get(name).unwrap_or_default().split(separator);
        items
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
    }

    /// Adds the variables that are not set yet.
    pub fn fill_in(&mut self, others: &BTreeMap<String, String>) {
        for (name, value) in others {
            self.0.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }

    pub fn expand(&self, text: &str) -> Result<Expanded, String> {
        self.lookup().expand(text)
    }

    /// Interpolates every string below `node`. `budget` is the total number of bytes by which the
    /// strings may grow.
    pub fn apply(&self, node: &mut Node, at: &str, findings: &Findings, budget: &mut usize) {
        self.lookup().apply(node, at, findings, budget);
    }

    pub(crate) fn lookup(&self) -> Lookup<'_> {
        Lookup(vec![&self.0])
    }
}

impl<'a> Lookup<'a> {
    /// Returns a lookup that tries these variables first and falls back to `others`.
    pub(crate) fn or(&self, others: &'a BTreeMap<String, String>) -> Self {
        Self(self.0.iter().copied().chain([others]).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
        self.0
            .iter()
            .find_map(|set| set.get(name))
            .map(String::as_str)
    }

    pub(crate) fn expand(&self, text: &str) -> Result<Expanded, String> {
        let mut expanded = Expanded::default();
        expanded.text = self.all(text, 0, &mut expanded.unset)?;
        Ok(expanded)
    }

    /// Interpolates every string below `node`, except keys. `budget` is the total number of bytes
    /// by which they may grow.
    pub(crate) fn apply(&self, node: &mut Node, at: &str, findings: &Findings, budget: &mut usize) {
        match &mut node.value {
            Value::Null => {}
            _ if *budget == 0 => {}
            Value::Text { text, .. } if !text.contains('$') => {}
            Value::Text { text, quoted } => match self.expand(text) {
                Ok(expanded) => {
                    expanded.warn_of_unset(&node.place, at, findings);
                    let added_bytes = expanded.text.len().saturating_sub(text.len());
                    *budget = budget.saturating_sub(added_bytes);
                    if *budget == 0 {
                        let message = "the files are too long after interpolation";
                        findings.error(&node.place, at, message);
                    }
                    *text = expanded.text;
                    // An interpolated value is a string, as in Compose. The exception is
                    // `x-swarmr`, where the type is inferred from the resulting text.
                    *quoted |= !at.contains(".x-swarmr");
                }
                Err(message) => findings.error(&node.place, at, message),
            },
            Value::List(items) => {
                for (number, item) in items.iter_mut().enumerate() {
                    self.apply(item, &format!("{at}[{number}]"), findings, budget);
                }
            }
            Value::Map(entries) => {
                for entry in entries {
                    self.apply(&mut entry.node, &path(at, &entry.key), findings, budget);
                }
            }
        }
    }

    fn all(&self, text: &str, level: usize, unset: &mut Vec<String>) -> Result<String, String> {
        let mut output = String::new();
        let mut rest = text;
        while let Some(dollar) = rest.find('$') {
            if output.len() > MAX_TEXT_BYTES {
                return Err(format!(
                    "the interpolated value exceeds {MAX_TEXT_BYTES} bytes"
                ));
            }
            output.push_str(&rest[..dollar]);
            rest = &rest[dollar + 1..];
            if let Some(after) = rest.strip_prefix('$') {
                output.push('$');
                rest = after;
            } else if let Some(inside) = rest.strip_prefix('{') {
                let end = find_closing_brace(inside).ok_or_else(|| {
                    format!("{text:?}: \"${{\" is not closed; write $$ for a literal dollar sign")
                })?;
                output.push_str(&self.braced(&inside[..end], level, unset)?);
                rest = &inside[end + 1..];
            } else {
                let name = name_of(rest);
                if name.is_empty() {
                    output.push('$');
                } else {
                    output.push_str(&self.value(name, unset));
                }
                rest = &rest[name.len()..];
            }
        }
        output.push_str(rest);
        Ok(output)
    }

    fn value(&self, name: &str, unset: &mut Vec<String>) -> String {
        self.get(name).map_or_else(
            || {
                unset.push(name.to_owned());
                String::new()
            },
            str::to_owned,
        )
    }

    /// Expands the expression between the braces.
    fn braced(
        &self,
        inside: &str,
        level: usize,
        unset: &mut Vec<String>,
    ) -> Result<String, String> {
        let name = name_of(inside);
        let rest = &inside[name.len()..];
        let invalid = || {
            format!(
                "invalid interpolation ${{{inside}}}: expected ${{NAME}}, or NAME followed by :-DEFAULT, \
                 -DEFAULT, :?MESSAGE, ?MESSAGE, :+OTHER or +OTHER"
            )
        };
        if name.is_empty() {
            return Err(invalid());
        }
        if level >= MAX_DEPTH {
            return Err(format!(
                "defaults are nested more than {MAX_DEPTH} levels deep"
            ));
        }
        if rest.is_empty() {
            return Ok(self.value(name, unset));
        }
        // With a colon, an empty value counts as unset.
        let (counts_empty, rest) = match rest.strip_prefix(':') {
            Some(rest) => (false, rest),
            None => (true, rest),
        };
        let value = self
            .get(name)
            .filter(|value| counts_empty || !value.is_empty());
        let mut other = |text: &str| self.all(text, level + 1, unset);
        match (rest.get(..1), rest.get(1..)) {
            (Some("-"), Some(default)) => {
                value.map_or_else(|| other(default), |value| Ok(value.to_owned()))
            }
            (Some("+"), Some(instead)) => {
                value.map_or_else(|| Ok(String::new()), |_| other(instead))
            }
            (Some("?"), Some(message)) => match value {
                Some(value) => Ok(value.to_owned()),
                None => {
                    let message = other(message)?;
                    let separator = if message.is_empty() { "" } else { ": " };
                    Err(format!(
                        "the variable {name} is required and has no value{separator}{message}"
                    ))
                }
            },
            _ => Err(invalid()),
        }
    }
}

/// Escapes `$` as `$$` in every string that [`Lookup::apply`] would interpolate.
pub(crate) fn escape(tree: &mut Node) {
    for entry in tree.as_map_mut().into_iter().flatten() {
        if !is_foreign_extension(&entry.key) {
            escape_dollars(&mut entry.node);
        }
    }
}

pub(crate) fn escape_dollars(node: &mut Node) {
    match &mut node.value {
        Value::Null => {}
        Value::Text { text, .. } => *text = text.replace('$', "$$"),
        Value::List(items) => items.iter_mut().for_each(escape_dollars),
        Value::Map(entries) => entries
            .iter_mut()
            .for_each(|entry| escape_dollars(&mut entry.node)),
    }
}

/// Returns the variable name at the start of `text`, which may be empty.
pub(crate) fn name_of(text: &str) -> &str {
    let ends = |(position, char): (usize, char)| {
        let fits =
            char == '_' || char.is_ascii_alphabetic() || (position > 0 && char.is_ascii_digit());
        (!fits).then_some(position)
    };
    let end = text.char_indices().find_map(ends).unwrap_or(text.len());
    &text[..end]
}

/// Returns the position of the brace that closes the one opened before `text`.
fn find_closing_brace(text: &str) -> Option<usize> {
    let first = matching_brace(text, false)?;
    // A default may hold a template such as `{{.Node.ID}}`. An unmatched brace is plain text.
    let near = text.floor_char_boundary(first + BRACE_LOOKAHEAD);
    Some(matching_brace(&text[..near], true).unwrap_or(first))
}

fn matching_brace(text: &str, counts_plain: bool) -> Option<usize> {
    let mut open = 1_usize;
    let mut before = ' ';
    for (position, char) in text.char_indices() {
        match char {
            '{' if counts_plain || before == '$' => open += 1,
            '}' => open -= 1,
            _ => {}
        }
        if open == 0 {
            return Some(position);
        }
        before = char;
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn variables() -> Variables {
        let pairs = [("X", "x"), ("EMPTY", ""), ("a_1", "one")];
        Variables(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
    }

    #[test]
    fn all_interpolation_forms_are_expanded() {
        for (text, expected) in [
            ("$X ${X} $$X $a_1.", "x x $X one."),
            ("${X:-d} ${X-d} ${NO:-d} ${NO-d}", "x x d d"),
            ("[${EMPTY:-d}] [${EMPTY-d}]", "[d] []"),
            (
                "${X:+r} ${X+r} [${EMPTY:+r}] [${EMPTY+r}] [${NO+r}]",
                "r r [] [r] []",
            ),
            ("${X:?e} ${X?e} [${EMPTY?e}]", "x x []"),
            ("${NO:-${ALSO:-$X}-{}", "x-{"),
            ("${NO:-http://a:1/?q=1}", "http://a:1/?q=1"),
            ("5$ $1 $(date) $- ^a$", "5$ $1 $(date) $- ^a$"),
            (
                "${X:-{{.Node.ID}}} ${NO:-{{.Node.ID}}} ${X:-a}b}",
                "x {{.Node.ID}} xb}",
            ),
            ("{{.Node.Hostname}}", "{{.Node.Hostname}}"),
        ] {
            let expanded = variables().expand(text);
            assert_eq!(
                expanded.map(|it| it.text),
                Ok(expected.to_owned()),
                "{text}"
            );
        }
        assert_eq!(variables().expand("$NO${X}").unwrap().unset, ["NO"]);
        assert_eq!(
            variables().expand("${NO:-}").unwrap().unset,
            Vec::<String>::new()
        );
    }

    #[test]
    fn errors_list_the_allowed_forms() {
        for (text, expected) in [
            ("${X", "is not closed"),
            ("${}", "invalid interpolation"),
            ("${X!y}", "invalid interpolation"),
            ("${X:}", "invalid interpolation"),
            (
                "${NO:?set it, $X}",
                "the variable NO is required and has no value: set it, x",
            ),
            (
                "${EMPTY:?}",
                "the variable EMPTY is required and has no value",
            ),
        ] {
            let error = variables().expand(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        let deep = "${N:-".repeat(10_000) + &"}".repeat(10_000);
        assert!(
            variables()
                .expand(&deep)
                .unwrap_err()
                .contains("levels deep")
        );
    }

    proptest! {
        #[test]
        fn expanding_arbitrary_text_does_not_panic(text in "[${}:?+A-C \\-ä]{0,24}|\\PC*") {
            drop(variables().expand(&text));
            if !text.contains('$') {
                prop_assert_eq!(variables().expand(&text).unwrap().text, text);
            }
        }
    }
}
