//! The history of a route's requests, in the API and in the web UI.

use serde_json::json;
use swarmr_control::daemon::Control as _;
use swarmr_protocol::load::{PathRequests, RequestSummary, RouteRequests};
use swarmr_spec::NodeId;
use swarmr_state::objects::level::ClusterVersion;

use super::routes::with_traffic;
use super::ui_client::{UiClient, assert_shows, text};
use crate::api::harness::Server;

/// Both nodes report a long poll and a path that has become slow, and a route that `web` no longer has.
async fn with_history() -> Server {
    let server = with_traffic().await;
    let path = |name: &str, bucket: usize, slow, errors| {
        let mut requests = RequestSummary {
            errors,
            slow,
            max_ms: 25_000,
            ..RequestSummary::default()
        };
        requests.latency[bucket] = 50;
        let path = name.to_owned();
        PathRequests { path, requests }
    };
    let route = |host: &str, paths: Vec<PathRequests>| RouteRequests {
        host: host.to_owned(),
        path: "/".to_owned(),
        steps: Vec::from_iter(paths.iter().map(|it| (server.control.now(), it.requests))),
        paths,
        troubled_at: None,
    };
    let paths = vec![path("GET /poll", 13, 0, 0), path("GET /<b>", 11, 50, 3)];
    let removed = vec![path("GET /private", 13, 50, 50)];
    let routes = vec![route("shop.test", paths), route("removed.test", removed)];
    let service = server.control.state().find_service("web").unwrap().id;
    server
        .control
        .requests
        .lock()
        .unwrap()
        .insert(service, routes);
    server
}

#[tokio::test]
async fn paths_are_summed_over_the_nodes_with_the_slow_ones_first() {
    let server = with_history().await;
    let path = "/swarmr/v1/routes/stats?host=Shop.Test";
    let stats = server.get(path).await.expect(200).json();
    let names = |list: &str| {
        let paths = stats[list].as_array().unwrap().iter();
        json!(Vec::from_iter(paths.map(|it| &it["Path"])))
    };
    assert_eq!(names("SlowestPaths"), json!(["GET /<b>", "GET /poll"]));
    assert_eq!(names("FailingPaths"), json!(["GET /<b>"]));
    assert_eq!(stats["Steps"][0]["Slow"], 100);
    assert_eq!(stats["Steps"][0]["Errors"], 6);
    let path = "/swarmr/v1/routes/stats?host=removed.test";
    let removed = server.get(path).await.expect(200).json();
    assert_eq!(removed["SlowestPaths"], json!([]));
}

#[tokio::test]
async fn a_route_links_to_its_charts_and_paths() {
    let server = with_history().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let page = text(&client.get("/page/routes/shop.test").await.expect(200));
    assert_shows(&page, &["/page/routes/shop.test/traffic?path="]);
    let path = "/page/routes/shop.test/traffic?path=%2F";
    let page = text(&client.get(path).await.expect(200));
    let row = "<code>GET /&lt;b&gt;</code></th><td>100</td><td>100</td><td>6</td>";
    assert_shows(&page, &[row, "p99 latency", "in the minute before"]);
    assert!(!page.contains("GET /private"), "{page}");
    let path = "/page/routes/removed.test/traffic";
    client.get(path).await.expect(404);
}

#[tokio::test]
async fn a_node_of_an_earlier_release_is_named_and_not_asked() {
    let server = with_history().await;
    server
        .control
        .describe(NodeId::from_bits(77), |description| {
            description.release.as_mut().unwrap().level = ClusterVersion::FIFTH;
        });
    let path = "/swarmr/v1/routes/stats?host=shop.test";
    let stats = server.get(path).await.expect(200).json();
    assert_eq!(stats["Steps"][0]["Slow"], 50);
    let errors = stats["Errors"].to_string();
    assert!(
        errors.contains("eco2") && errors.contains("too old"),
        "{errors}"
    );
}
