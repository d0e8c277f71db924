//! The list of HTTP routes, and their traffic as the nodes report it.

use serde_json::{Value, json};
use swarmr_protocol::load::{NodeLoad, ProxyStatus, RouteLoad, Traffic};
use swarmr_spec::NodeId;

use super::harness::{Recorded, Server};

const WORKER: NodeId = NodeId::from_bits(77);

/// Starts two nodes without tasks. `blue` and `green` share `shop.test`, and `docs` has two routes.
async fn server() -> Server {
    let server = Server::manager();
    server.control.add_worker(WORKER, "eco2");
    server.control.raise_level();
    let shop = |weight: u32| json!([{"Host": "shop.test", "Port": 80, "Weight": weight}]);
    let docs = json!([
        {"Host": "SHOP.test", "Path": "/docs/", "Port": 80},
        {"Host": "docs.test", "Port": 80, "Tls": "off", "Weight": 0},
    ]);
    for (name, routes) in [("blue", shop(9)), ("green", shop(1)), ("docs", docs)] {
        let template = json!({"ContainerSpec": {"Image": "nginx"}});
        let spec = json!({"Name": name, "TaskTemplate": template, "Swarmr": {"Routes": routes}});
        server.post("/services/create", &spec).await.expect(201);
    }
    let load = |service: &str, requests_per_s: f64| RouteLoad {
        host: "shop.test".to_owned(),
        path: "/".to_owned(),
        service: server.control.state().find_service(service).unwrap().id,
        traffic: Traffic {
            requests_per_s,
            errors_per_s: 0.5,
            ..Traffic::default()
        },
        totals: Default::default(),
        tasks: Vec::new(),
    };
    let manager_load = NodeLoad {
        routes: vec![load("blue", 8.0), load("green", 1.0)],
        ..NodeLoad::default()
    };
    let worker_load = NodeLoad {
        routes: vec![load("blue", 2.0)],
        proxy: Some(ProxyStatus {
            index: 1,
            problems: vec!["port 443 is in use".to_owned()],
        }),
        ..NodeLoad::default()
    };
    let local_node = Recorded::load("api-1.41").node;
    let loads = [(local_node, manager_load), (WORKER, worker_load)];
    server.control.loads.lock().unwrap().extend(loads);
    server
}

async fn get_json(server: &Server, path: &str) -> Value {
    let path = format!("/swarmr/v1/{path}");
    server.get(&path).await.expect(200).json()
}

#[tokio::test]
async fn routes_are_grouped_filtered_and_explained() {
    let server = server().await;
    for (query, expected) in [
        (
            "",
            "http://docs.test http://shop.test http://shop.test/docs",
        ),
        ("host=Shop.Test", "http://shop.test http://shop.test/docs"),
        ("service=docs&host=shop.test", "http://shop.test/docs"),
        ("host=other.test", ""),
    ] {
        let routes = get_json(&server, &format!("routes?{query}")).await;
        let routes = routes.as_array().unwrap().iter();
        let urls: Vec<&str> = routes.map(|it| it["URL"].as_str().unwrap()).collect();
        assert_eq!(urls.join(" "), expected, "{query}");
    }
    let shop = &get_json(&server, "routes?service=green").await[0];
    assert_eq!(shop["Targets"].as_array().unwrap().len(), 2);
    assert_eq!(shop.get("Traffic"), None);
    let problem = json!("Service green has no task that is ready.");
    assert!(shop["Problems"].as_array().unwrap().contains(&problem));

    let docs = &get_json(&server, "routes?host=docs.test").await[0];
    assert_eq!(docs.get("Certificate"), None);
    let problem = "No service receives requests, because all weights are 0.";
    assert_eq!(docs["Problems"], json!([problem]));
    server.get("/swarmr/v1/routes?service=no").await.expect(404);
    server.get("/swarmr/v1/routes?traffic=x").await.expect(400);
}

#[tokio::test]
async fn traffic_is_summed_over_nodes_and_services() {
    let server = server().await;
    let routes = get_json(&server, "routes?host=shop.test&traffic=1").await;
    assert_eq!(routes[0]["Traffic"]["RequestsPerS"], 11.0);
    let mut targets = routes[0]["Targets"].as_array().unwrap().iter();
    let blue = targets.find(|it| it["ServiceName"] == "blue").unwrap();
    assert_eq!(blue["Traffic"]["RequestsPerS"], 10.0);
    assert_eq!(routes[1].get("Traffic"), None);
    let expected = json!([
        "Service docs has no task that is ready.",
        "Node eco2 reports a problem: port 443 is in use.",
    ]);
    assert_eq!(routes[1]["Problems"], expected);
}

#[tokio::test]
async fn load_of_a_routed_service_comes_from_nodes_without_its_tasks() {
    let report = get_json(&server().await, "load?service=blue&since=10m").await;
    assert_eq!(report["Services"].as_array().unwrap().len(), 1);
    let blue = &report["Services"][0];
    assert_eq!(blue["Tasks"], 0);
    assert_eq!(blue["RequestsPerS"], 10.0);
    assert_eq!(blue["ErrorsPerS"], 1.0);
    assert_eq!(blue["Traffic"]["RequestsPerS"], 10.0);
    assert_eq!(report["History"]["Steps"][0]["RequestsPerS"], 10.0);
}
