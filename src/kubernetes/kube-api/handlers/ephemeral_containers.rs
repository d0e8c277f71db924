//! Writes to the subresource `ephemeralcontainers` of pods.

use std::time::Duration;

use swarmr_kube_model::names::TASK_ANNOTATION;
use swarmr_kube_model::{Status, k8s};
use tokio::time::{Instant, sleep};

use super::{BufferedResponse, Call, write};
use crate::request::Params;

/// How long a write waits for the leader to give a new bare pod its task.
const TASK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn write(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    // The containers are stored with the task, and a client may add one right after the pod's creation.
    let deadline = Instant::now() + TASK_TIMEOUT;
    while lacks_task(call) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    match call.verb {
        "patch" => write::patch(call, params).await,
        _ => write::update(call, params).await,
    }
}

fn lacks_task(call: &Call<'_>) -> bool {
    let pod = call.view(&call.api.local_state());
    pod.is_ok_and(|it| {
        k8s::metadata(&it)
            .annotations()
            .find(TASK_ANNOTATION)
            .is_none()
    })
}
