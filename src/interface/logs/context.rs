//! The entry points. They box their futures, because an `async fn` is compiled in the crate that
//! polls it.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarmr_control::request::RequestContext;
use swarmr_engine_client::Engine;
use swarmr_http_server::HandlerResult;
use swarmr_http_server::logs::{ContainerLog, ContainerLogQuery, LogError, LogLine, LogQuery};
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::Timestamp;

use crate::{container, history, lines};

/// Reads logs on behalf of one caller.
#[derive(Debug)]
pub struct LogContext {
    pub request: RequestContext,
    /// The engine of this node.
    pub engine: Arc<Engine>,
}

impl LogContext {
    /// Serves `GET /services/NAME/logs`.
    pub fn of_service<'a>(
        &'a self,
        req: &'a BufferedRequest,
        name: &'a str,
    ) -> BoxFuture<'a, HandlerResult> {
        Box::pin(crate::of_service(self, req, name))
    }

    /// Serves `GET /tasks/NAME/logs`.
    pub fn of_task<'a>(
        &'a self,
        req: &'a BufferedRequest,
        name: &'a str,
    ) -> BoxFuture<'a, HandlerResult> {
        Box::pin(crate::of_task(self, req, name))
    }

    /// Serves `GET /swarmr/v1/logs`.
    pub fn history<'a>(&'a self, req: &'a BufferedRequest) -> BoxFuture<'a, HandlerResult> {
        Box::pin(history::history(self, req))
    }

    /// Opens the log of one container. Returns `None` if the container no longer exists.
    pub fn of_container<'a>(
        &'a self,
        query: &'a ContainerLogQuery,
    ) -> BoxFuture<'a, Result<Option<ContainerLog>, LogError>> {
        Box::pin(container::of_container(self, query))
    }

    pub fn last_lines<'a>(&'a self, query: &'a LogQuery) -> BoxFuture<'a, Vec<LogLine>> {
        Box::pin(lines::last_lines(self, query))
    }

    pub fn follow_lines(&self, query: &LogQuery, since: Timestamp) -> BoxStream<'static, LogLine> {
        lines::follow_lines(self, query, since)
    }

    pub fn all_lines<'a>(
        &'a self,
        query: &'a LogQuery,
    ) -> BoxFuture<'a, BoxStream<'static, Bytes>> {
        Box::pin(lines::all_lines(self, query))
    }
}

impl Deref for LogContext {
    type Target = RequestContext;

    fn deref(&self) -> &RequestContext {
        &self.request
    }
}
