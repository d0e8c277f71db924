//! The end of a failed task's log, for an error message.

use std::time::Duration;

use bytes::BytesMut;
use swarmr_client::api;
use swarmr_spec::TaskId;

use crate::connect::context::Context;
use crate::output::frames::next_frame;
use crate::output::{SafeText, safe_format};

const LOG_LINES: &str = "20";
const LOG_DEADLINE: Duration = Duration::from_secs(10);

/// Returns the last lines, indented. `None` if there are none, or they cannot be read.
pub(crate) async fn log_tail(context: &Context, task: TaskId) -> Option<SafeText> {
    tokio::time::timeout(LOG_DEADLINE, read(context, &task.to_string()))
        .await
        .ok()?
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
