//! The API for the page: the same requests, judged by the same roles and noted in the same trail as any other
//! client's, on connections that never leave the process.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::{Method, Request, StatusCode};
use tokio::io::duplex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::Answer;
use crate::api::client::{Client, ClientError, Door};
use crate::api::control::{Consensus, Pipe, StatusReport};
use crate::api::logs::{self, LogLine, LogWant, Subject};
use crate::api::server::{self, Api, Entrance};
use crate::api::upload::Upload;
use crate::api::wire::ErrorCode;
use crate::api::wire::planning::Explanation;
use crate::api::{refusals, status};
use crate::spec::remote::ClientRole;
use crate::spec::{OperationId, Timestamp};
use crate::state::{Service, State};

/// What one side may write before the other has read it.
const PIPE_BYTES: usize = 64 << 10;

/// Asks on behalf of somebody at the page.
#[derive(Debug, Clone)]
pub(crate) struct Insider {
    api: Api,
}

/// Why a request was not carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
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

impl Door for Insider {
    fn open(&self) -> Pipe {
        let (ours, theirs) = duplex(PIPE_BYTES);
        let api = Arc::new(self.api.clone());
        let connection = server::connection(api, theirs, Entrance::Page, server::IDLE_DEADLINE);
        self.api.engine.spawn(connection);
        Box::new(ours)
    }
}

impl Insider {
    pub(super) const fn new(api: Api) -> Self {
        Self { api }
    }

    pub(crate) fn role(&self) -> ClientRole {
        self.api.caller.role()
    }

    /// Who it is for, as the audit trail says it.
    pub(crate) fn name(&self) -> String {
        self.api.caller.name()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.api.control.now()
    }

    /// What this manager knows.
    pub(crate) fn state(&self) -> Arc<State> {
        self.api.control.local_state()
    }

    /// The same, whenever it changes.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.api.control.watch_state()
    }

    pub(crate) fn consensus(&self) -> Consensus {
        self.api.control.consensus()
    }

    /// How the cluster does, with an alert for whatever is wrong, however short that has lasted.
    pub(crate) async fn status(&self) -> StatusReport {
        status::findings(&self.api).await
    }

    /// Why a service's tasks wait, and how it scales by itself.
    pub(crate) async fn explain(&self, state: &State, service: &Service) -> Explanation {
        let control = &*self.api.control;
        Explanation {
            scaling: control.scaling(state, service).await,
            ..control.explain(state, service)
        }
    }

    /// The last lines of logs, in the order of their times.
    pub(crate) async fn last_lines(&self, want: &LogWant) -> Vec<LogLine> {
        logs::last_lines(&self.api, want).await
    }

    /// Lines from that moment on, as they come.
    pub(crate) fn follow_lines(
        &self,
        want: &LogWant,
        since: Timestamp,
    ) -> BoxStream<'static, LogLine> {
        logs::follow_lines(&self.api, want, since)
    }

    /// All that is there of these logs, as text.
    pub(crate) async fn all_lines(&self, whose: &[Subject]) -> BoxStream<'static, Bytes> {
        logs::all_lines(&self.api, whose).await
    }

    /// Cancelled when the server stops.
    pub(crate) fn shutdown(&self) -> CancellationToken {
        self.api.shutdown.clone()
    }

    /// What a change can be called, so that it is made once however often it is sent.
    pub(crate) fn fresh_key(&self) -> String {
        OperationId::fresh(self.now(), self.api.control.fresh_id()).to_string()
    }

    /// Asks anything of the API, as he may.
    pub(crate) fn client(&self) -> Client {
        let request = format!("{:032x}", self.api.control.fresh_id());
        Client::within(Arc::new(self.clone()), &request)
    }

    /// Sends a request for a change. `key` is what that is called.
    pub(crate) async fn change(
        &self,
        method: Method,
        target: &str,
        body: Vec<u8>,
        key: Option<&str>,
    ) -> Result<Bytes, Refusal> {
        let client = self.client();
        Ok(client.write_as(key, method, target, body).await?)
    }

    /// Starts work that ends with the server at the latest.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.api.engine.spawn(work);
    }
}

/// Answers what the page asks on somebody's behalf.
pub(in crate::api) async fn answer_insider(api: &Api, request: Request<Upload>) -> Answer {
    let asked = format!("{} {}", request.method(), request.uri().path());
    let answer = server::dispatch(api, request).await;
    if let Err(error) = &answer
        && error.body.code == Some(ErrorCode::Denied)
        && let Some(from) = api.caller.ip()
    {
        let by = (api.caller.name(), from);
        refusals::note(api, by, &asked, &error.body.message);
    }
    answer
}
