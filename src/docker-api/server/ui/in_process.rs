//! In-process API access for the web UI. Its requests are authorized and audited like those of any
//! other client.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::{Method, Request, StatusCode};
use swarmr_api_types::ErrorCode;
use swarmr_api_types::planning::Explanation;
use swarmr_api_types::status::StatusReport;
use swarmr_client::{Client, ClientError, Connector};
use swarmr_control::request::caller::Caller;
use swarmr_control::status;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::status::Consensus;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{OperationId, Timestamp};
use swarmr_state::{Service, State};
use tokio::io::duplex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::HandlerResult;
use crate::handlers::logs::{self, LogLine, LogQuery, Subject};
use crate::handlers::services;
use crate::http::connections::{Connections, Owner, limits};
use crate::http::upload::Upload;
use crate::server::{self, RequestSource, Server};

/// Buffer size of an in-process connection, in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// Calls the API on behalf of a user of the web UI.
#[derive(Debug, Clone)]
pub struct InProcessClient {
    api: Server,
}

/// The reason why a request was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub status: StatusCode,
    pub message: String,
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        let status = match &error {
            ClientError::Refused { status, .. } => *status,
            _ => StatusCode::BAD_GATEWAY,
        };
        Self {
            status,
            message: error.to_string(),
        }
    }
}

impl Connector for InProcessClient {
    fn open(&self) -> Pipe {
        let (ours, theirs) = duplex(PIPE_BYTES);
        let api = Arc::new(self.api.clone());
        let slot = Connections::new(limits::IN_PROCESS).admit(Owner::Anyone);
        let connection = server::connection(
            api,
            theirs,
            slot,
            RequestSource::Page,
            server::IDLE_DEADLINE,
        );
        self.api.engine.spawn(connection);
        Box::new(ours)
    }
}

impl InProcessClient {
    pub const fn new(api: Server) -> Self {
        Self { api }
    }

    /// Returns a client with the permissions of another caller.
    #[must_use]
    pub fn for_caller(&self, caller: Caller) -> Self {
        Self::new(self.api.for_caller(caller))
    }

    pub fn role(&self) -> ClientRole {
        self.api.caller.role()
    }

    /// Returns the user's roles by namespace, or `None` if the role holds in the whole cluster.
    pub fn namespaces(&self) -> Option<&NamespaceRoles> {
        self.api.caller.namespaces()
    }

    pub fn role_in(&self, namespace: &str) -> Option<ClientRole> {
        self.api.caller.role_in(namespace)
    }

    /// Returns the user's name as it appears in the audit log.
    pub fn name(&self) -> String {
        self.api.caller.name()
    }

    /// Returns the name of a user who signed in with a password.
    pub fn user_name(&self) -> Option<&str> {
        match &self.api.caller {
            Caller::User { user, .. } => Some(&user.name),
            _ => None,
        }
    }

    pub fn now(&self) -> Timestamp {
        self.api.control.now()
    }

    /// Returns what the user may see of this manager's local state.
    pub fn state(&self) -> Arc<State> {
        self.api.local_state()
    }

    /// Subscribes to this manager's local state, as a signal of changes. It is that of the whole
    /// cluster, so display only [`Self::state`].
    pub fn states(&self) -> watch::Receiver<Arc<State>> {
        self.api.control.watch_state()
    }

    pub fn consensus(&self) -> Consensus {
        self.api.control.consensus()
    }

    /// Returns the cluster's status, with an alert for every current problem, however recent.
    pub async fn status(&self) -> StatusReport {
        status::findings(&self.api).await
    }

    /// Explains why a service's tasks are pending, and how it autoscales.
    pub async fn explain(&self, state: &State, service: &Service) -> Explanation {
        // The tasks of other namespaces take room too.
        let whole = self.namespaces().map(|_| self.api.control.local_state());
        let whole = whole.as_deref().unwrap_or(state);
        let service = whole.service(service.id).map_or(service, AsRef::as_ref);
        services::explanation(&self.api, whole, service).await
    }

    /// Returns the last log lines in time order.
    pub async fn last_lines(&self, want: &LogQuery) -> Vec<LogLine> {
        logs::last_lines(&self.api, want).await
    }

    /// Streams log lines from `since` on.
    pub fn follow_lines(&self, want: &LogQuery, since: Timestamp) -> BoxStream<'static, LogLine> {
        logs::follow_lines(&self.api, want, since)
    }

    /// Opens the log of one container. Returns `None` if the container no longer exists.
    pub async fn container_log(
        &self,
        query: &logs::ContainerLogQuery,
    ) -> Result<Option<logs::ContainerLog>, String> {
        logs::of_container(&self.api, query).await
    }

    /// Streams the complete logs as text.
    pub async fn all_lines(&self, whose: &[Subject]) -> BoxStream<'static, Bytes> {
        let query = LogQuery {
            whose: whose.to_vec(),
            ..LogQuery::default()
        };
        self.all_lines_of(&query).await
    }

    /// Like [`Self::all_lines`], but with the retained logs that the query names.
    pub async fn all_lines_of(&self, query: &LogQuery) -> BoxStream<'static, Bytes> {
        logs::all_lines(&self.api, query).await
    }

    /// Returns the token that is cancelled when the server shuts down.
    pub fn shutdown(&self) -> CancellationToken {
        self.api.shutdown.clone()
    }

    /// Generates an idempotency key, so that a change is applied once however often it is sent.
    pub fn fresh_key(&self) -> String {
        OperationId::fresh(self.now(), self.api.control.fresh_id()).to_string()
    }

    /// Returns an API client with the user's permissions.
    pub fn client(&self) -> Client {
        let request = format!("{:032x}", self.api.control.fresh_id());
        Client::within(Arc::new(self.clone()), &request)
    }

    /// Sends a write. `key` is its idempotency key.
    pub async fn change(
        &self,
        method: Method,
        target: &str,
        body: Vec<u8>,
        key: Option<&str>,
    ) -> Result<Bytes, Refusal> {
        let client = self.client();
        Ok(client.write_as(key, method, target, body).await?)
    }

    /// Spawns a task that is cancelled when the server shuts down.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.api.engine.spawn(work);
    }
}

/// Handles a request that the web UI sends on a user's behalf.
pub(crate) async fn serve_in_process(api: &Server, request: Request<Upload>) -> HandlerResult {
    let req = format!("{} {}", request.method(), request.uri().path());
    let answer = server::dispatch(api, request).await;
    if let Err(error) = &answer
        && error.body.code == Some(ErrorCode::Denied)
        && let Some(from) = api.caller.ip()
    {
        let by = (api.caller.name(), from);
        api.record_denial(by, &req, &error.body.message);
    }
    answer
}
