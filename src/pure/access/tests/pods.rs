//! Tasks of several containers, and references to secrets and configs by name.

use super::*;

fn with_sidecar(mut sidecar: Value) -> ServiceSpec {
    sidecar["Name"] = json!("helper");
    ServiceSpec {
        swarmr: serde_json::from_value(json!({"Containers": [sidecar]})).unwrap(),
        ..plain()
    }
}

#[test]
fn every_container_is_checked_for_host_access() {
    let mut cluster = Cluster::new();
    cluster.report_volumes(&[("etc", Some("/etc"))]);
    let mount =
        |kind, source| json!({"Mounts": [{"Type": kind, "Source": source, "Target": "/h"}]});
    let harmless = with_sidecar(json!({"ContainerSpec": mount("volume", "data")}));
    assert_eq!(cluster.authorize(&create(WEB, harmless)), Ok(()));
    let unconfined = json!({"Privileges": {"Seccomp": {"Mode": "unconfined"}}});
    for (key, value, reason) in [
        (
            "ContainerSpec",
            mount("bind", "/"),
            "container helper: Mounts",
        ),
        ("ContainerSpec", mount("volume", "etc"), "host path /etc"),
        (
            "ContainerSpec",
            json!({"CapabilityAdd": ["SYS_ADMIN"]}),
            "SYS_ADMIN",
        ),
        ("ContainerSpec", unconfined, "Privileges.Seccomp"),
        (
            "HostConfig",
            json!({"Privileged": true}),
            "helper: HostConfig",
        ),
        ("Options", json!({"Later": true}), "not on the allow list"),
    ] {
        let spec = with_sidecar(json!({key: value}));
        assert_denied(cluster.authorize(&create(WEB, spec)), reason);
    }
}

#[test]
fn the_files_and_image_of_a_privileged_sidecar_are_reserved() {
    let from = |kind| json!({"Name": "A", "From": {"Kind": kind, "Name": "run"}});
    let sidecar = json!({"HostConfig": {"Privileged": true}, "ContainerSpec": {"Image": "helper:1"},
        "Options": {"EnvFrom": [from("secret"), from("config")]}});
    let mut cluster = Cluster::with(&[with_sidecar(sidecar)]);
    // Neither exists yet, and the task waits for them.
    for op in [create_secret("run"), create_script()] {
        assert_denied(cluster.authorize(&op), "it is used by service web");
        cluster.apply(op);
    }
    assert_denied(
        cluster.authorize(&cluster.renew(1)),
        "it is used by service web",
    );
    assert_denied(cluster.policy().change_image("helper:1"), "image helper:1");
}

#[test]
fn the_sandbox_image_cannot_be_replaced() {
    let empty = Cluster::new();
    for name in [
        "swarmr.invalid/sandbox:1",
        "docker.io/swarmr.invalid/sandbox:1",
    ] {
        assert_denied(empty.policy().change_image(name), "sandbox containers");
    }
    let pinned = format!("web@sha256:{}", "ab".repeat(32));
    let mut spec = with_sidecar(
        json!({"HostConfig": {"Privileged": true}, "ContainerSpec": {"Image": pinned}}),
    );
    spec.task_template.container_spec.image = pinned;
    let cluster = Cluster::with(&[spec]);
    assert_denied(
        cluster.policy().load_images(),
        "image swarmr.invalid/sandbox could be replaced",
    );
}
