//! Serves the in-process clients of the web UI and the Kubernetes API.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::Request;
use swarmr_api_types::ErrorCode;
use swarmr_api_types::planning::Explanation;
use swarmr_control::request::caller::Caller;
use swarmr_io::pipe::Pipe;
use swarmr_spec::Timestamp;
use swarmr_state::{Service, State};

use async_trait::async_trait;
use futures::future::BoxFuture;
use swarmr_http_server::connections::{Connections, IDLE_DEADLINE, Owner, limits};
use swarmr_http_server::in_process::{Backend, InProcessClient};
use swarmr_http_server::logs::{ContainerLog, ContainerLogQuery, LogError, LogLine, LogQuery};
use swarmr_http_server::upload::Upload;
use tokio::io::duplex;

use crate::HandlerResult;
use crate::handlers::services;
use crate::server::{self, RequestSource, Server};

/// Buffer size of an in-process connection, in each direction.
const PIPE_BYTES: usize = 64 << 10;

impl Server {
    pub(crate) fn in_process_client(&self) -> InProcessClient {
        InProcessClient::new(self.request.clone(), Arc::new(self.clone()))
    }
}

#[async_trait]
impl Backend for Server {
    fn connect(&self, caller: &Caller) -> Pipe {
        let (client_end, server_end) = duplex(PIPE_BYTES);
        let api = Arc::new(self.for_caller(caller.clone()));
        let slot = Connections::new(limits::IN_PROCESS).admit(Owner::Anyone);
        self.engine.spawn(server::connection(
            api,
            server_end,
            slot,
            RequestSource::Page,
            IDLE_DEADLINE,
        ));
        Box::new(client_end)
    }

    async fn explain(
        &self,
        caller: &Caller,
        unrestricted: &State,
        service: &Service,
    ) -> Explanation {
        services::explanation(&self.for_caller(caller.clone()), unrestricted, service).await
    }

    async fn last_lines(&self, caller: &Caller, query: &LogQuery) -> Vec<LogLine> {
        let logs = self.for_caller(caller.clone()).logs();
        logs.last_lines(query).await
    }

    fn follow_lines(
        &self,
        caller: &Caller,
        query: &LogQuery,
        since: Timestamp,
    ) -> BoxStream<'static, LogLine> {
        let logs = self.for_caller(caller.clone()).logs();
        logs.follow_lines(query, since)
    }

    async fn all_lines(&self, caller: &Caller, query: &LogQuery) -> BoxStream<'static, Bytes> {
        let logs = self.for_caller(caller.clone()).logs();
        logs.all_lines(query).await
    }

    async fn container_log(
        &self,
        caller: &Caller,
        query: &ContainerLogQuery,
    ) -> Result<Option<ContainerLog>, LogError> {
        let logs = self.for_caller(caller.clone()).logs();
        logs.of_container(query).await
    }

    fn spawn(&self, work: BoxFuture<'static, ()>) {
        self.engine.spawn(work);
    }
}

/// Handles a request that the web UI sends on a user's behalf.
pub(crate) async fn serve_in_process(api: &Server, request: Request<Upload>) -> HandlerResult {
    let request_line = format!("{} {}", request.method(), request.uri().path());
    let response = server::dispatch(api, request).await;
    if let Err(error) = &response
        && error.body.code == Some(ErrorCode::Denied)
        && let Some(from) = api.caller.ip()
    {
        let by = (api.caller.name(), from);
        api.record_denial(by, &request_line, &error.body.message);
    }
    response
}
