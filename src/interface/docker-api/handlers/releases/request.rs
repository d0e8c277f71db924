//! Decodes a `ReleaseRequest`. Each object in it is decoded by itself, within the limits of a request of its own.

use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmr_api_types::NetworkCreate;
use swarmr_api_types::release::ReleaseSpecs;
use swarmr_api_types::release_plan::{ReleaseOptions, ReleasePlan, Rotation, VariableChange};
use swarmr_control::admission::limits::CLUSTER;
use swarmr_control::compute;
use swarmr_control::releases::{Deployment, FileEntry, Validator, change_variables};
use swarmr_control::request::RequestError;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::MAX_BYTES;
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::release::ReleaseInputs;
use swarmr_spec::{Nanos, NetworkId, ServiceSpec};
use swarmr_state::{Op, RegistryAuth, State};

use crate::admit;
use crate::context::Api;
use crate::handlers::files::FileResource;
use crate::handlers::networks;
use crate::handlers::services::decode_login;
use crate::http::lenient;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub(super) struct Request {
    pub(super) stack: Option<RawStack>,
    pub(super) rollback: bool,
    pub(super) rotation: Option<Rotation>,
    variables: Option<VariableChange>,
    pub(super) options: ReleaseOptions,
    /// What the plan says about `variables`, once they have become `stack`.
    #[serde(skip)]
    remarks: ReleasePlan,
}

/// A `DesiredStack`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub(super) struct RawStack {
    pub(super) networks: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    pub(super) configs: Vec<Value>,
    pub(super) services: Vec<Value>,
    pub(super) disabled_services: BTreeSet<String>,
    pub(super) sharing_services: BTreeSet<String>,
    pub(super) selector_services: Vec<Value>,
    pub(super) network_policies: Vec<Value>,
    pub(super) registry_auth: BTreeMap<String, String>,
    pub(super) source: Option<Value>,
    inputs: Option<ReleaseInputs>,
    #[serde(skip)]
    changes_variables: bool,
}

/// The entry of an object that must exist.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct External {
    name: String,
}

impl Request {
    pub(super) fn parse(body: &[u8]) -> Result<Self, ApiError> {
        // Only the content of files may make it larger than other requests, because decoded values take many
        // times their size.
        if body.iter().filter(|byte| b",:[{".contains(byte)).count() > MAX_BYTES / 2 {
            return Err(ApiError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the stack has too many values; split it",
            ));
        }
        let request: Self = serde_json::from_slice(body)
            .map_err(|error| ApiError::bad_request(format!("invalid request: {error}")))?;
        let options = &request.options;
        let kinds = [
            request.stack.is_some(),
            request.rollback,
            request.rotation.is_some(),
            options.restore.is_some() && request.stack.is_none() && !request.rollback,
            request.variables.is_some(),
        ];
        let problem = match &request.stack {
            _ if kinds.into_iter().filter(|is_set| *is_set).count() != 1 => {
                "expected either Stack or Rollback or Rotation or Variables"
            }
            _ if options.timeout.is_some_and(|it| it < Nanos::ZERO) => {
                "Options.Timeout must not be negative"
            }
            _ if !request.rollback && (options.rollback_to.is_some() || options.run_migrations) => {
                "Options.RollbackTo and Options.RunMigrations are for a rollback, which has no Stack"
            }
            None if options.prune => "Options.Prune is for a deployment, which needs Stack",
            Some(stack) => return stack.check_size().map(|()| request),
            None if body.len() > MAX_BYTES => "it is too large",
            None => return Ok(request),
        };
        Err(ApiError::bad_request(format!("invalid request: {problem}")))
    }

    /// Turns a change of variables into the deployment that makes it.
    pub(super) async fn expand(
        &mut self,
        api: &Api,
        state: &State,
        unrestricted: &State,
        stack: &str,
    ) -> Result<(), ApiError> {
        let Some(change) = self.variables.take() else {
            return Ok(());
        };
        // Even a plan would let the caller test guesses of the values.
        api.authorize_stack(stack, unrestricted)?;
        let deployment = compute::dry_run(|| change_variables(state, stack, &change)).await?;
        let desired = serde_json::to_value(&deployment.desired).and_then(serde_json::from_value);
        let desired: RawStack =
            desired.map_err(|error| ApiError::bad_request(format!("invalid release: {error}")))?;
        desired.check_size()?;
        self.stack = Some(RawStack {
            changes_variables: true,
            ..desired
        });
        self.remarks = deployment.remarks;
        Ok(())
    }

    pub(super) fn add_remarks(&self, preview: &mut ReleasePlan) {
        preview.warnings.extend_from_slice(&self.remarks.warnings);
        preview.notes.extend_from_slice(&self.remarks.notes);
        preview.new_images.clone_from(&self.remarks.new_images);
    }
}

impl RawStack {
    pub(super) fn decode(&self) -> Result<Deployment, ApiError> {
        let specs = ReleaseSpecs {
            services: self.specs()?,
            selector_services: decode_all(&self.selector_services)?,
            network_policies: decode_all(&self.network_policies)?,
        };
        Ok(Deployment {
            logins: self.logins(&specs.services),
            specs,
            networks: decode_all(&self.networks)?,
            secrets: decode_files(&self.secrets)?,
            configs: decode_files(&self.configs)?,
            disabled_services: self.disabled_services.clone(),
            sharing_services: self.sharing_services.clone(),
            inputs: self.inputs.clone(),
            changes_variables: self.changes_variables,
            source: decode_all(self.source.as_slice())?
                .pop()
                .unwrap_or_default(),
        })
    }

    pub(super) fn specs(&self) -> Result<Vec<ServiceSpec>, ApiError> {
        decode_all(&self.services)
    }

    pub(super) fn logins(&self, specs: &[ServiceSpec]) -> BTreeMap<String, RegistryAuth> {
        let logins = specs.iter().filter_map(|spec| {
            let image = &spec.task_template.container_spec.image;
            let login = decode_login(self.registry_auth.get(&spec.name)?, image)?;
            Some((spec.name.clone(), login))
        });
        logins.collect()
    }

    fn check_size(&self) -> Result<(), ApiError> {
        let lists = [
            &self.networks,
            &self.secrets,
            &self.configs,
            &self.services,
            &self.selector_services,
            &self.network_policies,
        ];
        let mut objects = lists.into_iter().flatten().chain(&self.source);
        let message = if objects.clone().count() as u64 > CLUSTER.services {
            format!(
                "the stack has more than {} objects; split it",
                CLUSTER.services
            )
        } else if objects.any(|it| JsonSize::of(it).bytes > MAX_BYTES) {
            format!("an object of the stack is larger than {MAX_BYTES} bytes")
        } else {
            return Ok(());
        };
        Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message))
    }
}

fn decode_all<T: DeserializeOwned>(objects: &[Value]) -> Result<Vec<T>, ApiError> {
    objects
        .iter()
        .map(|it| lenient::read(it.to_string().as_bytes()))
        .collect()
}

fn decode_files<S: FileResource>(entries: &[Value]) -> Result<Vec<FileEntry<S>>, ApiError> {
    let decode = |entry: &Value| {
        if let Ok(External { name }) = External::deserialize(entry) {
            return Ok(FileEntry::External(name));
        }
        let admitted = S::admit_new(entry.to_string().as_bytes());
        let (spec, warnings) = admitted.map_err(|error| name_file::<S>(error, entry))?;
        Ok(FileEntry::Defined { spec, warnings })
    };
    entries.iter().map(decode).collect()
}

/// Adds the entry's name to each of its problems, because a stack has many secrets and configs.
fn name_file<S: FileResource>(mut error: ApiError, entry: &Value) -> ApiError {
    let name = entry["Name"].as_str().unwrap_or_default();
    if error.body.problems.is_empty() {
        error.body.message = format!("{} {name}: {}", S::KIND.word(), error.body.message);
        return error;
    }
    for problem in &mut error.body.problems {
        problem.field = format!("{} of {name}", problem.field);
    }
    ApiError::invalid(S::KIND.word(), error.body.problems)
}

/// Checks the objects of a release as Docker's endpoints would.
#[derive(Debug)]
pub(super) struct DockerValidator;

impl Validator for DockerValidator {
    fn service(
        &self,
        spec: &ServiceSpec,
        stored: Option<&ServiceSpec>,
    ) -> Result<(ServiceSpec, Vec<String>), RequestError> {
        let sent = lenient::parse(&serde_json::to_vec(spec).unwrap_or_default())?;
        let admitted = admit::service(sent, stored)?;
        Ok((admitted.spec, admitted.warnings))
    }

    fn network(&self, id: NetworkId, create: NetworkCreate) -> Result<Op, RequestError> {
        // The Compose loader reports the same warnings with their lines.
        let (op, _) = networks::creation(id, create)?;
        Ok(op)
    }
}
