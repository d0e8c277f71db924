//! The log of one container of a task, for other front ends.

use futures::{StreamExt as _, TryStreamExt as _};
use swarmr_http_server::instant::seconds;
use swarmr_http_server::logs::{ContainerLog, ContainerLogQuery, LogError};
use swarmr_http_server::query::Query;

use super::selection::{Selected, Selection};
use super::source::{Extent, Missing, Reader, Source};
use crate::context::LogContext;

/// Opens the log. Returns `None` if the container no longer exists.
pub(crate) async fn of_container(
    context: &LogContext,
    query: &ContainerLogQuery,
) -> Result<Option<ContainerLog>, LogError> {
    let state = context.control.local_state();
    let selection = Selection::default();
    let container = Selected {
        name: &query.name,
        id: &query.id,
    };
    let source = Source::new(&state, &query.task, container, &selection);
    let reader = Reader::new(context, &Query::parse(Some("stdout=1&stderr=1")), selection);
    if !reader.may_read(&state, &query.task) {
        return Ok(None);
    }
    let extent = Extent {
        since: query.since.map(seconds),
        until: None,
        tail: query.tail.map(|lines| lines.to_string()),
        follow: query.follow,
    };
    match reader.open(&source, &extent).await {
        Ok(entries) => Ok(Some(
            entries
                .map_ok(|it| (it.at, it.text))
                .map_err(LogError)
                .boxed(),
        )),
        Err(Missing::Gone) => Ok(None),
        Err(Missing::Unreadable(why)) => Err(LogError(why)),
    }
}
