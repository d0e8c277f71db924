//! Go's template language (`text/template`) with Docker's functions. It serves `--format` and the
//! placeholders in host names, environment variables, mounts, configs and secrets.
//!
//! Templates come from users and run on managers, so time and memory are bounded by [`Limits`].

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
    /// Functions that [`Environment::call`] provides.
    pub functions: &'a [&'a str],
    /// `\t` and `\n` outside actions stand for a tab and a newline.
    pub has_text_escapes: bool,
    /// After this path, such as `.Labels.`, a key may contain dots and dashes.
    pub free_keys_after: Option<&'a str>,
}

/// Resource limits for one rendering.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Operands evaluated, and iterations of loops.
    pub steps: usize,
    pub output_bytes: usize,
    /// Bytes that functions read and produce.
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

/// Why a template cannot be parsed or rendered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", fault.message)]
pub struct Error {
    /// The bytes of the action, without its braces.
    pub action: Range<usize>,
    pub fault: Fault,
}

/// An error without its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    /// May quote the template and its data.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    Unclosed,
    Syntax,
    /// A field, variable or function that does not exist.
    Unknown,
    /// The number or the types of arguments.
    Arguments,
    /// An index outside its string or list, which other data may avoid.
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

    /// Checks the fields that it takes from its data, before there is any data.
    pub fn check_fields(&self, known: &[&str]) -> Result<(), Error> {
        check::fields(&self.0.main, known)
    }

    pub fn render(&self, data: &Value, environment: Environment<'_>) -> Result<String, Error> {
        eval::render(&self.0, data, environment)
    }
}
