//! Option lists of the form `NAME[=VALUE],…`: reading them, and writing them so that they read back.

use std::borrow::Cow;
use std::fmt;

use super::{ParseError, truth};

/// Splits `NAME[=VALUE]`.
pub(crate) fn option(field: &str) -> (&str, Option<&str>) {
    match field.split_once('=') {
        Some((name, value)) => (name.trim(), Some(value)),
        None => (field.trim(), None),
    }
}

/// Parses the value of an option that is true when it has none.
pub(crate) fn switch(value: Option<&str>) -> Result<bool, ParseError> {
    value.map_or(Ok(true), |value| truth("option value", value))
}

/// Parses a port number from 1 to 65535.
pub(crate) fn port_number(text: &str) -> Result<u16, ParseError> {
    let number = text.parse().ok().filter(|number| *number != 0);
    number.ok_or_else(|| ParseError::new("port", text, "a number from 1 to 65535"))
}

/// Quotes a field, if necessary, so that [`fields`](super::fields) reads it back.
fn quote_field(field: &str) -> Cow<'_, str> {
    if field.contains([',', '"']) {
        format!("\"{}\"", field.replace('"', "\"\"")).into()
    } else {
        field.into()
    }
}

/// Quotes a word, if necessary, so that [`words`](super::words) reads it back.
pub(crate) fn quote_word(word: &str) -> Cow<'_, str> {
    let is_special = |char: char| char.is_whitespace() || matches!(char, '\'' | '"' | '\\');
    if word.is_empty() || word.contains(is_special) {
        format!("'{}'", word.replace('\'', r"'\''")).into()
    } else {
        word.into()
    }
}

/// A list of fields that is being written.
#[derive(Debug, Default)]
pub(crate) struct OptionList(Vec<String>);

impl OptionList {
    pub(crate) fn push(&mut self, field: impl fmt::Display) {
        self.0.push(quote_field(&field.to_string()).into_owned());
    }

    /// Adds a last field that is read up to the end of the text, and is therefore never quoted.
    pub(crate) fn push_rest(&mut self, field: String) {
        self.0.push(field);
    }

    pub(crate) fn value(&mut self, name: &str, value: Option<impl fmt::Display>) {
        if let Some(value) = value {
            self.push(format_args!("{name}={value}"));
        }
    }

    /// Adds `name=value` unless the value is empty.
    pub(crate) fn text(&mut self, name: &str, value: &str) {
        self.value(name, Some(value).filter(|value| !value.is_empty()));
    }

    pub(crate) fn switch(&mut self, name: &str, is_on: bool) {
        if is_on {
            self.push(name);
        }
    }
}

impl fmt::Display for OptionList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(","))
    }
}

/// Formats a size in the largest unit that divides it.
pub fn exact_size(bytes: u64) -> String {
    let units = [(30, "g"), (20, "m"), (10, "k")];
    let divides = |(bits, _): &(u32, &str)| bytes > 0 && bytes.trailing_zeros() >= *bits;
    let (bits, unit) = units.into_iter().find(divides).unwrap_or((0, ""));
    format!("{}{unit}", bytes >> bits)
}

/// Formats units of 10^-9 CPUs as a decimal number without trailing zeros.
pub fn exact_cpus(nano_cpus: u64) -> String {
    let whole = nano_cpus / 1_000_000_000;
    let fraction = nano_cpus % 1_000_000_000;
    let text = format!("{whole}.{fraction:09}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
