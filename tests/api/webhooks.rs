//! Delivery of events and alerts to webhook receivers, including failing ones.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{SecretId, SecretSpec, Timestamp};
use swarmr_state::Op;
use swarmr_state::objects::task::{Slot, TaskState};

use super::certificates::upgrade;
use super::harness::{Recorded, Server, WAIT};
use super::receiver::{Delivery, Receiver};

#[tokio::test]
async fn event_delivery_is_retried_until_accepted() {
    let server = Server::manager();
    let receiver = Receiver::start();
    receiver.refuse(true);
    let key = format!("whsec_{}", STANDARD.encode([7; 32]));
    let webhook =
        json!({"Name": "ops", "URL": receiver.url(), "Events": ["config"], "Secret": key});
    server
        .post("/swarmr/v1/webhooks", &webhook)
        .await
        .expect(201);
    server
        .post("/configs/create", &json!({"Name": "c", "Data": "Yw=="}))
        .await
        .expect(201);
    WAIT.poll(|| (receiver.received().len() > 1).then_some(()))
        .await;
    receiver.refuse(false);
    let accepted = WAIT.poll(|| receiver.accepted("config")).await;
    assert_eq!(accepted.event()["Actor"]["Attributes"]["name"], "c");
    assert!(accepted.is_signed_with(&key), "{accepted:?}");
    assert!(
        accepted.header("webhook-id").starts_with("msg_"),
        "{accepted:?}"
    );
    for sent in receiver.received() {
        assert_eq!(sent.header("webhook-id"), accepted.header("webhook-id"));
    }
    // The progress is committed for the next leader.
    let event = Timestamp(accepted.event()["timeNano"].as_i64().unwrap());
    WAIT.poll(|| {
        let state = server.control.state();
        let progress = &state.webhook("ops").unwrap().progress;
        (progress.until == event && progress.trouble.is_empty()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn flapping_service_raises_an_alert_that_is_delivered() {
    let server = Server::manager();
    let receiver = Receiver::start();
    let webhook = json!({"Name": "ops", "URL": receiver.url()});
    server
        .post("/swarmr/v1/webhooks", &webhook)
        .await
        .expect(201);
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    let local_node = Recorded::load("api-1.41").node;
    for slot in 1..=5 {
        server
            .control
            .run_task(web, Slot::Replica(slot), local_node, TaskState::Failed);
    }
    let event = WAIT.poll(|| receiver.accepted("alert")).await.event();
    assert_eq!(event["Action"], "begin");
    assert_eq!(event["Actor"]["ID"], "service-flapping");
    let output = &event["Actor"]["Attributes"];
    assert_eq!([&output["about"], &output["severity"]], ["web", "warning"]);
    let status = server.get("/swarmr/v1/status").await.expect(200).json();
    assert_eq!(status["alerts"][0]["id"], "service-flapping", "{status}");
}

#[tokio::test]
async fn webhooks_are_listed_without_secrets_and_can_be_tested() {
    let server = Server::manager();
    let receiver = Receiver::start();
    let key = format!("whsec_{}", STANDARD.encode([9; 24]));
    let webhook = json!({"Name": "ops", "URL": receiver.url(), "Secret": key});
    let create = || server.post("/swarmr/v1/webhooks", &webhook);
    create().await.expect(201);
    create().await.expect(409);
    let listed = server.get("/swarmr/v1/webhooks").await.expect(200).json();
    assert_eq!(listed[0]["Name"], "ops");
    assert_eq!(
        listed[0]["Events"],
        json!(["alert", "job", "operation", "release"])
    );
    assert_eq!(listed[0]["Signed"], true);
    let text = listed.to_string();
    assert!(!text.contains("t0ken") && !text.contains("whsec"), "{text}");

    let path = "/swarmr/v1/webhooks/ops/test";
    let tested = server
        .http_request("POST", path, "")
        .await
        .expect(200)
        .json();
    assert_eq!(tested, json!({"Trouble": ""}));
    let sent = receiver.accepted("webhook").unwrap();
    assert!(sent.is_signed_with(&key), "{sent:?}");
    receiver.refuse(true);
    let tested = server
        .http_request("POST", path, "")
        .await
        .expect(200)
        .json();
    let trouble = tested["Trouble"].as_str().unwrap();
    assert!(trouble.contains("500"), "{trouble}");

    let path = "/swarmr/v1/webhooks/ops";
    server.http_request("DELETE", path, "").await.expect(204);
    server.http_request("DELETE", path, "").await.expect(404);
    let listed = server.get("/swarmr/v1/webhooks").await.expect(200).json();
    assert_eq!(listed, json!([]));
}

#[tokio::test]
async fn each_format_is_used_for_tests_and_events() {
    let server = Server::manager();
    upgrade(&server);
    let formats = ["slack", "discord", "ntfy"].map(|format| (format, Receiver::start()));
    for (format, receiver) in &formats {
        let webhook =
            json!({"Name": format, "URL": receiver.url(), "Format": format, "Events": ["config"]});
        server
            .post("/swarmr/v1/webhooks", &webhook)
            .await
            .expect(201);
        let path = format!("/swarmr/v1/webhooks/{format}/test");
        let tested = server
            .http_request("POST", &path, "")
            .await
            .expect(200)
            .json();
        assert_eq!(tested, json!({"Trouble": ""}));
    }
    let config = json!({"Name": "c", "Data": "Yw=="});
    server.post("/configs/create", &config).await.expect(201);
    for (format, receiver) in &formats {
        let received = WAIT
            .poll(|| Some(receiver.received()).filter(|received| received.len() == 2))
            .await;
        let titles = received.iter().map(|received| match *format {
            "slack" => received.event()["text"].clone(),
            "discord" => received.event()["embeds"][0]["title"].clone(),
            _ => received.header("x-title").into(),
        });
        let test = format!("webhook {format}: test");
        assert_eq!(Vec::from_iter(titles), [test.as_str(), "config c: create"]);
    }
    let ntfy = formats[2].1.received().remove(0);
    assert_eq!(ntfy.header("content-type"), "text/plain; charset=utf-8");
    assert!(ntfy.body.starts_with(b"Reported by swarmr"), "{ntfy:?}");
}

#[tokio::test]
async fn the_authorization_header_is_the_newest_version_of_a_secret() {
    let server = Server::manager();
    upgrade(&server);
    let receiver = Receiver::start();
    let secret = json!({"Name": "token", "Data": STANDARD.encode("Bearer hunter2\n")});
    server.post("/secrets/create", &secret).await.expect(201);
    let webhook = json!({"Name": "ops", "URL": receiver.url(), "Events": ["config"],
        "AuthorizationSecret": "token"});
    server
        .post("/swarmr/v1/webhooks", &webhook)
        .await
        .expect(201);
    let listed = server.get("/swarmr/v1/webhooks").await.expect(200).json();
    assert_eq!(listed[0]["AuthorizationSecret"], "token");
    assert!(!listed.to_string().contains("hunter2"), "{listed}");

    receiver.refuse(true);
    let config = json!({"Name": "c", "Data": "Yw=="});
    server.post("/configs/create", &config).await.expect(201);
    let refused = WAIT.poll(|| receiver.received().pop()).await;
    assert_eq!(refused.header("authorization"), "Bearer hunter2");
    let previous = server.control.state().find_secret("token").unwrap().clone();
    server.control.apply(Op::RenewSecret {
        former: previous.id,
        version: previous.meta.version,
        id: SecretId::from_bits(99),
        spec: Box::new(SecretSpec {
            data: SecretPayload::new("Bearer new"),
            ..previous.spec.clone()
        }),
    });
    let is_renewed = |received: &Delivery| received.header("authorization") == "Bearer new";
    let retried = WAIT
        .poll(|| receiver.received().into_iter().find(is_renewed))
        .await;
    assert_eq!(retried.header("webhook-id"), refused.header("webhook-id"));
}
