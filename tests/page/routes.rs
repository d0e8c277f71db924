//! Routes and their traffic in the web UI.

use std::sync::atomic::Ordering;

use serde_json::json;
use swarmr_protocol::load::{DiskLoad, NodeLoad, RouteLoad, TaskLoad, Traffic, Usage};
use swarmr_spec::NodeId;
use swarmr_spec::routing::HttpRoute;
use swarmr_state::ClusterVersion;
use swarmr_state::objects::task::{Slot, TaskState};

use super::ui_client::{UiClient, assert_shows, text};
use super::{spec, upgrade, upgrade_to};
use crate::api::harness::{Recorded, Server};

/// Starts a manager and a worker. Each runs a task of `web`, and sends it 20 requests per second.
pub(crate) async fn with_traffic() -> Server {
    let server = Server::manager();
    let nodes = [Recorded::load("api-1.41").node, NodeId::from_bits(77)];
    server.control.add_worker(nodes[1], "eco2");
    upgrade(&server);
    let mut web = spec("web", 2);
    web["Swarmr"] = json!({"Routes": [{"Host": "shop.test", "Port": 8080}]});
    server.post("/services/create", &web).await.expect(201);
    let service = server.control.state().find_service("web").unwrap().id;
    for (slot, node) in (1..).zip(nodes) {
        let control = &server.control;
        let running = TaskState::Running;
        let task = control.run_task(service, Slot::Replica(slot), node, running);
        let usage = Usage {
            cores: Some(0.5),
            memory_bytes: Some(slot << 30),
            errors_per_s: Some(0.5),
            request_seconds_per_s: Some(0.3),
            ..Usage::default()
        };
        let route = RouteLoad {
            host: "shop.test".to_owned(),
            path: "/".to_owned(),
            service,
            traffic: Traffic {
                requests_per_s: 20.0,
                errors_per_s: 0.5,
                active: 1,
                latency: vec![0.0, 0.0, 0.0, 0.0, 20.0],
            },
            totals: Default::default(),
            tasks: Vec::new(),
        };
        let load = NodeLoad {
            usage: Usage {
                requests_per_s: Some(20.0),
                ..usage.clone()
            },
            cores_total: Some(2),
            memory_total_bytes: Some(8 << 30),
            engine_disk: Some(DiskLoad {
                used_bytes: (46 * slot) << 30,
                total_bytes: 100 << 30,
            }),
            tasks: vec![TaskLoad { task, usage }],
            routes: vec![route],
            ..NodeLoad::default()
        };
        control.loads.lock().unwrap().insert(node, load);
    }
    server
}

#[tokio::test]
async fn traffic_is_summed_over_the_nodes() {
    let server = with_traffic().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let metrics = "<td>40</td><td>2.5%</td><td>24 ms</td>";
    for (path, texts) in [
        ("/page", ["92GiB of 100GiB", "second</strong> 40 now"]),
        ("/page/routes", ["1 route", "href=\"http://shop.test"]),
        (
            "/page/routes/SHOP.test",
            ["web.1</a> on eco1", "web.2</a> on eco2"],
        ),
        ("/page/services/web", ["<td>8080</td>", "15 ms average"]),
    ] {
        let page = text(&client.get(path).await.expect(200));
        assert_shows(&page, &texts);
        assert_shows(&page, &[metrics]);
    }
    client.get("/page/routes/other.test").await.expect(404);
    let found = client.get("/page/find?q=shop").await.expect(303);
    assert_eq!(found.headers["location"], "/page/routes/shop.test");
}

#[tokio::test]
async fn routes_are_shown_without_a_quorum() {
    let server = with_traffic().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let faults = &server.control.faults;
    faults.no_quorum.store(true, Ordering::Relaxed);
    let page = text(&client.get("/page/routes/shop.test").await.expect(200));
    assert_shows(&page, &["web.1</a> on eco1", "Cannot get the traffic"]);
}

#[tokio::test]
async fn route_options_are_described() {
    let server = Server::manager();
    upgrade_to(&server, ClusterVersion::FOURTH);
    let routes = [
        "shop.test=80,sticky,compress,rate-limit=10/s,response-header=\"Cache-Control:a, <b>\"",
        "www.shop.test,redirect-to=shop.test,redirect-status=301",
    ];
    let mut web = spec("web", 1);
    web["Swarmr"] = json!({"Routes": routes.map(|it| it.parse::<HttpRoute>().unwrap())});
    server.post("/services/create", &web).await.expect(201);
    let client = UiClient::with_role(&server, "viewer").await;
    let page = text(&client.get("/page/routes/shop.test").await.expect(200));
    let options = [
        "<td>port 80, sticky</td>",
        "<dt>Compression</dt>",
        "10/s for each client address and node, in bursts of up to 10",
        "sets <code>Cache-Control: a, &lt;b&gt;</code>",
    ];
    assert_shows(&page, &options);
    let page = text(&client.get("/page/routes/www.shop.test").await.expect(200));
    assert_shows(
        &page,
        &["<td>redirect</td>", "301 to <code>shop.test</code>"],
    );
}
