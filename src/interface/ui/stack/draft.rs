//! The content of the form that deploys a stack, and its conversion.

use std::collections::BTreeMap;

use swarmr_compose::{Deployed, Finding, KeptProject, Redeployment};
use swarmr_control::compute;
use swarmr_control::releases::KeptRelease;
use swarmr_http_server::Query;
use swarmr_spec::release::{ReleaseFile, ReleaseSource};
use swarmr_state::State;
use tokio::sync::Semaphore;

use crate::credentials;
use crate::live::digest;

/// Virtual directory of a pasted Compose file.
const FOLDER: &str = "/";
const FILE: &str = "/compose.yaml";

/// Allows only one draft to be parsed at a time.
static PARSE_LOCK: Semaphore = Semaphore::const_new(1);

/// The user's input.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) name: String,
    /// The release that is deployed again. `None` for a pasted file.
    pub(super) base: Option<KeptRelease>,
    /// The stack's newest release when the form was opened.
    pub(super) after: Option<u64>,
    /// Whether the form changes only variables, as `swarmr stack set` does.
    pub(super) is_only_variables: bool,
    /// The files with their edits, and the options for loading them.
    pub(super) source: ReleaseSource,
    /// The variables that the release was deployed with.
    pub(super) variables: Vec<Variable>,
    /// Further variables, as the content of a `.env` file.
    pub(super) env_file: String,
    pub(super) prunes: bool,
}

#[derive(Default)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
    /// Whether the user chose to deploy without it.
    pub(super) is_unset: bool,
    /// The value that an empty field keeps, unless it is part of a secret or there are several.
    pub(super) kept: Option<String>,
}

/// A draft without errors.
pub(super) enum Converted {
    Files(Box<Redeployment>, ReleaseSource),
    /// The new values by name. `None` unsets a variable.
    Variables(BTreeMap<String, Option<String>>),
}

/// Why a draft cannot be deployed.
pub(super) enum Mistake {
    Files(Vec<Finding>),
    Variables(String),
}

impl Variable {
    /// Returns the kept value, if its field may show it. Submitting it changes nothing.
    pub(super) fn shown(&self) -> Option<&str> {
        self.kept.as_deref().filter(|value| {
            !value.contains(['\n', '\r'])
                && credentials::find(&format!("{}={value}", self.name)).is_none()
        })
    }

    pub(super) fn value_field(&self) -> String {
        format!("value-{}", self.name)
    }

    pub(super) fn unset_field(&self) -> String {
        format!("unset-{}", self.name)
    }
}

/// Returns the name and the ID of a file's text area.
pub(super) fn file_field(index: usize) -> String {
    match index {
        0 => "file".to_owned(),
        _ => format!("file{index}"),
    }
}

/// Some inputs take a long time, so they are parsed one at a time, and delay no other task.
async fn parse<T>(work: impl FnOnce() -> T) -> T {
    let _permit = PARSE_LOCK.acquire().await;
    compute::in_place(work)
}

impl Draft {
    /// Starts from a release, or from an empty file if there is none or its files were not kept.
    pub(super) async fn open(
        state: &State,
        name: &str,
        number: Option<u64>,
        query: &Query,
    ) -> Self {
        let release = number.and_then(|number| state.stack_history(name)?.release(number));
        let Some(base) = release.and_then(|release| KeptRelease::of(state, name, release)) else {
            let file = ReleaseFile {
                path: FILE.to_owned(),
                ..ReleaseFile::default()
            };
            return Self {
                name: name.to_owned(),
                source: ReleaseSource {
                    files: vec![file],
                    directory: FOLDER.to_owned(),
                    ..ReleaseSource::default()
                },
                ..Self::default()
            };
        };
        let variables = if base.has_inputs() {
            let kept = parse(|| base.project.variables()).await.into_iter();
            Vec::from_iter(kept.map(|(name, mut kept)| {
                let is_shown = !kept.is_secret && kept.values.len() == 1;
                Variable {
                    name,
                    kept: kept.values.pop_first().filter(|_| is_shown),
                    ..Variable::default()
                }
            }))
        } else {
            Vec::from_iter(base.project.source.variables.iter().map(|name| Variable {
                name: name.clone(),
                ..Variable::default()
            }))
        };
        Self {
            name: name.to_owned(),
            after: state.newest_release(name).map(|it| it.number),
            is_only_variables: base.has_inputs() && query.get("only") == Some("variables"),
            source: base.project.source.clone(),
            variables,
            base: Some(base),
            ..Self::default()
        }
    }

    pub(super) fn read(&mut self, form: &Query) {
        // Browsers submit line breaks as CRLF.
        let param = |name: &str| form.get(name).unwrap_or_default().replace("\r\n", "\n");
        for (index, file) in self.source.files.iter_mut().enumerate() {
            file.content = param(&file_field(index));
        }
        for variable in &mut self.variables {
            variable.value = param(&variable.value_field());
            if variable.shown() == Some(variable.value.as_str()) {
                variable.value.clear();
            }
            variable.is_unset =
                variable.value.is_empty() && form.get(&variable.unset_field()).is_some();
        }
        let after = form.get("after").or_else(|| form.get("release"));
        self.after = after.and_then(|it| it.parse().ok());
        self.env_file = param("variables");
        self.prunes = form.get("prune").is_some();
    }

    /// Identifies what the user has entered. The lines of a preview do not, because they show no values.
    pub(super) fn digest(&self) -> String {
        let files = Vec::from_iter(self.source.files.iter().map(|it| &it.content));
        let variables = Vec::from_iter(self.variables.iter().map(|it| (&it.value, it.is_unset)));
        digest(&(&self.name, files, variables, &self.env_file, self.prunes)).to_string()
    }

    /// Returns whether the files differ from those of the release in more than their line breaks.
    pub(super) fn has_edited_files(&self) -> bool {
        let kept = self.base.iter().flat_map(|it| &it.project.source.files);
        let mut pairs = kept.zip(&self.source.files);
        !self.is_only_variables
            && pairs.any(|(old, new)| old.content.lines().ne(new.content.lines()))
    }

    /// Returns whether the user must enter the variables, because the release has not kept them.
    pub(super) fn asks_for_values(&self) -> bool {
        self.base.as_ref().is_some_and(|base| !base.has_inputs())
    }

    /// Also returns the warnings.
    pub(super) async fn convert(&self) -> Result<(Converted, Vec<Finding>), Mistake> {
        parse(|| {
            if self.is_only_variables {
                return Ok((Converted::Variables(self.changes()?), Vec::new()));
            }
            let nothing = Deployed::default();
            let deployed = self.base.as_ref().map_or(&nothing, |it| &it.deployed);
            let converted = self.project()?.convert(deployed);
            let (redeployment, source, warnings) = converted.map_err(Mistake::Files)?;
            Ok((Converted::Files(Box::new(redeployment), source), warnings))
        })
        .await
    }

    fn changes(&self) -> Result<BTreeMap<String, Option<String>>, Mistake> {
        let others = KeptProject::parse_variables(&self.env_file).map_err(Mistake::Files)?;
        let others = others.into_iter().map(|(name, value)| (name, Some(value)));
        let mut changes = BTreeMap::from_iter(others);
        for variable in &self.variables {
            if variable.is_unset {
                changes.entry(variable.name.clone()).or_insert(None);
            } else if !variable.value.is_empty() {
                changes.insert(variable.name.clone(), Some(variable.value.clone()));
            }
        }
        Ok(changes)
    }

    fn project(&self) -> Result<KeptProject, Mistake> {
        let mut project = KeptProject {
            name: self.name.clone(),
            source: self.source.clone(),
            ..KeptProject::default()
        };
        let Some(base) = &self.base else {
            project.inputs.definitions.clone_from(&self.env_file);
            return Ok(project);
        };
        let changes = self.changes()?;
        if base.has_inputs() {
            project.inputs.clone_from(&base.project.inputs);
            project.set(&changes).map_err(Mistake::Variables)?;
            return Ok(project);
        }
        let names = self.variables.iter().map(|it| it.name.as_str());
        let missing = Vec::from_iter(names.filter(|name| !changes.contains_key(*name)));
        if !missing.is_empty() {
            return Err(Mistake::Variables(format!(
                "These variables need a value, because release {} has not kept it: {}",
                base.number,
                missing.join(", ")
            )));
        }
        let values = changes
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        project.inputs.variables.extend(values);
        Ok(project)
    }
}
