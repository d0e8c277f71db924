//! The subresources that connect a client to a container. This finds the pod and checks the caller's
//! rights, and [`crate::pods`] carries the bytes.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Method, Request};
use serde_json::{Value, json};
use swarmr_http_server::Query;
use swarmr_kube_model::json::is_zero;
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{Kind, Status, subresource_kind};
use swarmr_spec::kubernetes::Workload;
use swarmr_state::{State, Task};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Call, kubelet};
use crate::Response;
use crate::api::Api;
use crate::auth::Permit;
use crate::object::set;
use crate::pods::{self, PodRequest, StreamGuard};
use crate::{error, service_pods};

/// How often a stream's token is checked for expiry while the state does not change.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn is_stream(subresource: &str) -> bool {
    matches!(
        subresource,
        "log" | "exec" | "attach" | "portforward" | "proxy"
    )
}

/// Returns the query parameters of a stream, or `None` if its query is for the pod.
pub(crate) fn parameters(subresource: &str) -> Option<&'static [&'static str]> {
    match subresource {
        "log" => Some(&[
            "container",
            "follow",
            "limitBytes",
            "previous",
            "sinceSeconds",
            "sinceTime",
            "tailLines",
            "timestamps",
        ]),
        "exec" => Some(&["command", "container", "stderr", "stdin", "stdout", "tty"]),
        "attach" => Some(&["container", "stderr", "stdin", "stdout", "tty"]),
        "portforward" => Some(&["ports"]),
        _ => None,
    }
}

pub(super) fn account_of(workload: &Workload) -> &str {
    match workload.service_account.as_str() {
        "" => "default",
        name => name,
    }
}

/// Serves the request. Cancelling `revoked` cuts its connection.
pub(crate) async fn connect(
    call: &Call<'_>,
    permit: Permit,
    revoked: CancellationToken,
    mut request: Request<Incoming>,
) -> Result<Response, Status> {
    if call.resource.kind == Kind::Node {
        let (_, name, port) = split_address(&call.path.name)?;
        return kubelet::proxy(call, name, port).await;
    }
    let subresource = call.path.subresource.as_str();
    let is_allowed = match subresource {
        "proxy" => true,
        "log" => request.method() == Method::GET,
        _ => matches!(*request.method(), Method::GET | Method::POST),
    };
    if !is_allowed {
        return Err(error::method_not_allowed());
    }
    let (scheme, name, port) = match subresource {
        "proxy" => split_address(&call.path.name)?,
        _ => ("", call.path.name.as_str(), ""),
    };
    let (name, port) = match call.resource.kind {
        Kind::Service => {
            let mut backends = service_pods::ready(&call.state, &call.path.namespace, name, port)?;
            let backend = backends.swap_remove(0);
            (backend.pod, backend.port.to_string())
        }
        _ => (name.to_owned(), port.to_owned()),
    };
    let task = task_of(&call.state, &call.path.namespace, &name)?;
    if subresource != "log" {
        check_no_escalation(call, &task, &name)?;
        let options = connect_options(call, &Query::parse(request.uri().query()));
        let admission = call.admission(&call.state, Operation::Connect);
        admission.review(&options, &Value::Null).await?;
        let by = call.context.caller.name();
        let pod = format!("{}/{name}", call.path.namespace);
        tracing::info!(target: "swarmr::audit", by, pod, subresource, "connected to a pod");
    }
    let guard = supervise(call.api, permit, revoked);
    request.extensions_mut().insert(guard);
    let pod = PodRequest {
        context: call.context.clone(),
        docker: call.api.docker.for_caller(call.context.caller.clone()),
        state: call.state.clone(),
        task,
        name,
    };
    match subresource {
        "log" => pods::log(pod, request).await,
        "exec" => pods::exec(pod, request).await,
        "attach" => pods::attach(pod, request).await,
        "portforward" => pods::port_forward(pod, request).await,
        _ => {
            let rest = match request.uri().query() {
                Some(query) => format!("{}?{query}", call.path.rest),
                None => call.path.rest.clone(),
            };
            pods::proxy(pod, scheme, &port, &rest, request).await
        }
    }
}

/// Returns the object that describes a stream to admission webhooks.
fn connect_options(call: &Call<'_>, query: &Query) -> Value {
    let subresource = call.path.subresource.as_str();
    let kind = subresource_kind(call.resource, subresource);
    let mut options = json!({"apiVersion": "v1", "kind": kind});
    for name in parameters(subresource).unwrap_or(&["path"]) {
        let value = match *name {
            "command" => query.all(name).collect(),
            "container" => query.get(name).into(),
            "path" => call.path.rest.as_str().into(),
            "ports" => {
                let ports = query.all(name).flat_map(|list| list.split(','));
                ports.filter_map(|it| it.parse::<u16>().ok()).collect()
            }
            _ => pods::flag(query, name).into(),
        };
        if !is_zero(&value) {
            set(&mut options, &[name], value);
        }
    }
    options
}

/// Splits `[SCHEME:]NAME[:PORT]`.
fn split_address(address: &str) -> Result<(&str, &str, &str), Status> {
    match *Vec::from_iter(address.split(':')) {
        [name] => Ok(("http", name, "")),
        [name, port] | ["", name, port] => Ok(("http", name, port)),
        [scheme @ ("http" | "https"), name, port] => Ok((scheme, name, port)),
        _ => Err(Status::bad_request(format!(
            "invalid proxy target {address:?}: expected [SCHEME:]NAME[:PORT], with the scheme http or https"
        ))),
    }
}

fn task_of(state: &State, namespace: &str, name: &str) -> Result<Arc<Task>, Status> {
    let pods = Kind::Pod.resource();
    swarmr_kube_view::pod_task(state, namespace, name).ok_or_else(|| {
        match swarmr_kube_view::get(state, pods, namespace, name) {
            Some(_) => Status::bad_request(format!("pod {name} does not have a host assigned")),
            None => Status::not_found(pods, name),
        }
    })
}

/// Checks that the caller gains no rights from the token in a pod.
fn check_no_escalation(call: &Call<'_>, task: &Task, name: &str) -> Result<(), Status> {
    let caller = &call.context.caller;
    let Some(spec) = call.state.spec_of(task).filter(|_| !caller.is_trusted()) else {
        return Ok(());
    };
    let rbac = call.api.rbac(&call.state);
    let checked = rbac.check_workload(&call.state, &caller.subject(), spec);
    checked.map_err(|why| Status::forbidden(Kind::Pod.resource(), name, why))
}

/// Cancels `revoked` if the permit ceases to hold while the returned guard exists.
fn supervise(api: &Arc<Api>, permit: Permit, revoked: CancellationToken) -> StreamGuard {
    let ended = CancellationToken::new();
    let guard = StreamGuard(Arc::new(ended.clone().drop_guard()), revoked.clone());
    let tasks = &api.tasks;
    let api = api.clone();
    let supervising = async move {
        let mut states = api.context.control.watch_state();
        while permit.check(&api, &api.local_state()).is_ok() && !api.stop.is_cancelled() {
            let changed = api.stop.run_until_cancelled(states.changed());
            if let Ok(Some(Err(_))) = timeout(RECHECK_INTERVAL, changed).await {
                break;
            }
        }
        revoked.cancel();
    };
    tasks.spawn(ended.run_until_cancelled_owned(supervising));
    guard
}

#[cfg(test)]
mod tests {
    use super::split_address;

    #[test]
    fn a_proxy_target_may_have_a_scheme_and_a_port() {
        let split = |text| split_address(text).map_err(|it| it.code);
        assert_eq!(split("web"), Ok(("http", "web", "")));
        assert_eq!(split("web:metrics"), Ok(("http", "web", "metrics")));
        assert_eq!(split("https:web:"), Ok(("https", "web", "")));
        assert_eq!(split("ftp:web:21"), Err(400));
    }
}
