//! Client and server for a manager's resource usage queries to a node: `GET /load` and `GET
//! /load/history` of `swarmr/engine/1`.

use std::fmt;

use serde::de::DeserializeOwned;
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_io::fetch::fetch;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::load::{HistoryQuery, LoadHistory, NodeLoad};

use crate::HandlerResult;

/// Query parameter that holds the history request as JSON.
const HISTORY_PARAMETER: &str = "want";
/// Maximum response size. Each task of a node takes a few hundred bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The source of resource usage for this node and its tasks.
pub trait UsageSource: Send + Sync + fmt::Debug {
    /// Returns the current usage.
    fn load(&self) -> NodeLoad;

    /// Returns past usage.
    fn load_history(&self, history_query: HistoryQuery) -> LoadHistory;
}

/// Fetches another node's current usage over a stream to its QUIC endpoint.
pub async fn load_of(endpoint: Pipe) -> Result<NodeLoad, String> {
    get(endpoint, "/load").await
}

/// Fetches another node's usage history.
pub async fn load_history_of(
    endpoint: Pipe,
    history_query: HistoryQuery,
) -> Result<LoadHistory, String> {
    let history_query = serde_json::to_string(&history_query).map_err(|error| error.to_string())?;
    get(
        endpoint,
        &format!(
            "/load/history?{HISTORY_PARAMETER}={}",
            encode(&history_query)
        ),
    )
    .await
}

/// Handles `GET /load/history`.
pub(crate) fn history(usage_source: &dyn UsageSource, query: Option<&str>) -> HandlerResult {
    let query = Query::parse(query);
    let history_query = serde_json::from_str(query.get(HISTORY_PARAMETER).unwrap_or_default());
    let history_query = history_query
        .map_err(|error| ApiError::bad_request(format!("invalid {HISTORY_PARAMETER}: {error}")))?;
    reply::ok(&usage_source.load_history(history_query))
}

async fn get<T: DeserializeOwned>(endpoint: Pipe, target: &str) -> Result<T, String> {
    let response = fetch(endpoint, target, RESPONSE_BYTES_MAX).await?;
    serde_json::from_slice(&response).map_err(|error| format!("invalid response: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarmr_io::engine_address::EngineAddress;
    use swarmr_protocol::load::{Subject, TaskLoad, Usage};
    use swarmr_spec::{ClusterId, TaskId, Timestamp};
    use tokio_util::sync::CancellationToken;
    use tokio_util::task::TaskTracker;

    use super::super::proxy::EngineProxy;
    use super::*;

    #[derive(Debug)]
    struct Example;

    impl UsageSource for Example {
        fn load(&self) -> NodeLoad {
            let usage = Usage {
                cores: Some(0.25),
                ..Usage::default()
            };
            let task = TaskId::from_bits(5);
            NodeLoad {
                tasks: vec![TaskLoad { task, usage }],
                ..NodeLoad::default()
            }
        }

        fn load_history(&self, history_query: HistoryQuery) -> LoadHistory {
            LoadHistory {
                since: history_query.since,
                step_s: history_query.step_s,
                ..LoadHistory::default()
            }
        }
    }

    /// Opens a stream to a node that measures usage, or to an older one that does not.
    fn open_pipe(measures: bool) -> Pipe {
        let (ours, theirs) = tokio::io::duplex(256);
        let cluster = ClusterId::from_bits(1);
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let mut proxy = EngineProxy::new(EngineAddress::Fake, cluster, tasks, stop);
        if measures {
            proxy = proxy.with_loads(Arc::new(Example));
        }
        tokio::spawn(async move { proxy.serve(theirs).await });
        Box::new(ours)
    }

    #[tokio::test]
    async fn manager_receives_node_usage() {
        assert_eq!(load_of(open_pipe(true)).await, Ok(Example.load()));
        let history_query = HistoryQuery {
            of: Subject::Task(TaskId::from_bits(5)),
            since: Timestamp(5_000_000_000),
            step_s: 60,
        };
        let history = load_history_of(open_pipe(true), history_query).await;
        assert_eq!(history, Ok(Example.load_history(history_query)));
        let refused = load_of(open_pipe(false)).await.unwrap_err();
        assert!(
            refused.contains("does not collect resource usage"),
            "{refused}"
        );
    }
}
