//! The content of the form that deploys a stack, and its conversion.

use std::collections::BTreeMap;
use std::panic::resume_unwind;

use swarmr_compose::{
    Content, Deployed, Files, Finding, Folder, Outcome, REDACTED_VARIABLE, Redeployment, Request,
    Variables, convert_again, recover_variables, release_source, unknown_value,
};
use swarmr_http_server::Query;
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileKind;
use swarmr_spec::kubernetes::NETWORK;
use swarmr_spec::release::{ReleaseFile, ReleaseSource};
use swarmr_state::State;
use swarmr_state::objects::release::Release;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::prefix;

/// Virtual directory of a pasted Compose file and its variables.
const FOLDER: &str = "/";
const FILE: &str = "/compose.yaml";
/// The error for references to other files, which exist only on the user's computer, if at all.
const NO_FILES: &str = "the web UI cannot read other files. Put the content inline: use \"content\" for configs and \
                        secrets, and \"environment\" for services";

/// Allows only one draft to be parsed at a time.
static PARSE_LOCK: Semaphore = Semaphore::const_new(1);

/// The user's input.
#[derive(Clone, Default)]
pub(super) struct Draft {
    pub(super) name: String,
    /// The release that is deployed again. `None` for a pasted file.
    pub(super) base: Option<Base>,
    /// The files with their edits, and the options for loading them.
    pub(super) source: ReleaseSource,
    /// The variables that the release was deployed with.
    pub(super) variables: Vec<Variable>,
    /// Further variables, as the content of a `.env` file.
    pub(super) env_file: String,
    pub(super) prunes: bool,
}

#[derive(Clone)]
pub(super) struct Base {
    pub(super) release: u64,
    deployed: Deployed,
    /// The stack as the release left it, which has the values of its variables.
    released: Deployed,
    /// The content of its configs, by name.
    configs: BTreeMap<String, String>,
}

#[derive(Clone, Default)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
    /// Whether the user chose to deploy without it.
    pub(super) is_unset: bool,
    /// The value that it had in the release, which an empty field keeps.
    pub(super) recovered: Option<String>,
    /// Whether the files need a value that neither the user nor the cluster has provided.
    pub(super) is_missing: bool,
}

/// A draft without errors.
pub(super) struct Converted {
    pub(super) redeployment: Redeployment,
    pub(super) warnings: Vec<Finding>,
    /// What the new release records.
    pub(super) source: ReleaseSource,
}

impl Variable {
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

impl Draft {
    pub(super) fn empty(name: &str) -> Self {
        let file = ReleaseFile {
            path: FILE.to_owned(),
            ..ReleaseFile::default()
        };
        Self {
            name: name.to_owned(),
            source: ReleaseSource {
                files: vec![file],
                directory: FOLDER.to_owned(),
                ..ReleaseSource::default()
            },
            ..Self::default()
        }
    }

    /// Returns `None` if the release's files were not kept.
    pub(super) fn of_release(state: &State, name: &str, release: &Release) -> Option<Self> {
        let source = ReleaseSource::clone(&release.source);
        if source.files.is_empty() {
            return None;
        }
        let namespace = state.namespace_of(&prefix(name)).to_owned();
        let shared = state.namespace(&namespace);
        let mut shared_networks =
            shared.map_or_else(Vec::new, |it| it.spec.shared_networks.clone());
        shared_networks.push(NETWORK.to_owned());
        let services = state.stack_services(name);
        let deployed = Deployed {
            files: contents(&source),
            services: services.map(|it| ServiceSpec::clone(&it.spec)).collect(),
            namespace,
            shared_networks,
        };
        let specs = release
            .services
            .iter()
            .map(|service| state.restorable_spec(release, &service.spec));
        let released = Deployed {
            services: specs.collect(),
            ..deployed.clone()
        };
        let configs = config_contents(state, &released.services);
        let variables = source.variables.iter().map(|name| Variable {
            name: name.clone(),
            ..Variable::default()
        });
        Some(Self {
            name: name.to_owned(),
            base: Some(Base {
                release: release.number,
                deployed,
                released,
                configs,
            }),
            variables: variables.collect(),
            source,
            ..Self::default()
        })
    }

    pub(super) fn read(&mut self, form: &Query) {
        // Browsers submit line breaks as CRLF.
        let param = |name: &str| form.get(name).unwrap_or_default().replace("\r\n", "\n");
        for (index, file) in self.source.files.iter_mut().enumerate() {
            file.content = param(&file_field(index));
        }
        for variable in &mut self.variables {
            variable.value = param(&variable.value_field());
            variable.is_unset =
                variable.value.is_empty() && form.get(&variable.unset_field()).is_some();
        }
        self.env_file = param("variables");
        self.prunes = form.get("prune").is_some();
    }

    pub(super) fn missing_variables(&self) -> Vec<&str> {
        let missing = self.variables.iter().filter(|it| it.is_missing);
        missing.map(|it| it.name.as_str()).collect()
    }

    /// Converts the draft, or returns its errors, and completes its variables.
    ///
    /// Some inputs take a long time, so drafts are converted
    /// one at a time, and on a blocking thread so that they cannot delay the cluster's heartbeats.
    pub(super) async fn convert_in_background(&mut self) -> Result<Converted, Vec<Finding>> {
        let mut draft = self.clone();
        let permit = PARSE_LOCK.acquire().await;
        let reading = spawn_blocking(move || {
            let _permit = permit;
            let result = draft.convert_with_kept_values();
            (draft.variables, result)
        });
        let read = reading.await;
        let (variables, result) = read.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        self.variables = variables;
        result
    }

    fn convert_with_kept_values(&mut self) -> Result<Converted, Vec<Finding>> {
        let mut request = self.request();
        let mut files = contents(&self.source);
        let env_file = Content::Bytes(self.env_file.clone().into_bytes());
        files.insert(request.folder.absolute(".env"), env_file);
        let (given, _) = load(&mut files, |files| {
            swarmr_compose::variables(&request, files)
        })?;
        let recovered = self.base.as_ref().map(|base| {
            recover_variables(
                &request,
                &self.source.variables,
                &base.released,
                &base.configs,
            )
        });
        let mut recovered = recovered.unwrap_or_default();
        for variable in &mut self.variables {
            let name = &variable.name;
            variable.recovered = recovered.0.remove(name);
            if !variable.is_unset && given.get(name).is_none() {
                // This form tests whether the value is empty, and leaves no placeholder to detect.
                let condition = format!("${{{name}:+");
                variable.is_missing = variable.recovered.is_none()
                    && self
                        .source
                        .files
                        .iter()
                        .any(|file| file.content.contains(&condition));
                let value = variable
                    .recovered
                    .clone()
                    .unwrap_or_else(|| unknown_value(name));
                request.environment.0.insert(name.clone(), value);
            }
        }
        self.convert(&request, files).inspect_err(|findings| {
            for variable in &mut self.variables {
                let placeholder = unknown_value(&variable.name);
                variable.is_missing |= findings
                    .iter()
                    .any(|finding| finding.is_error && finding.message.contains(&placeholder));
            }
        })
    }

    fn convert(&self, request: &Request, mut files: Files) -> Result<Converted, Vec<Finding>> {
        let nothing = Deployed::default();
        let deployed = self.base.as_ref().map_or(&nothing, |it| &it.deployed);
        let (redeployment, warnings) =
            load(&mut files, |files| convert_again(request, files, deployed))?;
        let (mut source, _) = load(&mut files, |files| release_source(request, files))?;
        source.variables.retain(|name| name != REDACTED_VARIABLE);
        Ok(Converted {
            redeployment,
            warnings,
            source,
        })
    }

    fn request(&self) -> Request {
        let source = &self.source;
        let files = source.files.iter().filter(|it| !it.included);
        let variables = self
            .variables
            .iter()
            .filter(|variable| !variable.value.is_empty());
        let variables = variables.map(|it| (it.name.clone(), it.value.clone()));
        let mut environment = Variables(variables.collect());
        if self.base.is_some() {
            environment.allow_redacted_secrets();
        }
        Request {
            name: self.name.clone(),
            files: files.map(|it| it.path.clone()).collect(),
            folder: Folder {
                path: source.directory.clone(),
                home: source.home.clone(),
            },
            env_files: Vec::new(),
            environment,
            profiles: source.profiles.iter().cloned().collect(),
            expands: true,
        }
    }
}

fn config_contents(state: &State, services: &[ServiceSpec]) -> BTreeMap<String, String> {
    let files = services.iter().flat_map(ServiceSpec::files);
    let configs = files
        .filter(|file| file.kind == FileKind::Config)
        .filter_map(|file| {
            let data = &state.find_config(&file.name).ok()?.spec.data;
            Some((file.name, String::from_utf8(data.0.to_vec()).ok()?))
        });
    configs.collect()
}

fn contents(source: &ReleaseSource) -> Files {
    let files = source.files.iter();
    files
        .map(|it| {
            (
                it.path.clone(),
                Content::Bytes(it.content.clone().into_bytes()),
            )
        })
        .collect()
}

/// Calls `step` until it needs no further file. It requests no file twice, so the loop terminates.
fn load<T>(
    files: &mut Files,
    step: impl Fn(&Files) -> Outcome<T>,
) -> Result<(T, Vec<Finding>), Vec<Finding>> {
    loop {
        match step(files) {
            Outcome::Wants(paths) => files.extend(paths.into_iter().map(|path| {
                // The loader looks for one beside each included file. The form asks for its variables.
                let content = if path.ends_with("/.env") {
                    Content::Missing
                } else {
                    Content::Unreadable(NO_FILES.to_owned())
                };
                (path, content)
            })),
            Outcome::Made(value, findings) => return Ok((value, findings)),
            Outcome::Refused(findings) => return Err(findings),
        }
    }
}
