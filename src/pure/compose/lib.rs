//! Converts Compose files to specs, with errors and warnings.
//! [`compose`] returns the merged file, and [`convert`] the API objects. Neither does I/O: they
//! request missing files (`Outcome::Wants`), and the caller calls again with them. Each file is
//! parsed (`yaml`), interpolated (`variables`), normalized (`forms`) and merged with the others
//! (`load`, `merge`). `convert` then consumes the result key by key, and `fields` reports unknown
//! keys.
//!
//! `dotenv` reads files of variables, `same` compares a stack with the cluster, and `import` plans a
//! migration from Docker Swarm. `traefik` translates Traefik's labels to routes. `application` has the
//! defaults of `swarmr deploy`, and `inputs` the variables and env files that a release keeps.

mod advice;
pub mod application;
mod braces;
pub mod compare;
mod convert;
mod dotenv;
mod fields;
mod file_set;
mod finding;
mod forms;
pub mod import;
mod indexed_services;
mod inputs;
mod load;
mod merge;
mod node;
pub mod order;
mod private_files;
mod redeploy;
pub mod references;
mod release;
mod same;
mod selection;
pub mod traefik;
mod variables;
mod yaml;

use std::collections::BTreeSet;

pub use advice::advice_with_keys;
pub use convert::{
    AdditionalContext, BuildOptions, Dockerfile, PinnedImage, StackBuild, image_name,
};
pub use convert::{IMAGE, NAMESPACE, Stack, StackFile, StackNetwork, StackPullPolicy};
pub use file_set::{Content, Files};
pub use finding::{Finding, summarize};
pub use forms::{Folder, is_remote_context};
pub use indexed_services::IndexedServices;
pub use inputs::{KeptProject, KeptVariable, release_inputs};
pub use load::Request;
pub use private_files::{PrivateFiles, private_files};
pub use redeploy::{Deployed, Redeployment, convert_again};
pub use release::{REDACTED_VARIABLE, lost_variables, release_source};
pub use same::{filled, same};
pub use selection::record_selection;
pub use variables::Variables;
pub use yaml::to_yaml;

use swarmr_spec::validate::quoted_with;

use file_set::FileSet;
use finding::Findings;

/// The result of loading the Compose files.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome<T> {
    /// The caller must read these files and call again.
    Wants(BTreeSet<String>),
    /// Success, with warnings.
    Made(T, Vec<Finding>),
    /// The files are invalid.
    Refused(Vec<Finding>),
}

/// Returns the merged files as YAML. After interpolation, remaining dollar signs are doubled, so
/// that the output can be read again.
pub fn compose(request: &Request, files: &Files) -> Outcome<String> {
    finish(files, |file_set, findings| {
        let mut tree = load::load(request, file_set, findings).tree;
        if request.expands {
            variables::escape(&mut tree);
        }
        yaml::write(&tree)
    })
}

/// Converts the Compose files to the API objects of the stack.
pub fn convert(request: &Request, files: &Files) -> Outcome<Stack> {
    finish(files, |file_set, findings| {
        let project = load::load(request, file_set, findings);
        if file_set.has_pending_reads() {
            return Stack::default();
        }
        convert::convert(&request.name, project, file_set, findings)
    })
}

/// Returns the variables from the environment and the env files, without reading any Compose file.
pub fn variables(request: &Request, files: &Files) -> Outcome<Variables> {
    finish(files, |file_set, findings| {
        load::variables(request, file_set, findings)
    })
}

/// Validates a stack name, which is the prefix of its service names.
pub fn stack_name(text: &str) -> Result<String, String> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_');
    let fits = !text.is_empty()
        && text.chars().all(is_allowed)
        && text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if fits {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "got {}, expected letters, digits, '-' and '_', beginning with a letter or digit",
            quoted_with(text, is_allowed)
        ))
    }
}

fn finish<T>(files: &Files, make: impl FnOnce(&FileSet<'_>, &Findings) -> T) -> Outcome<T> {
    let file_set = FileSet::new(files);
    let findings = Findings::default();
    let result = make(&file_set, &findings);
    let pending_reads = file_set.into_pending_reads();
    if !pending_reads.is_empty() {
        return Outcome::Wants(pending_reads);
    }
    if findings.any_error() {
        return Outcome::Refused(findings.into_sorted());
    }
    Outcome::Made(result, findings.into_sorted())
}
