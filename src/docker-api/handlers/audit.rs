//! Endpoints that list the audit log, verify its integrity and look up the outcome of a write.

use hyper::StatusCode;
use swarmr_api_types::audit::{AuditCheck, AuditRecord, operation as outcome};
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_state::Record;
use swarmr_state::audit::file;
use swarmr_state::audit::log::AuditLog;

use crate::HandlerResult;
use crate::context::Api;
use crate::http::instant::instant;

/// Number of records returned by default.
const DEFAULT_LIMIT: usize = 100;

/// Returns the outcome of the write with this idempotency key or operation ID.
pub(crate) async fn operation(api: &Api, key: &str) -> HandlerResult {
    let state = api.read_unrestricted().await?;
    let id = api.operation_id(key);
    let now = api.control.now();
    let record = state.trail().find(id).map(|entry| &entry.record);
    if record.is_some_and(|record| !api.caller.may_look_up(record)) {
        return reply::ok(&outcome(&AuditLog::default(), id, now));
    }
    let mut found = outcome(state.trail(), id, now);
    let refused = record.and_then(|record| record.refused.clone());
    let shown = found.record.as_mut().and_then(|it| it.refused.as_mut());
    if let (Some(refused), Some(shown)) = (refused, shown) {
        let concealed = api.conceal_rejection(refused).to_string();
        found.message = found.message.replace(shown.as_str(), &concealed);
        *shown = concealed;
    }
    reply::ok(&found)
}

/// Lists the newest matching records, oldest first.
pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let query = &req.query;
    let now = api.control.now();
    let time = |name: &str| match query.get(name).unwrap_or_default() {
        "" => Ok(None),
        text => instant(text, now).map(Some),
    };
    let since = time("since")?;
    let until = time("until")?;
    let by = query.get("by").unwrap_or_default();
    let limit = match query.get("limit").unwrap_or_default() {
        "" => DEFAULT_LIMIT,
        text => text.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "invalid limit: got {text:?}, expected a number, or 0 for all"
            ))
        })?,
    };
    let limit = if limit == 0 { usize::MAX } else { limit };
    let fits = |record: &Record| {
        (by.is_empty() || record.by == by)
            && since.is_none_or(|since| record.at >= since)
            && until.is_none_or(|until| record.at < until)
    };
    let state = api.read().await?;
    let kept = state.trail().entries().rev();
    let kept = kept.map(|entry| &entry.record).filter(|it| fits(it));
    let mut found: Vec<AuditRecord> = kept.take(limit).map(AuditRecord::from).collect();
    found.reverse();
    let forgotten = state.trail().forgotten();
    let older = forgotten.is_some_and(|at| since.is_none_or(|since| since <= at));
    if found.len() < limit && older {
        // Older records are only on disk, and reading several years of them is slow.
        let written = written(api).await?;
        let read = || {
            let mut all = file::records(&written, state.trail());
            all.retain(fits);
            let skipped = all.len().saturating_sub(limit);
            all.iter().skip(skipped).map(AuditRecord::from).collect()
        };
        found = compute::run(read).await;
    }
    chunked::list(found, Some).await
}

pub(crate) async fn check(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let written = written(api).await?;
    let found = compute::run(|| file::examine(&written, state.trail())).await;
    reply::ok(&AuditCheck::from(found))
}

async fn written(api: &Api) -> Result<String, ApiError> {
    let written = api.control.written_trail().await;
    written.map_err(|why| failed(&why))
}

fn failed(why: &str) -> ApiError {
    ApiError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("cannot read the audit log on this manager's disk: {why}"),
    )
}
