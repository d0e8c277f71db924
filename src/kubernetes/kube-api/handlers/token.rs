//! The `token` subresource of service accounts.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{FieldError, Kind, Status, time};
use swarmr_spec::budget::Budget;
use swarmr_spec::{Nanos, TaskId};
use swarmr_state::objects::account_token::{AccountToken, ISSUER};

use super::{BufferedResponse, Call, check_type};
use crate::error;
use crate::request::Params;

const DEFAULT_SECONDS: i64 = 3600;
const MIN_SECONDS: i64 = 600;
const MAX_SECONDS: i64 = 1 << 32;
/// Longer requests are shortened to this, as with `--service-account-max-token-expiration`.
const LIFETIME_SECONDS_MAX: i64 = 24 * 3600;

pub(super) async fn create(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let resource = Kind::TokenRequest.resource();
    let options = call.write_options(params, false)?;
    let namespace = &call.path.namespace;
    let name = &call.path.name;
    let decoded = call.decode(&Budget::default())?;
    let mut request = decoded.value;
    check_type(resource, &mut request)?;
    let mut warnings = options.prune(resource, &mut request, &decoded.duplicates)?;
    let account = call.view(&call.state)?;
    let rbac = call.api.rbac(&call.state);
    if !call.context.caller.is_trusted() {
        let allowed = call.identity.require_account(&rbac, namespace, name);
        allowed.map_err(|why| Status::forbidden(call.resource, name, why))?;
    }

    let admission = call.write_admission(&call.state, Operation::Create, &options);
    admission.review(&request, &Value::Null).await?;

    let invalid = |error| Status::invalid(resource, name, vec![error]);
    let spec = k8s::TokenRequest::new(&request).spec();
    let seconds = spec.expiration_seconds();
    let seconds = seconds.unwrap_or(DEFAULT_SECONDS);
    if !(MIN_SECONDS..=MAX_SECONDS).contains(&seconds) {
        let why = if seconds < MIN_SECONDS {
            "may not specify a duration less than 10 minutes"
        } else {
            "may not specify a duration larger than 2^32 seconds"
        };
        let error = FieldError::invalid("spec.expirationSeconds", &json!(seconds), why);
        return Err(invalid(error));
    }
    if seconds > LIFETIME_SECONDS_MAX {
        warnings.push(format!(
            "requested expiration of {seconds} seconds shortened to {LIFETIME_SECONDS_MAX} seconds"
        ));
    }
    let seconds = seconds.min(LIFETIME_SECONDS_MAX);
    let mut audiences = spec.audiences().to_strings();
    if audiences.is_empty() {
        audiences.push(ISSUER.to_owned());
    }
    let now = call.context.control.now();
    let expires_at = now + Nanos::from_secs(seconds);
    let task = bound_task(call, spec.bound_object_ref())?;
    let mut response = k8s::TokenRequest::edit(&mut request);
    response.spec().audiences().set(audiences.clone());
    response.spec().expiration_seconds().set(seconds);
    let token = AccountToken {
        namespace: namespace.clone(),
        account: name.clone(),
        task,
        client: call.client,
        account_uid: k8s::metadata(&account).uid().to_owned(),
        audiences,
        expires_at: Some(expires_at),
        secret_uid: None,
        for_admin: call.identity.is_admin(&rbac),
    };
    let key = call.state.token_key();
    let key = key.ok_or_else(|| error::internal("the key for tokens is missing".to_owned()))?;
    let token = if options.is_dry_run {
        String::new()
    } else {
        let by = call.context.caller.name();
        let account = format!("{namespace}/{name}");
        tracing::info!(target: "swarmr::audit", by, account, seconds, "issued a token");
        token.sign(key)
    };
    let metadata =
        json!({"name": name, "namespace": namespace, "creationTimestamp": time::format(now)});
    let status = json!({"token": token, "expirationTimestamp": time::format(expires_at)});
    response.metadata().set(metadata);
    response.status().set(status);
    Ok(BufferedResponse::new(201, &request).with_warnings(warnings))
}

/// Returns the task of the pod with which the token is to expire.
fn bound_task(
    call: &Call<'_>,
    reference: k8s::BoundObjectReference<'_>,
) -> Result<Option<TaskId>, Status> {
    if !reference.is_set() {
        return Ok(None);
    }
    let state = &call.state;
    let pods = Kind::Pod.resource();
    let name = reference.name();
    let uid = reference.uid();
    if reference.kind() != "Pod" {
        let error = FieldError::unsupported(
            "spec.boundObjectRef.kind",
            &reference.kind().into(),
            &["Pod"],
        );
        let resource = Kind::TokenRequest.resource();
        return Err(Status::invalid(resource, &call.path.name, vec![error]));
    }
    let task = swarmr_kube_view::pod_task(state, &call.path.namespace, name);
    let task = task.ok_or_else(|| Status::not_found(pods, name))?;
    if !uid.is_empty() && uid != state.pod_uid(&task) {
        let why = format!("the UID in the bound object reference ({uid}) is not the pod's");
        return Err(Status::conflict(pods, name, why));
    }
    let workload = state.spec_of(&task).and_then(|it| it.workload());
    if workload.is_some_and(|it| super::streams::account_of(it) == call.path.name) {
        Ok(Some(task.id))
    } else {
        Err(Status::bad_request(format!(
            "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name",
            call.path.name
        )))
    }
}
