//! Compatibility with bollard, the Rust client whose types are generated from Docker's API
//! description.

use std::collections::HashMap;

use bollard::models::{ConfigSpec, NetworkCreateRequest, NodeSpec, SecretSpec, ServiceSpec};
use bollard::query_parameters::{ListServicesOptions, UpdateNodeOptions, UpdateServiceOptions};
use bollard::{API_DEFAULT_VERSION, Docker};
use serde_json::json;

use super::harness::Server;

fn index(version: Option<bollard::models::ObjectVersion>) -> i32 {
    i32::try_from(version.unwrap().index.unwrap()).unwrap()
}

#[tokio::test]
async fn bollard_client_manages_a_swarm() {
    let server = Server::manager();
    let socket = server.socket.to_str().unwrap();
    let docker = Docker::connect_with_unix(socket, 60, API_DEFAULT_VERSION).unwrap();
    let docker = docker.negotiate_version().await.unwrap();
    assert!(docker.inspect_swarm().await.unwrap().id.is_some());

    let nodes = docker.list_nodes(None).await.unwrap();
    let node = nodes.into_iter().next().unwrap();
    let id = node.id.unwrap();
    let labels = HashMap::from([("zone".to_owned(), "a".to_owned())]);
    let spec = NodeSpec {
        labels: Some(labels.clone()),
        ..node.spec.unwrap()
    };
    let version = UpdateNodeOptions {
        version: i64::from(index(node.version)),
    };
    docker.update_node(&id, spec, version).await.unwrap();
    let node = docker.inspect_node(&id).await.unwrap();
    assert_eq!(node.spec.unwrap().labels, Some(labels));

    let network = NetworkCreateRequest {
        name: "app".to_owned(),
        driver: Some("overlay".to_owned()),
        ..NetworkCreateRequest::default()
    };
    docker.create_network(network).await.unwrap();
    let data = Some("aGVsbG8=".to_owned());
    let config = ConfigSpec {
        name: Some("greeting".to_owned()),
        data: data.clone(),
        ..ConfigSpec::default()
    };
    docker.create_config(config).await.unwrap();
    let secret = SecretSpec {
        name: Some("password".to_owned()),
        data,
        ..SecretSpec::default()
    };
    docker.create_secret(secret).await.unwrap();
    let shown = docker.inspect_secret("password").await.unwrap();
    assert_eq!(shown.spec.unwrap().data, None);

    let spec: ServiceSpec = serde_json::from_value(json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}, "Networks": [{"Target": "app"}]},
        "Mode": {"Replicated": {"Replicas": 2}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}
    }))
    .unwrap();
    let created = docker.create_service(spec, None).await.unwrap();
    let list = docker.list_services(None::<ListServicesOptions>).await;
    let mut service = list.unwrap().into_iter().next().unwrap();
    assert_eq!(service.id, created.id);
    let mut spec = service.spec.take().unwrap();
    let replicated = spec.mode.as_mut().unwrap().replicated.as_mut().unwrap();
    replicated.replicas = Some(5);
    let version = UpdateServiceOptions {
        version: index(service.version),
        ..UpdateServiceOptions::default()
    };
    let update = docker.update_service("web", spec, version, None);
    update.await.unwrap();
    let service = docker.inspect_service("web", None).await.unwrap();
    let mode = service.spec.unwrap().mode.unwrap();
    assert_eq!(mode.replicated.unwrap().replicas, Some(5));

    docker.delete_service("web").await.unwrap();
    let error = docker.inspect_service("web", None).await.unwrap_err();
    assert!(
        matches!(
            error,
            bollard::errors::Error::DockerResponseServerError {
                status_code: 404,
                ..
            }
        ),
        "{error:?}"
    );
    docker.remove_network("app").await.unwrap();
    docker.delete_secret("password").await.unwrap();
    docker.delete_config("greeting").await.unwrap();
}
