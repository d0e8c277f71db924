//! In-process API access for other front ends. Its requests are authorized and audited like those of
//! any other client.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::{Method, StatusCode};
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
use swarmr_state::{Op, Service, State};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use async_trait::async_trait;
use futures::future::BoxFuture;
use swarmr_control::request::RequestContext;

use crate::ApiError;
use crate::logs::{ContainerLog, ContainerLogQuery, LogError, LogLine, LogQuery, LogSubject};

/// The server behind an [`InProcessClient`], whose methods of the same names describe these.
#[async_trait]
pub trait Backend: fmt::Debug + Send + Sync + 'static {
    /// Opens a connection to Docker's API.
    fn connect(&self, caller: &Caller) -> Pipe;

    async fn explain(
        &self,
        caller: &Caller,
        unrestricted: &State,
        service: &Service,
    ) -> Explanation;

    async fn last_lines(&self, caller: &Caller, query: &LogQuery) -> Vec<LogLine>;

    fn follow_lines(
        &self,
        caller: &Caller,
        query: &LogQuery,
        since: Timestamp,
    ) -> BoxStream<'static, LogLine>;

    async fn all_lines(&self, caller: &Caller, query: &LogQuery) -> BoxStream<'static, Bytes>;

    async fn container_log(
        &self,
        caller: &Caller,
        query: &ContainerLogQuery,
    ) -> Result<Option<ContainerLog>, LogError>;

    fn spawn(&self, work: BoxFuture<'static, ()>);
}

/// Calls the API on behalf of a user of another front end.
#[derive(Debug, Clone)]
pub struct InProcessClient {
    pub(crate) context: RequestContext,
    pub(crate) backend: Arc<dyn Backend>,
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

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self {
            status: error.status,
            message: error.body.message,
        }
    }
}

impl Connector for InProcessClient {
    fn open(&self) -> Pipe {
        self.backend.connect(&self.context.caller)
    }
}

impl InProcessClient {
    pub const fn new(context: RequestContext, backend: Arc<dyn Backend>) -> Self {
        Self { context, backend }
    }

    /// Returns a client with the permissions of another caller.
    #[must_use]
    pub fn for_caller(&self, caller: Caller) -> Self {
        let mut client = self.clone();
        client.context.caller = caller;
        client
    }

    pub fn role(&self) -> ClientRole {
        self.context.caller.role()
    }

    /// Returns the user's roles by namespace, or `None` if the role holds in the whole cluster.
    pub fn namespaces(&self) -> Option<&NamespaceRoles> {
        self.context.caller.namespaces()
    }

    pub fn role_in(&self, namespace: &str) -> Option<ClientRole> {
        self.context.caller.role_in(namespace)
    }

    /// Checks the user's role as the API does when this request arrives.
    pub fn authorize_request(&self, method: &Method, target: &str) -> Result<(), Refusal> {
        let path = target.split('?').next().unwrap_or_default();
        let checked = self.context.caller.authorize_route(method.as_str(), path);
        Ok(checked.map(drop).map_err(ApiError::from)?)
    }

    /// Checks the user's role as the API does before it proposes this operation.
    pub fn authorize(&self, op: &Op) -> Result<(), Refusal> {
        Ok(self.context.authorize(op).map_err(ApiError::from)?)
    }

    /// Checks that an operation would be authorized, admitted and applied now. Nothing changes.
    pub fn try_out(&self, op: &Op) -> Result<(), Refusal> {
        let state = self.context.control.local_state();
        Ok(self.context.try_out(&state, op).map_err(ApiError::from)?)
    }

    /// Returns the user's name as it appears in the audit log.
    pub fn name(&self) -> String {
        self.context.caller.name()
    }

    /// Returns the name of a user who signed in with a password, or through the provider.
    pub fn user_name(&self) -> Option<&str> {
        match &self.context.caller {
            Caller::User { user, .. } => Some(&user.name),
            Caller::Oidc { session, .. } => Some(&session.name),
            _ => None,
        }
    }

    pub fn now(&self) -> Timestamp {
        self.context.control.now()
    }

    /// Returns what the user may see of this manager's local state.
    pub fn state(&self) -> Arc<State> {
        self.context.local_state()
    }

    /// Subscribes to this manager's local state, as a signal of changes. It is that of the whole
    /// cluster, so display only [`Self::state`].
    pub fn states(&self) -> watch::Receiver<Arc<State>> {
        self.context.control.watch_state()
    }

    pub fn consensus(&self) -> Consensus {
        self.context.control.consensus()
    }

    /// Returns the cluster's status, with an alert for every current problem, however recent.
    pub async fn status(&self) -> StatusReport {
        status::findings(&self.context).await
    }

    /// Explains why a service's tasks are pending, and how it autoscales.
    pub async fn explain(&self, state: &State, service: &Service) -> Explanation {
        // The tasks of other namespaces take room too.
        let unrestricted = self
            .namespaces()
            .map(|_| self.context.control.local_state());
        let unrestricted = unrestricted.as_deref().unwrap_or(state);
        let service = unrestricted
            .service(service.id)
            .map_or(service, AsRef::as_ref);
        self.backend
            .explain(&self.context.caller, unrestricted, service)
            .await
    }

    /// Returns the last log lines in time order.
    pub async fn last_lines(&self, query: &LogQuery) -> Vec<LogLine> {
        self.backend.last_lines(&self.context.caller, query).await
    }

    /// Streams log lines from `since` on.
    pub fn follow_lines(&self, query: &LogQuery, since: Timestamp) -> BoxStream<'static, LogLine> {
        self.backend
            .follow_lines(&self.context.caller, query, since)
    }

    /// Opens the log of one container. Returns `None` if the container no longer exists.
    pub async fn container_log(
        &self,
        query: &ContainerLogQuery,
    ) -> Result<Option<ContainerLog>, LogError> {
        self.backend
            .container_log(&self.context.caller, query)
            .await
    }

    /// Streams the complete logs as text.
    pub async fn all_lines(&self, subjects: &[LogSubject]) -> BoxStream<'static, Bytes> {
        let query = LogQuery {
            subjects: subjects.to_vec(),
            ..LogQuery::default()
        };
        self.all_lines_of(&query).await
    }

    /// Like [`Self::all_lines`], but with the retained logs that the query names.
    pub async fn all_lines_of(&self, query: &LogQuery) -> BoxStream<'static, Bytes> {
        self.backend.all_lines(&self.context.caller, query).await
    }

    /// Returns the token that is cancelled when the server shuts down.
    pub fn shutdown(&self) -> CancellationToken {
        self.context.shutdown.clone()
    }

    /// Generates an idempotency key, so that a change is applied once however often it is sent.
    pub fn fresh_key(&self) -> String {
        OperationId::fresh(self.now(), self.context.control.fresh_id()).to_string()
    }

    /// Returns an API client with the user's permissions.
    pub fn client(&self) -> Client {
        let request = format!("{:032x}", self.context.control.fresh_id());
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
        self.backend.spawn(Box::pin(work));
    }
}
