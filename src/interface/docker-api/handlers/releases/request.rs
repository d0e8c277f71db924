//! Decodes a `ReleaseRequest`. Each object in it is decoded by itself, within the limits of a request of its own.

use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmr_api_types::release_plan::{ReleaseOptions, Rotation};
use swarmr_control::admission::limits::CLUSTER;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::MAX_BYTES;
use swarmr_spec::Nanos;
use swarmr_spec::json_size::JsonSize;

use crate::http::lenient;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub(super) struct Request {
    pub(super) stack: Option<RawStack>,
    pub(super) rollback: bool,
    pub(super) rotation: Option<Rotation>,
    pub(super) options: ReleaseOptions,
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
    pub(super) selector_services: Vec<Value>,
    pub(super) network_policies: Vec<Value>,
    pub(super) registry_auth: BTreeMap<String, String>,
    pub(super) source: Option<Value>,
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
        ];
        let problem = match &request.stack {
            _ if kinds.into_iter().filter(|is_set| *is_set).count() != 1 => {
                "expected either Stack or Rollback or Rotation"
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
}

impl RawStack {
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

pub(super) fn decode_all<T: DeserializeOwned>(objects: &[Value]) -> Result<Vec<T>, ApiError> {
    objects
        .iter()
        .map(|it| lenient::read(it.to_string().as_bytes()))
        .collect()
}
