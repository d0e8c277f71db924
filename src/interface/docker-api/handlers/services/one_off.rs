//! Creates a one-off job, which lasts as long as the response.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use swarmr_api_types::Created;
use swarmr_api_types::one_off::OneOffCommand;
use swarmr_control::admission;
use swarmr_control::one_off::job_spec;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::{ServiceId, image};
use swarmr_state::command::ServiceAction;
use swarmr_state::{Op, RegistryAuth};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

/// Only a write reveals that the client's host has vanished.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn create(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let service = state.find_service(name)?;
    // The job may lack the setting for which its service is reserved for admins.
    api.authorize(&Op::SteerService {
        id: service.id,
        steer: ServiceAction::Start,
    })?;
    let command: OneOffCommand = lenient::decode(lenient::as_sent(&req.body)?)?;
    if command.command.is_empty() && command.args.is_empty() {
        return Err(ApiError::bad_request("no command: set Command or Args"));
    }
    if service.spec.is_workload() || service.spec.is_one_off() {
        return Err(ApiError::bad_request(format!(
            "service {name} is a Kubernetes workload or a one-off command, and cannot be copied; \
             \"swarmr service exec\" enters its running tasks"
        )));
    }
    let manager = api
        .here()
        .ok_or_else(|| ApiError::bad_request("this node has left the cluster"))?;
    let id = ServiceId::from_bits(api.control.fresh_id());
    let mut spec = Box::new(job_spec(&state, service, &command, id, manager));
    admission::namespaces::apply_defaults(&mut spec, &state)?;
    let registry = image::registry(&spec.task_template.container_spec.image);
    let login = service.logins.get(registry).map(|auth| RegistryAuth {
        registry: registry.to_owned(),
        auth: auth.clone(),
    });
    let lease = api.one_offs.acquire(id);
    api.propose(Op::CreateService { id, spec, login }).await?;

    let created = Created {
        id: id.to_string(),
        warnings: Vec::new(),
    };
    let mut line = serde_json::to_vec(&created).map_err(reply::unencodable)?;
    line.push(b'\n');
    let heartbeats = stream::unfold(lease, |lease| async move {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        Some((Bytes::from_static(b"\n"), lease))
    });
    let frames = stream::iter([Bytes::from(line)])
        .chain(heartbeats)
        .take_until(api.shutdown.clone().cancelled_owned())
        .map(|bytes| Ok(Frame::data(bytes)));
    let mut response = reply::encoded(Bytes::new());
    *response.body_mut() = StreamBody::new(frames).boxed_unsync();
    Ok(response)
}
