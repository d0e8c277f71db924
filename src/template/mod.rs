//! Go's template language (`text/template`) with Docker's functions. It serves `--format` and the
//! placeholders in host names, environment variables, mounts, configs and secrets.
//!
//! Templates come from users and run on managers, so time and memory are bounded by [`Limits`].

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

pub(crate) use self::value::{Field, MissingKey, Value};

/// A parsed template.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Template(parse::Tree);

/// Additions to Go's syntax.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Syntax<'a> {
    /// Functions that [`Environment::call`] provides.
    pub(crate) functions: &'a [&'a str],
    /// `\t` and `\n` outside actions stand for a tab and a newline.
    pub(crate) has_text_escapes: bool,
    /// After this path, such as `.Labels.`, a key may contain dots and dashes.
    pub(crate) free_keys_after: Option<&'a str>,
}

/// What one rendering may use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Operands evaluated, and iterations of loops.
    pub(crate) steps: usize,
    pub(crate) output_bytes: usize,
    /// Bytes that functions read and produce.
    pub(crate) work_bytes: usize,
}

/// Answers a function call, or returns `None` to leave it to the built-in function.
pub(crate) type Call<'a> = &'a dyn Fn(&str, &[Value]) -> Option<Result<Value, Fault>>;

/// The surroundings of one rendering.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'a> {
    pub(crate) limits: Limits,
    pub(crate) call: Call<'a>,
}

/// Why a template cannot be parsed or rendered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", fault.message)]
pub(crate) struct Error {
    /// The bytes of the action, without its braces.
    pub(crate) action: Range<usize>,
    pub(crate) fault: Fault,
}

/// An error without its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    /// May quote the template and its data.
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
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
    pub(crate) fn with(self, message: impl Into<String>) -> Fault {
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
        FaultKind::Unknown.with(format!("there is no field .{field}: want one of {known}"))
    }
}

impl Template {
    pub(crate) fn parse(text: &str, syntax: Syntax<'_>) -> Result<Self, Error> {
        parse::parse(&lex::lex(text, syntax)?, syntax).map(Self)
    }

    /// Checks the fields that it takes from its data, before there is any data.
    pub(crate) fn check_fields(&self, known: &[&str]) -> Result<(), Error> {
        check::fields(&self.0.main, known)
    }

    pub(crate) fn render(
        &self,
        data: &Value,
        environment: Environment<'_>,
    ) -> Result<String, Error> {
        eval::render(&self.0, data, environment)
    }
}
