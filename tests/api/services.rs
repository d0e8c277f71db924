//! Creating, reading, updating and removing services.

use base64::Engine as _;
use hyper::Request;
use serde_json::{Value, json};

use super::harness::{Server, names, service, version_of};

#[tokio::test]
async fn service_lifecycle_from_create_to_remove() {
    let server = Server::manager();
    let created = server
        .post("/services/create", &service("web", "nginx"))
        .await
        .expect(201)
        .json();
    let id = created["ID"].as_str().unwrap().to_owned();
    assert_eq!(id.len(), 25);
    for name in ["web", &id, &id[..6]] {
        let got = server
            .get(&format!("/services/{name}"))
            .await
            .expect(200)
            .json();
        assert_eq!(got["ID"], id.as_str());
    }
    let got = server.get("/services/web").await.json();
    assert_eq!(got["Spec"]["EndpointSpec"], json!({"Mode": "vip"}));
    assert_eq!(got["Spec"]["Mode"], json!({"Replicated": {"Replicas": 1}}));
    assert_eq!(got["Spec"]["TaskTemplate"]["Runtime"], "container");
    assert_eq!(got["Endpoint"], json!({"Spec": {}}));

    let mut spec = got["Spec"].clone();
    spec["Mode"]["Replicated"]["Replicas"] = json!(3);
    let version = version_of(&server, "/services/web").await;
    let path = format!("/services/web/update?version={version}");
    let response = server.post(&path, &spec).await.expect(200).json();
    assert_eq!(response, json!({"Warnings": null}));
    server.post(&path, &spec).await.expect(409);
    let got = server.get("/services/web").await.json();
    assert_eq!(got["PreviousSpec"]["Mode"]["Replicated"]["Replicas"], 1);
    // Scaling alone starts no rollout.
    assert_eq!(got.get("UpdateStatus"), None);

    let version = version_of(&server, "/services/web").await;
    let path = format!("/services/{id}/update?version={version}&rollback=previous");
    server
        .http_request("POST", &path, "the body is not read")
        .await
        .expect(200);
    let got = server.get("/services/web").await.json();
    assert_eq!(got["Spec"]["Mode"]["Replicated"]["Replicas"], 1);
    assert_eq!(got["UpdateStatus"]["State"], "rollback_started");

    let response = server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    assert!(response.body.is_empty());
    server.get("/services/web").await.expect(404);
}

#[tokio::test]
async fn writing_back_an_unchanged_spec_replaces_no_tasks() {
    let server = Server::manager();
    server
        .post(
            "/networks/create",
            &json!({"Name": "app", "Driver": "overlay"}),
        )
        .await
        .expect(201);
    // An old client's format: networks at the top level, and none of the newer fields.
    let spec = json!({"Name": "web", "Networks": [{"Target": "app"}], "EndpointSpec": null,
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    let got = server.get("/services/web").await.json();
    let target = got["Spec"]["TaskTemplate"]["Networks"][0]["Target"]
        .as_str()
        .unwrap();
    assert_eq!(target.len(), 25, "names are stored as ids");
    let version = version_of(&server, "/services/web").await;
    server
        .post(
            &format!("/services/web/update?version={version}"),
            &got["Spec"],
        )
        .await
        .expect(200);
    let again = server.get("/services/web").await.json();
    assert_eq!(again.get("UpdateStatus"), None);
    assert_eq!(again["Spec"], got["Spec"]);
}

#[tokio::test]
async fn a_service_without_a_name_gets_one() {
    let server = Server::manager();
    for _ in 0..3 {
        let nameless = service("", "nginx");
        server.post("/services/create", &nameless).await.expect(201);
    }
    let list = server.get("/services").await.json();
    let names = names(&list);
    assert_eq!(names.len(), 3);
    assert!(names.iter().all(|name| name.contains('_')), "{names:?}");
}

#[tokio::test]
async fn registry_auth_is_stored_and_never_shown() {
    let server = Server::manager();
    let login = r#"{"username":"ann","password":"hunter2"}"#;
    let encoded = base64::engine::general_purpose::URL_SAFE.encode(login);
    // `{}`, invalid base64, and valid credentials.
    for (name, auth, is_kept) in [
        ("a", "e30=", false),
        ("b", "!!", false),
        ("c", &encoded, true),
    ] {
        let request = Request::builder()
            .method("POST")
            .uri("/services/create")
            .header("X-Registry-Auth", auth);
        let spec = service(name, "10.0.0.1:5000/team/web:1");
        let got = server.http_request_with(request, &spec.to_string()).await;
        assert_eq!(got.expect(201).json()["Warnings"], Value::Null, "{auth}");
        let state = server.control.state();
        let service = state.services().find(|service| service.name() == name);
        let logins = &service.unwrap().logins;
        let kept = logins
            .get("10.0.0.1:5000")
            .map(|auth| auth.expose().to_vec());
        assert_eq!(kept, is_kept.then(|| login.into()), "{auth}");
        let shown = server.get(&format!("/services/{name}")).await.expect(200);
        let shown = format!("{} {:?}", shown.json(), service.unwrap());
        assert!(
            !shown.contains("hunter2") && !shown.contains(&encoded[..20]),
            "{shown}"
        );
    }
    // Credentials survive an update, and are dropped only with the last image that needs them.
    let login_count = |server: &Server| {
        let state = server.control.state();
        let service = state
            .services()
            .find(|service| service.name() == "c")
            .cloned();
        service.unwrap().logins.len()
    };
    for image in ["10.0.0.1:5000/team/web:2", "web:3"] {
        let version = version_of(&server, "/services/c").await;
        let path = format!("/services/c/update?version={version}&registryAuthFrom=spec");
        server.post(&path, &service("c", image)).await.expect(200);
        assert_eq!(login_count(&server), 1, "a rollback needs it");
    }
}

#[tokio::test]
async fn only_replicated_services_are_rebalanced() {
    let server = Server::manager();
    for (name, mode) in [("web", "Replicated"), ("every", "Global")] {
        let spec = json!({"Name": name, "Mode": {mode: {}}, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}});
        server.post("/services/create", &spec).await.expect(201);
    }
    let http_request = async |name: &str| {
        let path = format!("/services/{name}/rebalance");
        server.http_request("POST", &path, "").await
    };
    http_request("web").await.expect(200);
    assert!(
        server
            .control
            .state()
            .find_service("web")
            .unwrap()
            .rebalance
    );
    let refused = http_request("every").await.expect(400);
    assert!(refused.message().contains("not replicated"));
    http_request("nothing").await.expect(404);
}
