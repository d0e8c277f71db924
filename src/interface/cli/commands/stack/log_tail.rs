//! The end of a failed task's log, for an error message.

use std::time::Duration;

use bytes::BytesMut;
use swarmr_client::api;
use swarmr_spec::TaskId;

use crate::connect::context::Context;
use crate::output::frames::next_frame;
use crate::output::{SafeText, safe_format, word};

const LOG_LINES: &str = "20";
const LOG_DEADLINE: Duration = Duration::from_secs(10);

/// Returns the last lines, indented. `None` if there are none, or they cannot be read.
pub(crate) async fn log_tail(context: &Context, task: TaskId) -> Option<SafeText> {
    tokio::time::timeout(LOG_DEADLINE, read(context, &task.to_string()))
        .await
        .ok()?
}

/// Applies [`log_tail`] to a service's newest failed task.
pub(crate) async fn failed_task_log(context: &Context, service: &str) -> Option<SafeText> {
    let filter = [("service".to_owned(), service.to_owned())];
    let tasks = context
        .call(api::tasks::list().filters(&filter))
        .await
        .ok()?;
    let failed = tasks
        .iter()
        .filter(|task| word(&task.status.state) == "failed");
    let task = failed.max_by_key(|task| task.meta.created_at)?.id;
    log_tail(context, task).await
}

async fn read(context: &Context, task: &str) -> Option<SafeText> {
    let query = [
        ("stdout", "1"),
        ("stderr", "1"),
        ("tail", LOG_LINES),
        ("all-containers", "true"),
    ];
    let path = api::tasks::logs(task).query(&query).target();
    let mut stream = context.client.stream(&path).await.ok()?;
    let mut buffer = BytesMut::new();
    while let Some(bytes) = stream.next().await.ok()? {
        buffer.extend_from_slice(&bytes);
    }
    let mut output = Vec::new();
    while let Some((_, payload)) = next_frame(&mut buffer).ok()? {
        output.extend_from_slice(&payload);
    }
    let mut text = safe_format!("\n  the end of its log:");
    for line in String::from_utf8_lossy(&output).lines() {
        text.push(&safe_format!("\n  | {}", line));
    }
    (!output.is_empty()).then_some(text)
}
