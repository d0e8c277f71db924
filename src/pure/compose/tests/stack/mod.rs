//! Tests of the conversion of Compose files, and of the errors for invalid ones.

mod application;
mod builds;
mod compatibility;
mod corpus;
mod exposure;
mod forms;
mod inputs;
mod malformed;
mod merging;
mod mounts;
mod pods;
mod pre_start;
mod project_import;
mod properties;
mod protection;
mod pull_policy;
mod routes;
mod selection;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use swarmr_compose::{Content, Files, Finding, Folder, Outcome, Request, Variables};

/// The virtual directory of the corpus files.
const APP: &str = "/app";

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/stack/corpus")
}

fn request(files: &[&str], variables: &[(&str, &str)]) -> Request {
    let owned = |text: &&str| (*text).to_owned();
    let variables = variables
        .iter()
        .map(|(name, value)| (owned(name), owned(value)))
        .collect();
    Request {
        name: "s".to_owned(),
        files: files.iter().map(owned).collect(),
        folder: Folder {
            path: APP.to_owned(),
            home: Some("/root".to_owned()),
        },
        env_files: Vec::new(),
        environment: Variables(variables),
        profiles: BTreeSet::new(),
        expands: true,
    }
}

/// Asks again until everything was read that is wanted.
fn run_with_files<T>(
    request: &Request,
    read: impl Fn(&str) -> Content,
    load: impl Fn(&Request, &Files) -> Outcome<T>,
) -> Result<(T, Vec<Finding>), Vec<Finding>> {
    let mut files: Files = BTreeMap::new();
    for _ in 0..100 {
        match load(request, &files) {
            Outcome::Wants(paths) => {
                for path in paths {
                    let content = read(&path);
                    assert!(files.insert(path, content).is_none(), "requested twice");
                }
            }
            Outcome::Made(converted, findings) => return Ok((converted, findings)),
            Outcome::Refused(findings) => return Err(findings),
        }
    }
    panic!("it always wants more")
}

/// A file of the corpus.
fn read(path: &str) -> Content {
    let relative = path
        .strip_prefix(APP)
        .unwrap_or(path)
        .trim_start_matches('/');
    std::fs::read(folder().join(relative)).map_or(Content::Missing, Content::Bytes)
}

fn render_findings(findings: &[Finding]) -> String {
    let line = |finding: &Finding| {
        let kind = if finding.is_error { "error" } else { "warning" };
        format!("{kind}: {finding}\n")
    };
    findings.iter().map(line).collect()
}
