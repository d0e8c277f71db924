//! Tests stacks on running daemons, deployed by swarmr and by Docker's client.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use testhosts::{LocalNode, Output};

use super::helpers::{cluster, converged, list, run, text};
use crate::api::docker_clients;
use crate::api::harness::encoded;

const SHOP: &str = "
services:
  db: {image: 'db:1', networks: [back]}
  web:
    image: web:1
    depends_on: [db]
    networks: [back, default]
    deploy: {replicas: 2}
  seed: {image: 'once:1', deploy: {mode: replicated-job}}
networks: {back: {}}
configs: {settings: {content: '${CONTENT}'}}
";

fn stack(node: &LocalNode, folder: &Path, words: &[&str]) -> Output {
    let file = folder.join("compose.yml").display().to_string();
    let all = ["stack", words[0], "-c", &file].into_iter();
    let all: Vec<&str> = all.chain(words[1..].iter().copied()).collect();
    node.swarmr(&all).unwrap()
}

/// Returns the stack's objects of one kind.
fn stack_objects(node: &LocalNode, kind: &str) -> Vec<Value> {
    let filters = json!({"label": ["com.docker.stack.namespace=shop"]}).to_string();
    list(
        &node.api(),
        &format!("/{kind}?filters={}", encoded(&filters)),
    )
    .unwrap()
}

fn names(node: &LocalNode, kind: &str) -> Vec<String> {
    let name = |object: &Value| text(object, "/Spec/Name") + &text(object, "/Name");
    let mut names: Vec<String> = stack_objects(node, kind).iter().map(name).collect();
    names.sort();
    names
}

#[test]
fn stack_converges_to_its_files_and_is_removed_completely() {
    let local = cluster(1, 2).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write("compose.yml", SHOP);
    write(".env", "CONTENT=one\n");

    let output = stack(node, folder.path(), &["diff", "shop"]);
    assert!(output.stdout.contains("+ service shop_web\n"), "{output:?}");
    assert_eq!(names(node, "services"), [""; 0]);

    let deployed = stack(node, folder.path(), &["deploy", "shop"]);
    assert!(deployed.succeeded(), "{deployed:?}");
    assert!(
        deployed.stdout.contains("Creating network shop_back\n"),
        "{deployed:?}"
    );
    // The deploy waited for all services.
    let listed = run(node, "stack services --format {{.Name}}|{{.Replicas}} shop");
    assert_eq!(
        listed,
        "shop_db|1/1\nshop_seed|0/1 (1/1 completed)\nshop_web|2/2"
    );
    assert_eq!(
        run(node, "stack ls --format {{.Name}}|{{.Services}}"),
        "shop|3"
    );
    assert_eq!(run(node, "stack ps -q shop").lines().count(), 4);
    assert_eq!(names(node, "networks"), ["shop_back", "shop_default"]);

    let kinds = ["services", "networks", "configs"];
    let before = kinds.map(|kind| stack_objects(node, kind));
    let again = stack(node, folder.path(), &["deploy", "shop"]);
    assert!(again.succeeded() && again.stdout.is_empty(), "{again:?}");
    assert!(again.stderr.contains("nothing to change"), "{again:?}");
    assert_eq!(kinds.map(|kind| stack_objects(node, kind)), before);

    // Manual scaling is kept if the file sets no replica count, and the changes are printed.
    run(node, "service scale -d shop_db=2");
    let seed = "  seed: {image: 'once:1', deploy: {mode: replicated-job}}\n";
    write(
        "compose.yml",
        &SHOP.replace("web:1", "web:2").replace(seed, ""),
    );
    write(".env", "CONTENT=two\n");
    let changed = stack(node, folder.path(), &["deploy", "--prune", "shop"]);
    assert!(changed.succeeded(), "{changed:?}");
    assert_eq!(
        changed.stdout,
        "Creating config shop_settings.2\nUpdating service shop_web: image web:1 to web:2\n\
         Removing service shop_seed\nRemoving config shop_settings\n"
    );
    let listed = run(node, "stack services --format {{.Name}}|{{.Replicas}} shop");
    assert_eq!(listed, "shop_db|2/2\nshop_web|2/2");

    let removed = run(node, "stack rm shop");
    let web = removed.find("service shop_web").unwrap();
    assert!(web < removed.find("service shop_db").unwrap(), "{removed}");
    for kind in kinds {
        assert_eq!(names(node, kind), [""; 0]);
    }
    let nothing = node.swarmr(&["stack", "rm", "shop"]).unwrap();
    assert!(
        nothing.succeeded() && nothing.stderr.contains("Nothing found in stack: shop"),
        "{nothing:?}"
    );
}

#[test]
fn failed_service_rolls_back_the_whole_stack() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let write = |services: &str| {
        let file = format!("services:\n{services}");
        std::fs::write(folder.path().join("compose.yml"), file).unwrap();
    };
    let images = || -> Vec<String> {
        let mut images: Vec<String> = stack_objects(node, "services")
            .iter()
            .map(|it| {
                text(it, "/Spec/Name") + " " + &text(it, "/Spec/TaskTemplate/ContainerSpec/Image")
            })
            .collect();
        images.sort();
        images
    };
    let web = "image: 'web:IMAGE', deploy: {update_config: {monitor: 1s}}";
    write(&format!(
        "  web: {{{}}}\n  db: {{image: 'db:1'}}\n",
        web.replace("IMAGE", "1")
    ));
    let deployed = stack(node, folder.path(), &["deploy", "shop"]);
    assert!(deployed.succeeded(), "{deployed:?}");
    let before = images();
    assert_eq!(before.len(), 2);

    let broken = web.replace("IMAGE", "broken");
    write(&format!(
        "  web: {{{broken}}}\n  db: {{image: 'db:2'}}\n  new: {{image: 'new:1'}}\n"
    ));
    let failed = stack(node, folder.path(), &["deploy", "--rollback", "shop"]);
    assert!(!failed.succeeded(), "{failed:?}");
    assert!(
        failed.stderr.contains("The stack was rolled back."),
        "{failed:?}"
    );
    assert_eq!(images(), before);
}

#[test]
fn dockers_own_client_deploys_and_removes_stacks() {
    for client in docker_clients() {
        let local = cluster(1, 1).unwrap();
        let node = &local[0];
        let folder = tempfile::tempdir().unwrap();
        let file = "version: '3.8'\nservices:\n  web:\n    image: web\n    deploy: {replicas: 2}\n    \
                    networks: [back]\n    environment: {A: b}\n  db: {image: 'db:1'}\nnetworks: {back: }\n";
        std::fs::write(folder.path().join("compose.yml"), file).unwrap();
        let docker = |words: &str| {
            let output = Command::new("timeout")
                .arg("100")
                .arg(&client)
                .arg("-H")
                .arg(format!("unix://{}", node.socket().display()))
                .args(words.split(' '))
                .current_dir(folder.path())
                .env_clear()
                .env("HOME", folder.path())
                .env("PATH", "/usr/bin:/bin")
                .output()
                .unwrap();
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            assert!(
                output.status.success(),
                "{words}: {text}{}",
                String::from_utf8_lossy(&output.stderr)
            );
            text
        };
        docker("stack deploy -c compose.yml --resolve-image never shop");
        converged(node, "shop_web", 2).unwrap();
        converged(node, "shop_db", 1).unwrap();
        // Both clients derive the same specs from a file, so nothing changes.
        let same = stack(node, folder.path(), &["deploy", "shop"]);
        assert!(
            same.succeeded() && same.stderr.contains("nothing to change"),
            "{same:?}"
        );
        let services = docker("stack services --format {{.Name}}|{{.Replicas}} shop");
        let mut services: Vec<&str> = services.lines().collect();
        services.sort_unstable();
        assert_eq!(services, ["shop_db|1/1", "shop_web|2/2"]);
        assert_eq!(docker("stack ps -q shop").lines().count(), 3);
        assert!(docker("stack ls").contains("shop"));
        docker("stack rm shop");
        assert_eq!(names(node, "services"), [""; 0]);
        assert_eq!(names(node, "networks"), [""; 0]);
    }
}

#[test]
fn a_network_gets_its_isolation_and_encryption_or_nothing_changes() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let deploy = |image: &str, back: Value, plain: Value| {
        let web = json!({"image": image, "networks": ["back", "plain"]});
        let file = json!({"services": {"web": web}, "networks": {"back": back, "plain": plain}});
        std::fs::write(folder.path().join("compose.yml"), file.to_string()).unwrap();
        let words = [
            "deploy",
            "-d",
            "--supersede",
            "--resolve-image",
            "never",
            "shop",
        ];
        stack(node, folder.path(), &words)
    };
    let unencrypted = json!({"driver_opts": {"encrypted": "false"}});
    deploy("web:1", json!({}), unencrypted).ok().unwrap();
    let spec = || stack_objects(node, "services")[0]["Spec"].clone();
    let before = spec();

    let refused = deploy("web:2", json!({"internal": true}), json!({}));
    for words in [
        "shop_back is not internal, so give it \"name: shop_back-2\"",
        "shop_plain is not encrypted, so give it \"name: shop_plain-2\"",
    ] {
        assert!(
            !refused.succeeded() && refused.stderr.contains(words),
            "{refused:?}"
        );
    }
    let plain = json!({"name": "shop_plain-2"});
    let external = json!({"name": "shop_back", "external": true, "internal": true});
    let refused = deploy("web:2", external, plain.clone());
    assert!(
        refused
            .stderr
            .contains("external network shop_back is not internal"),
        "{refused:?}"
    );
    assert_eq!(spec(), before);

    let back = json!({"name": "shop_back-2", "internal": true});
    deploy("web:2", back, plain).ok().unwrap();
    let attached = spec()["TaskTemplate"]["Networks"].to_string();
    for network in stack_objects(node, "networks") {
        let is_new = text(&network, "/Name").ends_with("-2");
        assert_eq!(
            attached.contains(&text(&network, "/Id")),
            is_new,
            "{attached}"
        );
        assert_eq!(
            network["Internal"] == true,
            network["Name"] == "shop_back-2"
        );
        assert_eq!(
            network["Options"]["encrypted"] == "false",
            network["Name"] == "shop_plain"
        );
    }
}
