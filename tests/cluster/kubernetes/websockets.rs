//! Watches over a WebSocket, and the token that browsers send as a protocol.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use super::client::{Client, JSON, Stream};
use super::{CONFIG_MAPS, Cluster, config_map};
use crate::cluster::helpers::text;

const PROTOCOL: &str = "Sec-WebSocket-Protocol";

fn open_watch(client: &Client, collection: &str) -> Stream {
    let client = client
        .with("Connection", "Upgrade")
        .with("Upgrade", "websocket")
        .with("Sec-WebSocket-Version", "13")
        .with("Sec-WebSocket-Key", "MDEyMzQ1Njc4OWFiY2RlZg==");
    let path = format!("{collection}?watch=true&fieldSelector=metadata.name!%3Dkube-root-ca.crt");
    client.open("GET", &path, JSON, b"").unwrap()
}

#[test]
fn a_watch_over_a_websocket_has_one_message_for_each_event() {
    let cluster = Cluster::start(1);
    for name in ["a", "b"] {
        cluster.create(CONFIG_MAPS, &config_map(name, "1"));
    }
    let mut watch = open_watch(&cluster.admin, CONFIG_MAPS);
    assert_eq!(watch.code, 101);
    cluster.create(CONFIG_MAPS, &config_map("c", "1"));
    for name in ["a", "b", "c"] {
        let event = watch.websocket_message().unwrap();
        assert_eq!(text(&event, "/object/metadata/name"), name);
    }
}

#[test]
fn a_page_of_another_origin_needs_a_token_and_does_not_get_the_certificate() {
    let cluster = Cluster::start(1);
    let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let token = text(&cluster.create(path, &json!({"spec": {}})), "/status/token");
    let binding = json!({
        "metadata": {"name": "viewer"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "default"}],
    });
    let bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
    cluster.create(bindings, &binding);
    let page = cluster.admin.with("Origin", "https://page.example");
    let with_token = |token: &str| {
        let token = URL_SAFE_NO_PAD.encode(token);
        let protocols = format!("base64url.bearer.authorization.k8s.io.{token}, binary.k8s.io");
        page.with(PROTOCOL, &protocols)
    };
    assert_eq!(open_watch(&page, CONFIG_MAPS).code, 403);
    assert_eq!(open_watch(&with_token("wrong"), CONFIG_MAPS).code, 401);
    assert_eq!(open_watch(&with_token(&token), CONFIG_MAPS).code, 101);
    assert_eq!(open_watch(&with_token(&token), "/api/v1/secrets").code, 403);
}
