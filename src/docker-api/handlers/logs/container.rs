//! The log of one container of a task, for other front ends.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use swarmr_spec::Timestamp;
use swarmr_state::Task;
use swarmr_state::objects::container::ContainerId;

use super::selection::{Selected, Selection};
use super::source::{Extent, Missing, Reader, Source};
use crate::context::Api;
use crate::http::instant::seconds;
use crate::http::query::Query;

/// A part of one container's log.
#[derive(Debug, Clone)]
pub struct ContainerLogQuery {
    pub task: Arc<Task>,
    /// The container's name in its task.
    pub name: String,
    pub id: ContainerId,
    pub since: Option<Timestamp>,
    pub tail: Option<u64>,
    pub follow: bool,
}

/// The entries of a log, each as its timestamp and its text. An error ends the stream.
pub type ContainerLog = BoxStream<'static, Result<(Bytes, Bytes), String>>;

/// Opens the log. Returns `None` if the container no longer exists.
pub(crate) async fn of_container(
    api: &Api,
    query: &ContainerLogQuery,
) -> Result<Option<ContainerLog>, String> {
    let state = api.control.local_state();
    let selection = Selection::default();
    let container = Selected {
        name: &query.name,
        id: &query.id,
    };
    let source = Source::new(&state, &query.task, container, &selection);
    let reader = Reader::new(api, &Query::parse(Some("stdout=1&stderr=1")), selection);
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
        Ok(entries) => Ok(Some(entries.map_ok(|it| (it.at, it.text)).boxed())),
        Err(Missing::Gone) => Ok(None),
        Err(Missing::Unreadable(why)) => Err(why),
    }
}
