//! Secrets and configs, and services that refer to them. No response may contain a secret's
//! payload.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::harness::{Server, TestResponse, version_of};

const CANARY: &str = "correct-horse-battery";

fn secret(name: &str, payload: &str) -> Value {
    json!({"Name": name, "Labels": {"a": "b"}, "Data": STANDARD.encode(payload)})
}

/// Asserts that the response contains no encoding of the canary, and returns it.
fn assert_no_leak(response: TestResponse) -> TestResponse {
    let text = String::from_utf8_lossy(&response.body).into_owned();
    for form in [CANARY.to_owned(), STANDARD.encode(CANARY)] {
        assert!(!text.contains(&form[..12]), "{text}");
    }
    response
}

async fn create_object(server: &Server, path: &str, body: &Value) -> String {
    let response = server.post(path, body).await.expect(201).json();
    response["ID"].as_str().unwrap().to_owned()
}

/// Returns a service with the secret at `/run/secrets/db` and the config at `/site`.
fn service(name: &str, secret: &str, config: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {
        "Image": "nginx",
        "Secrets": [{"File": {"Name": "db", "UID": "0", "GID": "0", "Mode": 292},
            "SecretID": secret, "SecretName": "db"}],
        "Configs": [{"File": {"Name": "/site", "UID": "0", "GID": "0", "Mode": 292},
            "ConfigID": config, "ConfigName": "site"}]
    }}})
}

#[tokio::test]
async fn a_full_id_wins_over_an_equal_name() {
    let server = Server::manager();
    let task = json!({"Name": "a", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    for (kind, mut body) in [
        ("secrets", secret("a", "1")),
        ("configs", secret("a", "1")),
        ("services", task),
    ] {
        let create = format!("/{kind}/create");
        let id = create_object(&server, &create, &body).await;
        body["Name"] = json!(id);
        create_object(&server, &create, &body).await;
        let found = server.get(&format!("/{kind}/{id}")).await.json();
        assert_eq!(found["Spec"]["Name"], "a", "{kind}");
    }
}

#[tokio::test]
async fn a_secret_is_never_shown_again() {
    let server = Server::manager();
    let id =
        assert_no_leak(server.post("/secrets/create", &secret("db", CANARY)).await).expect(201);
    let id = id.json()["ID"].as_str().unwrap().to_owned();
    for path in ["/secrets", "/secrets/db", &format!("/secrets/{id}")] {
        let shown = assert_no_leak(server.get(path).await).expect(200).json();
        let shown = if path == "/secrets" {
            &shown[0]
        } else {
            &shown
        };
        assert_eq!(shown["ID"], json!(id));
        assert_eq!(shown["Spec"], json!({"Name": "db", "Labels": {"a": "b"}}));
        assert!(shown.get("Swarmr").is_none(), "{shown}");
    }
    let version = version_of(&server, "/secrets/db").await;
    let update = format!("/secrets/db/update?version={version}");
    let other = server.post(&update, &secret("db", "another")).await;
    let refused = assert_no_leak(other).expect(400).message();
    assert!(
        refused.contains("only updates to Labels are allowed"),
        "{refused}"
    );
    let labels = json!({"Name": "db", "Labels": {"c": "d"}});
    server.post(&update, &labels).await.expect(200);
    let shown = server.get("/secrets/db").await.json();
    assert_eq!(shown["Spec"]["Labels"], json!({"c": "d"}));
    assert_eq!(server.control.state().secrets().count(), 1);
    server
        .http_request("DELETE", "/secrets/db", "")
        .await
        .expect(204);
    assert_eq!(server.get("/secrets").await.json(), json!([]));
}

#[tokio::test]
async fn configs_change_their_labels_only() {
    let server = Server::manager();
    let body = json!({"Name": "c", "Labels": null, "Data": "YWJj"});
    let id = server
        .post("/configs/create", &body)
        .await
        .expect(201)
        .json()["ID"]
        .clone();
    let got = server.get("/configs/c").await.expect(200).json();
    assert_eq!(got["Spec"]["Data"], "YWJj");
    assert_eq!(got["Spec"]["Labels"], json!({}));
    let version = version_of(&server, "/configs/c").await;
    let changed = json!({"Name": "c", "Data": "eHl6"});
    let response = server
        .post(&format!("/configs/c/update?version={version}"), &changed)
        .await
        .expect(400);
    let output = response.message();
    assert!(
        output.contains("only updates to Labels are allowed")
            && output.contains("swarmr config update c"),
        "{output}"
    );
    let labels = json!({"Name": "c", "Labels": {"a": "b"}});
    server
        .post(&format!("/configs/c/update?version={version}"), &labels)
        .await
        .expect(200);
    let got = server
        .get(&format!("/configs/{}", id.as_str().unwrap()))
        .await
        .json();
    assert_eq!(
        got["Spec"],
        json!({"Name": "c", "Labels": {"a": "b"}, "Data": "YWJj"})
    );
    server
        .http_request("DELETE", "/configs/c", "")
        .await
        .expect(204);
    assert_eq!(server.get("/configs").await.json(), json!([]));
}

#[tokio::test]
async fn secret_errors_do_not_contain_the_secret() {
    let server = Server::manager();
    server
        .post("/secrets/create", &secret("taken", CANARY))
        .await
        .expect(201);
    let with = |key: &str, value: Value| {
        let mut body = secret("db", CANARY);
        body[key] = value;
        body
    };
    let template = STANDARD.encode(format!("{CANARY}\n{{{{{CANARY}}}}}"));
    for (body, status, message) in [
        (secret("taken", CANARY), 409, "already exists"),
        (secret("-db", CANARY), 400, "invalid secret name"),
        (
            with("Data", json!("")),
            400,
            "larger than 0 and less than 512000 bytes",
        ),
        (
            with("Data", json!(STANDARD.encode(vec![7_u8; 512_000]))),
            400,
            "less than 512000",
        ),
        (with("Data", json!(format!("{CANARY}%"))), 400, "base64"),
        (with("Data", json!([CANARY])), 400, "base64"),
        (
            with("Driver", json!({"Name": "vault"})),
            501,
            "secret drivers",
        ),
        (with("Templating", json!({"Name": "jinja"})), 400, "golang"),
    ] {
        let response = assert_no_leak(server.post("/secrets/create", &body).await).expect(status);
        assert!(
            response.message().contains(message),
            "{}",
            response.message()
        );
    }
    let broken = json!({"Name": "broken", "Data": template, "Templating": {"Name": "golang"}});
    let warned = assert_no_leak(server.post("/secrets/create", &broken).await).expect(201);
    assert!(warned.json()["Warnings"].to_string().contains("line 2"));
    let largest = with("Data", json!(STANDARD.encode(vec![7_u8; 511_999])));
    server.post("/secrets/create", &largest).await.expect(201);
}

#[tokio::test]
async fn services_must_reference_existing_secrets_and_configs() {
    let server = Server::manager();
    let db = create_object(&server, "/secrets/create", &secret("db", CANARY)).await;
    let other = create_object(&server, "/secrets/create", &secret("other", CANARY)).await;
    let site = json!({"Name": "site", "Data": "Yw=="});
    let site = create_object(&server, "/configs/create", &site).await;
    let wanted = service("web", &db, &site);
    create_object(&server, "/services/create", &wanted).await;
    let shown = assert_no_leak(server.get("/services/web").await).json();
    let container = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"].clone();
    for list in ["Secrets", "Configs"] {
        assert_eq!(container(&shown["Spec"])[list], container(&wanted)[list]);
    }

    let changed = |pointer: &str, value: Value| {
        let mut body = service("bad", &db, &site);
        *body
            .pointer_mut(&format!("/TaskTemplate/ContainerSpec/{pointer}"))
            .unwrap() = value;
        body
    };
    let runtime = json!([{"Runtime": {}, "ConfigID": site, "ConfigName": "site"}]);
    for (body, status, message) in [
        (service("bad", &site, &site), 404, "secret db not found"),
        (service("bad", "none", &site), 400, "secret not found: db"),
        (
            service("bad", &other, &site),
            400,
            "is secret other, not db",
        ),
        (
            changed("Secrets/0/SecretID", json!("")),
            400,
            "malformed secret reference",
        ),
        (
            changed("Secrets/0/File", json!(null)),
            400,
            "needs a target",
        ),
        (
            changed("Configs/0/File/Name", json!("/run/secrets/db")),
            400,
            "conflicting target",
        ),
        (changed("Configs", runtime), 501, "Configs.Runtime"),
    ] {
        let response = server.post("/services/create", &body).await.expect(status);
        assert!(
            response.message().contains(message),
            "{}",
            response.message()
        );
    }

    create_object(&server, "/services/create", &service("api", &db, &site)).await;
    for (path, message) in [
        (
            "/secrets/db",
            "secret 'db' is in use by the following services: ",
        ),
        (
            "/configs/site",
            "config 'site' is in use by the following services: ",
        ),
    ] {
        let refused = server
            .http_request("DELETE", path, "")
            .await
            .expect(400)
            .message();
        assert!(
            refused.starts_with(message) && refused.contains("api"),
            "{refused}"
        );
    }
    server
        .http_request("DELETE", "/services/api", "")
        .await
        .expect(200);
    let refused = server
        .http_request("DELETE", "/secrets/db", "")
        .await
        .expect(400);
    let wanted = "secret 'db' is in use by the following service: web";
    assert_eq!(refused.message(), wanted);
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    server
        .http_request("DELETE", "/secrets/db", "")
        .await
        .expect(204);
}

#[tokio::test]
async fn new_payload_updates_referencing_services() {
    let server = Server::manager();
    let old = create_object(&server, "/secrets/create", &secret("db", "old")).await;
    let site = json!({"Name": "site", "Data": "Yw=="});
    let site = create_object(&server, "/configs/create", &site).await;
    create_object(&server, "/services/create", &service("web", &old, &site)).await;
    let version = version_of(&server, "/secrets/db").await;
    let renew = format!("/swarmr/v1/secrets/db/renew?version={version}");
    let renewed = assert_no_leak(server.post(&renew, &secret("db", CANARY)).await)
        .expect(201)
        .json();
    assert_eq!(renewed["Services"], json!(["web"]));
    let new = renewed["ID"].as_str().unwrap().to_owned();
    assert_ne!(new, old);
    // The version that was read before is stale.
    server.post(&renew, &secret("db", CANARY)).await.expect(409);

    let listed = assert_no_leak(server.get("/secrets").await).json();
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert_eq!(
        (&listed[0]["ID"], &listed[0]["Swarmr"]["Revision"]),
        (&json!(new), &json!(2))
    );
    let referred = |shown: &Value| {
        let container = &shown["Spec"]["TaskTemplate"]["ContainerSpec"];
        container["Secrets"][0]["SecretID"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let shown = server.get("/services/web").await.json();
    assert_eq!(referred(&shown), new);
    assert_eq!(shown["UpdateStatus"]["State"], "updating");

    // The previous secret is kept as long as the service can roll back to it.
    let version = version_of(&server, "/services/web").await;
    let back = format!("/services/web/update?version={version}&rollback=previous");
    server.post(&back, &shown["Spec"]).await.expect(200);
    assert_eq!(referred(&server.get("/services/web").await.json()), old);
    server
        .http_request("DELETE", "/secrets/db", "")
        .await
        .expect(400);
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    server.get(&format!("/secrets/{old}")).await.expect(404);
    server.get(&format!("/secrets/{new}")).await.expect(200);
}
