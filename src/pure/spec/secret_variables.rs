//! A secret that holds environment variables for a program, such as the token of a provider.

use std::cmp::Reverse;
use std::fmt;

use crate::secret::SecretPayload;
use crate::text_file;

const BYTES_MAX: usize = 64 << 10;
/// Shorter values are settings such as timeouts, and hiding them would garble an error.
const HIDDEN_LENGTH_MIN: usize = 6;

/// The text quotes nothing from the secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum VariablesError {
    #[error("it is not a text of at most 64 KiB")]
    NotText,
    #[error("its line {0} is not NAME=VALUE, such as DO_AUTH_TOKEN=TOKEN")]
    Line(usize),
}

#[derive(Default)]
pub struct SecretVariables(Vec<(String, String)>);

/// The values are left out, because they are credentials.
impl fmt::Debug for SecretVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.variables().map(|(name, _)| name);
        f.debug_list().entries(names).finish()
    }
}

impl SecretVariables {
    /// Parses lines of `NAME=VALUE`, with the comments, quotes and `export` of a `.env` file.
    /// Dollar signs and backslashes are plain text, because passwords contain them.
    pub fn parse(secret: &SecretPayload) -> Result<Self, VariablesError> {
        let text = text_file::decode(secret.expose()).ok();
        let text = text
            .filter(|text| text.len() <= BYTES_MAX)
            .ok_or(VariablesError::NotText)?;
        let mut variables = Vec::new();
        for (index, line) in text_file::lines(&text).map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, value) = assignment(line).ok_or(VariablesError::Line(index + 1))?;
            variables.push((name.to_owned(), value.to_owned()));
        }
        Ok(Self(variables))
    }

    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        let variables = self.0.iter();
        variables.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Replaces the values in a message by their names, because every viewer can read it. Some
    /// providers quote a URL with an encoded token, so the queries of URLs are removed too.
    pub fn redact(&self, message: &str) -> String {
        let mut hidden: Vec<_> = self.variables().collect();
        hidden.retain(|(_, value)| value.len() >= HIDDEN_LENGTH_MIN);
        // One value may contain another.
        hidden.sort_by_key(|(_, value)| Reverse(value.len()));
        let mut message = message.to_owned();
        for (name, value) in hidden {
            message = message.replace(value, &format!("${name}"));
        }
        let words = message.split_whitespace().map(|word| {
            let url = word.split_once('?').filter(|(url, _)| url.contains("://"));
            url.map_or(word, |(url, _)| url)
        });
        words.collect::<Vec<_>>().join(" ")
    }
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = match name.trim_end().split_once([' ', '\t']) {
        Some(("export", exported)) => exported.trim_start(),
        _ => name.trim_end(),
    };
    is_name(name).then(|| (name, unquote(without_comment(value.trim_start()))))
}

/// A comment follows a space, outside quotes.
fn without_comment(value: &str) -> &str {
    let is_quoted = value.starts_with(['"', '\'']);
    value
        .match_indices(" #")
        .map(|(index, _)| value[..index].trim_end())
        .find(|&before| !is_quoted || unquote(before) != before)
        .unwrap_or(value)
}

fn is_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '_';
    !name.is_empty() && name.chars().all(is_allowed)
}

fn unquote(value: &str) -> &str {
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<SecretVariables, VariablesError> {
        SecretVariables::parse(&SecretPayload::new(text.to_owned()))
    }

    #[test]
    fn variables_are_parsed_and_errors_name_only_the_line() {
        let parsed = parse("# token\r\nA=b=c\r\n\nB='x y'\nC=\"\n").unwrap();
        let variables: Vec<_> = parsed.variables().collect();
        assert_eq!(variables, [("A", "b=c"), ("B", "x y"), ("C", "\"")]);
        assert_eq!(parse("A=b\ntoken").err(), Some(VariablesError::Line(2)));
        assert_eq!(parse("A B=c").err(), Some(VariablesError::Line(1)));
        assert_eq!(parse("A=\0").err(), Some(VariablesError::NotText));
    }

    #[test]
    fn the_forms_of_an_env_file_are_accepted() {
        for (text, value) in [
            ("\u{feff}A=b", "b"),
            ("A\0=\0b\0", "b"),
            ("# note\rA=b\r", "b"),
            ("export\t A = b  # note", "b"),
            ("A='b # c' # the 'old' one", "b # c"),
            ("A=\" # b\"", " # b"),
            ("A=#b#$c\\n", "#b#$c\\n"),
            ("A='it's'", "it's"),
        ] {
            let parsed = parse(text).unwrap();
            let variables: Vec<_> = parsed.variables().collect();
            assert_eq!(variables, [("A", value)], "{text:?}");
        }
    }

    #[test]
    fn values_and_queries_are_hidden() {
        let parsed = parse("USER=hunter\nTOKEN=hunter+2\nTTL=60").unwrap();
        assert_eq!(
            parsed.redact("hunter+2 of hunter:\n\tGET https://dns.test/a?t=hunte%72 after 60 s"),
            "$TOKEN of $USER: GET https://dns.test/a after 60 s"
        );
    }

    proptest! {
        #[test]
        fn any_text_gives_an_error_or_a_valid_environment(text in "([A-C=#'\" é\0]{0,6}\n){0,4}") {
            for (name, value) in parse(&text).unwrap_or_default().variables() {
                prop_assert!(!name.is_empty() && !name.contains(['=', '\0']));
                prop_assert!(!value.contains('\0'));
            }
        }
    }
}
