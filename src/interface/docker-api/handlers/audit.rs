//! Endpoints that list the audit log, verify its integrity and look up the outcome of a write.

use hyper::StatusCode;
use swarmr_api_types::audit::{AuditCheck, AuditRecord, operation as outcome};
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::instant::instant;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_state::Record;
use swarmr_state::audit::file;
use swarmr_state::audit::log::AuditLog;

use crate::HandlerResult;
use crate::context::Api;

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
    let rejection = record.and_then(|record| record.refused.clone());
    let rendered_rejection = found.record.as_mut().and_then(|it| it.refused.as_mut());
    if let (Some(rejection), Some(rendered_rejection)) = (rejection, rendered_rejection) {
        let concealed = api.conceal_rejection(rejection).to_string();
        found.message = found
            .message
            .replace(rendered_rejection.as_str(), &concealed);
        *rendered_rejection = concealed;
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
    let is_match = |record: &Record| {
        (by.is_empty() || is_by(&record.by, by))
            && since.is_none_or(|since| record.at >= since)
            && until.is_none_or(|until| record.at < until)
    };
    let state = api.read().await?;
    let records = state.trail().entries().rev();
    let records = records.map(|entry| &entry.record).filter(|it| is_match(it));
    let mut found: Vec<AuditRecord> = records.take(limit).map(AuditRecord::from).collect();
    found.reverse();
    let pruned_until = state.trail().forgotten();
    let needs_older_records = pruned_until.is_some_and(|at| since.is_none_or(|since| since <= at));
    if found.len() < limit && needs_older_records {
        // Older records are only on disk, and reading several years of them is slow.
        let read_audit_file = read_audit_file(api).await?;
        let read = || {
            let mut all = file::records(&read_audit_file, state.trail());
            all.retain(is_match);
            let skipped = all.len().saturating_sub(limit);
            all.iter().skip(skipped).map(AuditRecord::from).collect()
        };
        found = compute::run(read).await;
    }
    chunked::list(found, Some).await
}

/// A user of the socket, such as `uid:1000 (alice as deploy)`, is found by the UID and by each name.
fn is_by(recorded: &str, wanted: &str) -> bool {
    let mut words = recorded.split([' ', '(', ')']);
    recorded == wanted || (recorded.starts_with("uid:") && words.any(|word| word == wanted))
}

pub(crate) async fn check(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let read_audit_file = read_audit_file(api).await?;
    let found = compute::run(|| file::examine(&read_audit_file, state.trail())).await;
    reply::ok(&AuditCheck::from(found))
}

async fn read_audit_file(api: &Api) -> Result<String, ApiError> {
    let read_audit_file = api.control.written_trail().await;
    read_audit_file.map_err(|why| read_error(&why))
}

fn read_error(why: &str) -> ApiError {
    ApiError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("cannot read the audit log on this manager's disk: {why}"),
    )
}
