//! Connections to the containers of a pod, through the Docker API.

use std::time::Duration;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::header::{CONNECTION, HOST, UPGRADE};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use swarmr_client::{Client, ClientError, Upgraded, target};
use swarmr_http_server::InProcessClient;
use swarmr_kube_model::Status;
use swarmr_spec::TaskId;
use tokio::time::timeout;

use super::PodRequest;
use super::containers::any_running;

const DEADLINE: Duration = Duration::from_secs(45);

/// Opens connections to the TCP ports of a pod.
#[derive(Clone)]
pub(super) struct Ports {
    docker: InProcessClient,
    task: TaskId,
    /// Whether ports that are open only on the pod's loopback interface count.
    loopback: bool,
}

impl Ports {
    pub(super) fn new(pod: &PodRequest, loopback: bool) -> Self {
        Self {
            docker: pod.docker.clone(),
            task: pod.task.id,
            loopback,
        }
    }

    pub(super) async fn connect(&self, port: u16) -> Result<Upgraded, Status> {
        // Containers restart in place, so each connection needs the newest state.
        let state = self.docker.states().borrow().clone();
        let container = state.task(self.task).and_then(|task| any_running(task));
        drop(state);
        let stopped = || Status::bad_request("the pod has no running container");
        let container = container.ok_or_else(stopped)?.to_string();
        let port = port.to_string();
        let loopback = self.loopback.to_string();
        let path = target(
            &["swarmr", "v1", "containers", &container, "connect"],
            &[("port", &port), ("loopback", &loopback)],
        );
        upgrade(&self.docker.client(), &path).await
    }
}

/// Connects to a port at a pod's address.
pub(crate) async fn connect_to_pod(
    docker: &InProcessClient,
    task: TaskId,
    port: u16,
) -> Result<Upgraded, Status> {
    let ports = Ports {
        docker: docker.clone(),
        task,
        loopback: false,
    };
    ports.connect(port).await
}

/// Upgrades a request without a body. An engine would take a late body for a container's input.
pub(super) async fn upgrade(client: &Client, path: &str) -> Result<Upgraded, Status> {
    let unavailable = |why: String| Status::new(503, "ServiceUnavailable", why);
    let request = Request::post(path)
        .header(HOST, "swarmr")
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, "tcp")
        .body(UnsyncBoxBody::default());
    let request = request.map_err(|error| unavailable(error.to_string()))?;
    let upgrading = async {
        let response = client.pass(request).await.map_err(status)?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            client.collect(true, response).await.map_err(status)?;
            return Err(unavailable(
                "the engine did not upgrade the connection".to_owned(),
            ));
        }
        let upgraded = hyper::upgrade::on(response).await;
        upgraded.map_err(|error| unavailable(error.to_string()))
    };
    let timed_out = |_| {
        unavailable(format!(
            "the pod's node did not respond within {DEADLINE:?}"
        ))
    };
    timeout(DEADLINE, upgrading)
        .await
        .map_err(timed_out)?
        .map(TokioIo::new)
}

/// Converts an error of the Docker API.
pub(super) fn status(error: ClientError) -> Status {
    let code = match &error {
        ClientError::Refused { status, .. } => status.as_u16(),
        _ => 503,
    };
    let (code, reason) = match code {
        403 => (403, "Forbidden"),
        // The pod exists, so a missing container must not be reported as `NotFound`.
        400 | 404 | 409 => (400, "BadRequest"),
        500 => (500, "InternalError"),
        _ => (503, "ServiceUnavailable"),
    };
    Status::new(code, reason, error.to_string())
}
