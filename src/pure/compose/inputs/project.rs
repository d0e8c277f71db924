//! A project as a release has kept it: changes its variables, and converts it again.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::release::{ReleaseFile, ReleaseInputs, ReleaseSource};
use swarmr_spec::validate::quoted_with;

use super::{add_templates, entries};
use crate::application::GENERATED_FILE;
use crate::dotenv::{self, assignments};
use crate::file_set::{Content, FileSet, Files};
use crate::finding::{Finding, Findings};
use crate::forms::Folder;
use crate::load::{self, Request};
use crate::node::{Node, Value, is_foreign_extension, path};
use crate::redeploy::{Deployed, Redeployment, convert_again};
use crate::release::{REDACTED_VARIABLE, add_variables, references, release_source};
use crate::variables::{Variables, name_of};
use crate::{Outcome, finish, selection, yaml};

/// The error for references to other files, which exist only on the user's computer, if at all.
const NO_FILE: &str = "the cluster cannot read other files than those of the release. Deploy from the project, or put the content \
                       inline: use \"content\" for configs and secrets, and \"environment\" for services";

/// How many variables can be changed at once. Each makes [`KeptProject::set`] read all env files again.
const CHANGES_MAX: usize = 256;

/// The files and inputs of a release, which may have been edited since.
#[derive(Debug, Clone, Default)]
pub struct KeptProject {
    /// The stack's name.
    pub name: String,
    pub source: ReleaseSource,
    pub inputs: ReleaseInputs,
}

/// A variable that has a value.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KeptVariable {
    /// Several if env files disagree.
    pub values: BTreeSet<String>,
    /// Whether it is part of a secret, whose content nobody is shown.
    pub is_secret: bool,
}

/// Leaves out the values.
impl std::fmt::Debug for KeptVariable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptVariable").finish_non_exhaustive()
    }
}

impl KeptProject {
    /// The file that findings name for [`ReleaseInputs::definitions`].
    pub const DEFINITIONS: &'static str = "/(variables)";

    /// Returns the variables for interpolation, and those of the env files.
    pub fn variables(&self) -> BTreeMap<String, KeptVariable> {
        let ignored = Findings::default();
        let own = load::variables(&self.request(), &FileSet::new(&self.files()), &ignored);
        let mut all: BTreeMap<String, KeptVariable> = BTreeMap::new();
        let mut add = |pairs: BTreeMap<String, String>| {
            let bytes: usize = pairs.values().map(String::len).sum();
            for (name, value) in pairs {
                all.entry(name).or_default().values.insert(value);
            }
            bytes
        };
        let mut bytes = add(own.0.clone());
        for (file, text) in &self.inputs.files {
            let Some(text) = text.as_ref().filter(|_| bytes < load::MAX_BYTES) else {
                continue;
            };
            let mut found = BTreeMap::new();
            dotenv::read(file, text.as_bytes(), &own.lookup(), &mut found, &ignored);
            bytes += add(found);
        }
        all.retain(|name, _| check_name(name).is_ok());
        for name in self.secret_names() {
            if let Some(variable) = all.get_mut(&name) {
                variable.is_secret = true;
            }
        }
        all
    }

    /// Returns the names that the files refer to or assign, whether or not they have a value.
    pub fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (_, document) in self.documents() {
            add_variables(&document, &mut names);
        }
        for template in self.inputs.secrets.values() {
            names.extend(references(template));
        }
        for assignment in self.env_texts().flat_map(assignments) {
            names.insert(assignment.name);
            names.extend(assignment.references);
        }
        names.retain(|name| check_name(name).is_ok());
        names
    }

    /// Returns whether both have the same settings and values. Comments, layout and the directory do not count.
    pub fn says_the_same_as(&self, other: &Self) -> bool {
        let settings = |project: &Self| {
            let written = project.documents().filter(|it| it.0.path != GENERATED_FILE);
            Vec::from_iter(written.map(|(_, document)| yaml::write(&document)))
        };
        settings(self) == settings(other) && self.variables() == other.variables()
    }

    /// Returns whether `swarmr deploy SERVICE` has left services out.
    pub fn has_selection(&self) -> bool {
        let mut files = self.source.files.iter();
        files.any(|file| file.path == selection::FILE)
    }

    /// Sets or unsets variables, for interpolation and in every env file that assigns them. One that no
    /// file knows is added to `.env`, if that is a service's env file. Returns the names of those that
    /// have changed.
    pub fn set(
        &mut self,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<Vec<String>, String> {
        if changes.len() > CHANGES_MAX {
            return Err(format!(
                "too many variables: got {}, expected at most {CHANGES_MAX} at once; change them in the project, and deploy that",
                changes.len()
            ));
        }
        let (known, before) = (self.names(), self.variables());
        let dot_env = self.folder().absolute(".env");
        let mut changed = Vec::new();
        for (name, value) in changes {
            check_name(name)?;
            let old = before.get(name).into_iter().flat_map(|it| &it.values);
            if !known.contains(name) && !before.contains_key(name) {
                match self.inputs.files.get_mut(&dot_env) {
                    Some(Some(text)) if value.is_some() => *text = format!("{text}\n{name}\n"),
                    _ => {
                        return Err(format!(
                            "no file of stack {} uses or sets the variable {name}; add it to a Compose file first",
                            self.name
                        ));
                    }
                }
            } else if old.eq(value) {
                continue;
            }
            self.inputs.definitions = replaced(&self.inputs.definitions, name, "");
            // A name alone takes the value for interpolation, which needs no quotes in any format.
            let line = value
                .as_ref()
                .map_or_else(String::new, |_| format!("{name}\n"));
            for text in self.inputs.files.values_mut().flatten() {
                *text = replaced(text, name, &line);
            }
            self.inputs.variables.remove(name);
            let assigned = value.clone().map(|value| (name.clone(), value));
            self.inputs.variables.extend(assigned);
            self.inputs.edited.insert(name.clone());
            changed.push(name.clone());
        }
        Ok(changed)
    }

    /// Returns the variables that a text in the syntax of `.env` assigns.
    pub fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, Vec<Finding>> {
        let (findings, mut found) = (Findings::default(), BTreeMap::new());
        let outer = Variables::default();
        let file = Self::DEFINITIONS;
        dotenv::read(
            file,
            text.as_bytes(),
            &outer.lookup(),
            &mut found,
            &findings,
        );
        if findings.any_error() {
            return Err(findings.into_sorted());
        }
        Ok(found)
    }

    /// Returns the stack with its inputs, what its release keeps of the files, and the warnings.
    pub fn convert(
        &self,
        deployed: &Deployed,
    ) -> Result<(Redeployment, ReleaseSource, Vec<Finding>), Vec<Finding>> {
        let (request, mut files) = (self.request(), self.files());
        let (mut redeployment, mut warnings) =
            complete(&mut files, |files| convert_again(&request, files, deployed))?;
        let ((), lost) = complete(&mut files, |files| {
            finish(files, |file_set, findings| {
                check_effect(&request, file_set, deployed, findings);
            })
        })?;
        warnings.extend(lost);
        let (mut source, _) = complete(&mut files, |files| release_source(&request, files))?;
        source.variables.retain(|name| name != REDACTED_VARIABLE);
        let mut inputs = self.inputs.clone();
        inputs.secrets.clear();
        for (file, document) in self.documents() {
            add_templates(&file.path, &document, &files, &mut inputs.secrets);
        }
        redeployment.stack.inputs = Some(inputs);
        redeployment.stack.omit_copy_jobs();
        Ok((redeployment, source, warnings))
    }

    /// Returns the project without the selection of `swarmr deploy SERVICE`.
    #[must_use]
    pub fn with_all_services(&self) -> Self {
        let mut all = self.clone();
        all.source.files.retain(|file| file.path != selection::FILE);
        all
    }

    pub fn request(&self) -> Request {
        let files = self.source.files.iter().filter(|it| !it.included);
        let mut environment = Variables(self.inputs.variables.clone());
        if self
            .source
            .files
            .iter()
            .any(|it| it.content.contains(REDACTED_VARIABLE))
        {
            environment.allow_redacted_secrets();
        }
        Request {
            name: self.name.clone(),
            files: files.map(|it| it.path.clone()).collect(),
            folder: self.folder(),
            env_files: vec![Self::DEFINITIONS.to_owned()],
            environment,
            profiles: self.source.profiles.iter().cloned().collect(),
            expands: true,
        }
    }

    pub fn files(&self) -> Files {
        let content = |text: &String| Content::Bytes(text.clone().into_bytes());
        let mut files = Files::new();
        for (file, text) in &self.inputs.files {
            files.insert(
                file.clone(),
                text.as_ref().map_or(Content::Missing, content),
            );
        }
        for (key, template) in &self.inputs.secrets {
            files.insert(key.clone(), content(template));
        }
        for file in &self.source.files {
            files.insert(file.path.clone(), content(&file.content));
        }
        files.insert(
            Self::DEFINITIONS.to_owned(),
            content(&self.inputs.definitions),
        );
        files
    }

    fn folder(&self) -> Folder {
        Folder {
            path: self.source.directory.clone(),
            home: self.source.home.clone(),
        }
    }

    fn documents(&self) -> impl Iterator<Item = (&ReleaseFile, Node)> {
        self.source.files.iter().flat_map(|file| {
            let parsed = yaml::documents(&file.path, file.content.as_bytes(), &Findings::default());
            let documents = parsed.unwrap_or_default().into_iter();
            documents.map(move |document| (file, document))
        })
    }

    fn env_texts(&self) -> impl Iterator<Item = &str> {
        let files = self.inputs.files.values().flatten();
        std::iter::once(&self.inputs.definitions)
            .chain(files)
            .map(String::as_str)
    }

    /// Returns the variables that secrets are made of, directly or through other variables.
    fn secret_names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (_, document) in self.documents() {
            for secret in entries(&document, "secrets") {
                let text = |key: &str| secret.node.get(key).and_then(Node::as_text);
                names.extend(text("environment").map(str::to_owned));
                names.extend(text("content").into_iter().flat_map(references));
            }
        }
        for template in self.inputs.secrets.values() {
            names.extend(references(template));
        }
        let all = Vec::from_iter(self.env_texts().flat_map(assignments));
        for assignment in all.into_iter().rev() {
            if names.contains(&assignment.name) {
                names.extend(assignment.references);
            }
        }
        names
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "_.-".contains(char);
    if name_of(name).is_empty() || !name.chars().all(is_allowed) {
        return Err(format!(
            "invalid variable name: got {}, expected letters, digits, '_', '.' and '-', beginning with a letter or '_'",
            quoted_with(name, is_allowed)
        ));
    }
    let settings = [
        REDACTED_VARIABLE,
        load::PROJECT_NAME,
        "COMPOSE_PROFILES",
        "COMPOSE_FILE",
    ];
    if settings.contains(&name) {
        return Err(format!(
            "the variable {name} decides how the files are loaded; change it in the project, and deploy that"
        ));
    }
    Ok(())
}

/// Returns an env file with `line` in place of each assignment of `name`.
fn replaced(text: &str, name: &str, line: &str) -> String {
    let all = assignments(text);
    all.iter()
        .map(|it| if it.name == name { line } else { &it.written })
        .collect()
}

/// Reports where an edit or a changed variable would have no effect: in a build, which is not repeated, and
/// in a key that `swarmr deploy` has replaced with a value that was computed from the old one.
fn check_effect(
    request: &Request,
    file_set: &FileSet<'_>,
    deployed: &Deployed,
    findings: &Findings,
) {
    let Some(variables) = &deployed.variables else {
        return;
    };
    let ignored = Findings::default();
    let mut written = request.clone();
    written.files.retain(|file| file != GENERATED_FILE);
    let after = load::load(&written, file_set, &ignored).tree;
    written.environment = variables.clone();
    let before = load::load(&written, &FileSet::new(&deployed.files), &ignored).tree;
    let deploying = load::load(request, file_set, &ignored).tree;
    // Whoever edits the generated file decides what it should say.
    let deploying = if file_set.known(GENERATED_FILE) == deployed.files.get(GENERATED_FILE) {
        &deploying
    } else {
        &after
    };
    compare("", [&before, &after, deploying].map(Some), findings);
}

/// `nodes` has a key's values: as it was written, as it is written now, and as it would be deployed.
fn compare(at: &str, nodes: [Option<&Node>; 3], findings: &Findings) {
    let nodes = nodes.map(|node| node.filter(|it| it.value != Value::Null));
    let [before, after, deploying] = nodes.map(|node| node.map(yaml::write));
    let written = || nodes[..2].iter().flatten();
    let Some(node) = written().next_back().filter(|_| before != after) else {
        return;
    };
    let in_service = at
        .strip_prefix("services.")
        .and_then(|rest| rest.split_once('.'));
    if in_service.is_some_and(|(_, key)| key == "build") {
        let message = "this has changed, but the built image stays as it is deployed";
        findings.warn(&node.place, at, message);
    } else if written().all(|it| it.as_map().is_some()) {
        let children = written().filter_map(|it| it.as_map()).flatten();
        let by_key = nodes.map(|node| node.map(Node::by_key).unwrap_or_default());
        for key in BTreeSet::from_iter(children.map(|it| it.key.as_str())) {
            if !is_foreign_extension(key) {
                let children = by_key.each_ref().map(|it| it.get(key).copied());
                compare(&path(at, key), children, findings);
            }
        }
    } else if deploying != after {
        let message = format!(
            "this has changed, but \"swarmr deploy\" has derived the setting from its old value; make the \
             change in the project and deploy that, or make it in {GENERATED_FILE} too"
        );
        findings.error(&node.place, at, message);
    }
}

/// Calls `step` until it needs no further file. It requests no file twice, so the loop terminates.
fn complete<T>(
    files: &mut Files,
    step: impl Fn(&Files) -> Outcome<T>,
) -> Result<(T, Vec<Finding>), Vec<Finding>> {
    loop {
        match step(files) {
            Outcome::Wants(paths) => files.extend(paths.into_iter().map(|file| {
                // The loader looks for one beside each included file.
                let content = if file.ends_with("/.env") {
                    Content::Missing
                } else {
                    Content::Unreadable(NO_FILE.to_owned())
                };
                (file, content)
            })),
            Outcome::Made(value, findings) => return Ok((value, findings)),
            Outcome::Refused(findings) => return Err(findings),
        }
    }
}
