//! What a stack's files say: Compose files in, specs and findings out. Layer: pure.
//!
//! [`compose`] gives the files as one, [`convert`] the objects that the API takes. Neither reads
//! anything: a file that is missing is asked for (`Outcome::Wants`), and the caller comes again with
//! it. On the way a file is read (`yaml`), gets its variables (`variables`), has its short forms
//! written out (`forms`), and is put together with the others (`load`, `merge`); `convert` then takes
//! it key by key, and `fields` tells of keys that nobody took.

mod convert;
mod dotenv;
mod fields;
mod file_set;
mod finding;
mod forms;
pub mod import;
mod load;
mod merge;
mod node;
mod same;
mod variables;
mod yaml;

use std::collections::BTreeSet;

pub use convert::{IMAGE, NAMESPACE, Stack, StackFile, StackNetwork};
pub use file_set::{Content, Files};
pub use finding::Finding;
pub use forms::Folder;
pub use load::Request;
pub use same::{filled, same};
pub use variables::Variables;

use swarmr_spec::validate::quoted_with;

use file_set::Shelf;
use finding::Findings;

/// What became of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome<T> {
    /// These files have to be read first.
    Wants(BTreeSet<String>),
    /// It is there; the findings are warnings.
    Made(T, Vec<Finding>),
    /// Something is wrong with the files.
    Refused(Vec<Finding>),
}

/// The files as one, in YAML. Where variables were put in, a dollar sign that is left is doubled, so
/// that the file can be read again.
pub fn compose(request: &Request, files: &Files) -> Outcome<String> {
    finish(files, |shelf, findings| {
        let mut tree = load::load(request, shelf, findings).tree;
        if request.expands {
            variables::escape(&mut tree);
        }
        yaml::write(&tree)
    })
}

/// The objects of the stack.
pub fn convert(request: &Request, files: &Files) -> Outcome<Stack> {
    finish(files, |shelf, findings| {
        let project = load::load(request, shelf, findings);
        if shelf.wants_more() {
            return Stack::default();
        }
        convert::convert(&request.name, project, shelf, findings)
    })
}

/// The variables of the environment and the env files, before any Compose file is read.
pub fn variables(request: &Request, files: &Files) -> Outcome<Variables> {
    finish(files, |shelf, findings| {
        load::variables(request, shelf, findings)
    })
}

/// A stack's name, which begins those of its services.
pub fn stack_name(text: &str) -> Result<String, String> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_');
    let fits = !text.is_empty()
        && text.chars().all(is_allowed)
        && text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if fits {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "got {}, want letters, digits, '-' and '_', beginning with a letter or digit",
            quoted_with(text, is_allowed)
        ))
    }
}

fn finish<T>(files: &Files, make: impl FnOnce(&Shelf<'_>, &Findings) -> T) -> Outcome<T> {
    let (shelf, findings) = (Shelf::new(files), Findings::default());
    let made = make(&shelf, &findings);
    let wanted = shelf.into_wanted();
    if !wanted.is_empty() {
        return Outcome::Wants(wanted);
    }
    if findings.any_error() {
        return Outcome::Refused(findings.into_sorted());
    }
    Outcome::Made(made, findings.into_sorted())
}
