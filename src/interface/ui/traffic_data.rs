//! Fetches the history of a host's routes from the nodes, and the logs of the time of interest.

use std::sync::Arc;

use swarmr_api_types::route_stats::{LOG_LINES, RouteStats};
use swarmr_client::api;
use swarmr_http_server::logs::{LogLine, LogQuery, LogSubject};
use swarmr_http_server::{InProcessClient, Query};

use crate::context::{QueryResult, QuerySchedule, error_message};
use crate::view::View;

#[derive(Debug)]
pub(crate) struct TrafficData {
    pub(crate) stats: RouteStats,
    pub(crate) log: Vec<LogLine>,
}

/// What was last fetched, for one browser's subscription.
#[derive(Debug, Default)]
pub(crate) struct TrafficCache {
    schedule: QuerySchedule,
    data: Option<QueryResult<TrafficData>>,
}

/// Returns whether the page shows the last hour instead of the last day.
pub(crate) fn shows_hour(query: &Query) -> bool {
    query.get("span") == Some("hour")
}

impl TrafficCache {
    pub(crate) async fn fetch(
        &mut self,
        api: &InProcessClient,
        view: &View,
        query: &Query,
    ) -> Option<QueryResult<TrafficData>> {
        if let View::Traffic(host) = view
            && let Some(deadline) = self.schedule.due()
        {
            let since = if shows_hour(query) { "1h" } else { "24h" };
            let mut parameters = vec![("host", host.as_str()), ("since", since)];
            parameters.extend(query.get("path").map(|path| ("path", path)));
            let request = api::routes::stats().query(&parameters);
            let stats = api.client().with_deadline(deadline).call(request).await;
            self.schedule.finish(stats.is_ok());
            self.data = Some(Arc::new(match stats.map_err(error_message) {
                Ok(stats) => Ok(TrafficData {
                    log: log(api, &stats).await,
                    stats,
                }),
                Err(why) => Err(why),
            }));
        }
        self.data.clone()
    }
}

async fn log(api: &InProcessClient, stats: &RouteStats) -> Vec<LogLine> {
    if stats.services.is_empty() {
        return Vec::new();
    }
    let state = api.state();
    let services = stats
        .services
        .iter()
        .filter_map(|it| state.find_service_named(it));
    let query = LogQuery {
        subjects: services.map(|it| LogSubject::Service(it.id)).collect(),
        names: stats.services.clone(),
        period: Some(stats.log_period()),
        most: LOG_LINES,
        ..LogQuery::default()
    };
    api.last_lines(&query).await
}
