//! Go's template language (`text/template`) with Docker's functions. It serves `--format` and the
//! placeholders in host names, environment variables, mounts, configs and secrets.
//!
//! As in Go, an *action* is the code between `{{` and `}}`, and *dot* (`.`) is the current value.
//!
//! Templates come from users and run on managers, so time and memory are bounded by [`Limits`].
//!
//! `lex` and `parse` build the syntax tree, `check` checks its field names, and `eval` renders it,
//! with `functions` and `printf`.

#![expect(
    missing_debug_implementations,
    reason = "values and environments contain closures"
)]

mod check;
mod eval;
mod functions;
mod lex;
mod literal;
mod parse;
mod printf;
#[cfg(test)]
mod tests;
mod value;

use std::ops::Range;

pub use self::value::{Field, MissingKey, Value};

/// A parsed template.
#[derive(Debug, Clone, PartialEq)]
pub struct Template(parse::Tree);

/// Additions to Go's syntax.
#[derive(Debug, Clone, Copy, Default)]
pub struct Syntax<'a> {
    /// Names of the custom functions that [`Environment::call`] implements.
    pub functions: &'a [&'a str],
    /// Whether `\t` and `\n` outside actions are replaced with a tab and a newline.
    pub has_text_escapes: bool,
    /// A field path, such as `.Labels.`, after which the rest is one map key that may contain dots
    /// and dashes, as in `.Labels.com.example.my-key`.
    pub free_keys_after: Option<&'a str>,
}

/// Resource limits for one rendering.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum number of evaluated operands and loop iterations.
    pub steps: usize,
    pub output_bytes: usize,
    /// Maximum total size, in bytes, of literals and of the arguments and results of functions.
    pub work_bytes: usize,
}

/// Handles a function call, or returns `None` to fall back to the built-in function.
pub type Call<'a> = &'a dyn Fn(&str, &[Value]) -> Option<Result<Value, Fault>>;

/// The limits and custom functions of one rendering.
#[derive(Clone, Copy)]
pub struct Environment<'a> {
    pub limits: Limits,
    pub call: Call<'a>,
}

/// An error from parsing or rendering a template, with its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", fault.message)]
pub struct Error {
    /// Byte range of the failed action in the template, excluding the braces.
    pub action: Range<usize>,
    pub fault: Fault,
}

/// An error without its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    /// The error text. It may quote the template and its data, which can be secret.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    Unclosed,
    Syntax,
    /// A field, variable or function that does not exist.
    Unknown,
    /// A call with the wrong number or types of arguments.
    Arguments,
    /// An index outside its string or list. The same template may succeed with other data.
    OutOfRange,
    Limit,
}

impl FaultKind {
    pub fn with(self, message: impl Into<String>) -> Fault {
        Fault {
            kind: self,
            message: message.into(),
        }
    }
}

impl Fault {
    fn at(self, action: &Range<usize>) -> Error {
        Error {
            action: action.clone(),
            fault: self,
        }
    }

    fn no_field<'a>(field: &str, known: impl Iterator<Item = &'a str>) -> Self {
        let known: Vec<String> = known.map(|key| format!(".{key}")).collect();
        let known = known.join(" ");
        FaultKind::Unknown.with(format!("unknown field .{field}: expected one of {known}"))
    }
}

impl Template {
    pub fn parse(text: &str, syntax: Syntax<'_>) -> Result<Self, Error> {
        parse::parse(&lex::lex(text, syntax)?, syntax).map(Self)
    }

    /// Checks that the template selects only `known` fields from its top-level data. This finds
    /// misspelled names without rendering.
    pub fn check_fields(&self, known: &[&str]) -> Result<(), Error> {
        check::fields(&self.0.main, known)
    }

    pub fn render(&self, data: &Value, environment: Environment<'_>) -> Result<String, Error> {
        eval::render(&self.0, data, environment)
    }
}
