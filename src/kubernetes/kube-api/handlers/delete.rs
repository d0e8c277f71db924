//! Delete, deletecollection and eviction.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::budget::Budget;
use swarmr_state::State;

use super::write::Attempt;
use super::{BufferedResponse, Call, read};
use crate::error;
use crate::object::set;
use crate::request::{DeleteOptions, ListOptions, Params};
use crate::store::{self, Outcome, Plan, Transaction, is_current_version};
use crate::webhooks::Admission;

/// Concurrent deletions of one collection. Raft commits them together.
const CONCURRENCY: usize = 16;

pub(super) async fn one(call: &Call<'_>, params: &mut Params) -> Result<BufferedResponse, Status> {
    let options = options(call, params)?;
    let result_plan = remove(call, &call.path.name, &options).await?;
    let returns_object = matches!(
        call.resource.kind,
        Kind::Pod
            | Kind::Service
            | Kind::ServiceAccount
            | Kind::PersistentVolume
            | Kind::PersistentVolumeClaim
            | Kind::ResourceQuota
            | Kind::StorageClass
    );
    if result_plan.outcome != Outcome::Removed || returns_object {
        let response = call.respond(200, result_plan.object).await?;
        return Ok(response.with_warnings(result_plan.warnings));
    }
    let resource = call.resource;
    let uid = k8s::metadata(&result_plan.object).uid();
    let mut details = json!({"name": call.path.name, "kind": resource.plural, "uid": uid});
    if !resource.group.is_empty() {
        set(&mut details, &["group"], resource.group.as_str().into());
    }
    Ok(
        BufferedResponse::new(200, &success("details", details))
            .with_warnings(result_plan.warnings),
    )
}

pub(super) async fn collection(
    call: &Call<'_>,
    params: &mut Params,
    list: &ListOptions,
) -> Result<BufferedResponse, Status> {
    let options = &options(call, params)?;
    let page = read::page(call, list).await?;
    let objects = &page.objects;
    let names: Vec<String> = objects
        .iter()
        .map(|it| k8s::metadata(it).name().into())
        .collect();
    let results = stream::iter(names)
        .map(|name| async move { remove(call, &name, options).await.map(|it| it.warnings) })
        .buffered(CONCURRENCY);
    let mut warnings = Vec::new();
    for result in results.collect::<Vec<_>>().await {
        match result {
            Ok(item_warnings) => warnings.extend(item_warnings),
            Err(status) if status.code == 404 => {}
            Err(status) => return Err(status),
        }
    }
    Ok(page.respond(call).with_warnings(warnings))
}

pub(super) async fn evict(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let write = call.write_options(params, false)?;
    let mut attempt = Attempt::default();
    let eviction = call.object(Kind::Eviction.resource(), &write, &mut attempt)?;
    let mut warnings = attempt.warnings;
    let mut options = DeleteOptions::parse(
        k8s::Eviction::new(&eviction)
            .delete_options()
            .json()
            .clone(),
        params,
    )?;
    options.is_dry_run |= write.is_dry_run;
    options.is_eviction = true;
    let admission = call.write_admission(&call.state, Operation::Create, &write);
    let admission = Admission {
        is_dry_run: options.is_dry_run,
        ..admission
    };
    admission.review(&eviction, &Value::Null).await?;
    warnings.extend(remove(call, &call.path.name, &options).await?.warnings);
    Ok(BufferedResponse::new(201, &success("code", json!(201))).with_warnings(warnings))
}

fn success(field: &str, value: Value) -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", field: value})
}

fn options(call: &Call<'_>, params: &mut Params) -> Result<DeleteOptions, Status> {
    let body = (!call.body.is_empty())
        .then(|| call.decode(&Budget::default()))
        .transpose()?;
    DeleteOptions::parse(body.map(|it| it.value).unwrap_or_default(), params)
}

async fn remove(call: &Call<'_>, name: &str, options: &DeleteOptions) -> Result<Plan, Status> {
    let resource = call.resource;
    let namespace = &call.path.namespace;
    let transaction = Transaction {
        name,
        ..call.transaction(options.is_dry_run)
    };
    let plan = |state: Arc<State>| async move {
        let state = &*state;
        let current = swarmr_kube_view::get(state, resource, namespace, name);
        let current = current.ok_or_else(|| Status::not_found(resource, name))?;
        check_preconditions(call, state, &current, options)?;
        if !options.is_eviction {
            let admission = Admission {
                name,
                options: options.to_json(),
                is_dry_run: options.is_dry_run,
                ..call.admission(state, Operation::Delete)
            };
            admission.review(&Value::Null, &current).await?;
        }
        if options.is_eviction
            && let Some(task) = swarmr_kube_view::pod_task(state, namespace, name)
            && let Some(why) = swarmr_kube_view::blocking_budget(state, &task)
        {
            return Err(error::budget_exhausted(&why));
        }
        let now = call.context.control.cluster_time(state);
        store::delete(state, resource, current, options, now)
    };
    transaction.run(plan).await
}

fn check_preconditions(
    call: &Call<'_>,
    state: &State,
    current: &Value,
    options: &DeleteOptions,
) -> Result<(), Status> {
    let is_stale = |it: &u64| !is_current_version(call.api, state, call.resource, current, *it);
    let why = if !options.uid.is_empty() && options.uid != k8s::metadata(current).uid() {
        format!(
            "the UID in the precondition ({}) does not match the UID in record ({}). The object \
             might have been deleted and then recreated",
            options.uid,
            k8s::metadata(current).uid()
        )
    } else if let Some(version) = options.version.filter(is_stale) {
        format!(
            "the ResourceVersion in the precondition ({version}) does not match the \
             ResourceVersion in record ({}). The object might have been modified",
            k8s::metadata(current).resource_version()
        )
    } else {
        return Ok(());
    };
    Err(Status::conflict(
        call.resource,
        k8s::metadata(current).name(),
        why,
    ))
}
