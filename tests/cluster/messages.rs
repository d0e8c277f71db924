//! Tests that a webhook with default settings gets one message for each release, restore, failover
//! and failed job.

use std::fs;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::backups::row;
use super::helpers::{WAIT_LIMIT, cluster, converged, id, run, text};
use crate::api::receiver::Receiver;

/// Returns whether the release has succeeded.
fn deploy(node: &LocalNode, services: &Value) -> bool {
    let file = node.state_dir().with_file_name("compose.yml");
    fs::write(&file, json!({"services": services}).to_string()).unwrap();
    let line = format!(
        "stack deploy --wait-timeout 60s --resolve-image never -c {} shop",
        file.display()
    );
    node.swarmr(&Vec::from_iter(line.split(' ')))
        .unwrap()
        .succeeded()
}

fn web(image: &str) -> Value {
    json!({"web": {"image": image, "environment": {"KEY": "hunter2"}, "deploy": {
        "update_config": {"monitor": "300ms", "failure_action": "rollback"},
        "rollback_config": {"monitor": "100ms"},
    }}})
}

/// Waits for `count` messages, and returns the type, action and outcome of each, and their attributes.
fn messages(receiver: &Receiver, count: usize) -> (Vec<String>, Vec<Value>) {
    let received = eventually("the messages arrive", WAIT_LIMIT, || {
        let received = receiver.received();
        ensure!(received.len() >= count, "{received:?}");
        Ok(received)
    });
    let summarize = |event: Value| {
        assert!(!event.to_string().contains("hunter2"), "{event}");
        let words = ["/Type", "/Action", "/Actor/Attributes/outcome"].map(|it| text(&event, it));
        (words.join(" "), event["Actor"]["Attributes"].clone())
    };
    received
        .unwrap()
        .iter()
        .map(|it| summarize(it.event()))
        .unzip()
}

#[test]
fn each_release_and_rollback_sends_one_message() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let receiver = Receiver::start();
    run(node, &format!("webhook create ops {}", receiver.url()));
    assert!(deploy(node, &web("web:1")));
    assert!(!deploy(node, &web("broken:2")));
    messages(&receiver, 2);
    assert!(deploy(node, &web("web:3")));
    run(node, "stack rollback shop");

    let (summaries, attributes) = messages(&receiver, 4);
    let expected = [
        "deploy succeeded",
        "deploy failed",
        "deploy succeeded",
        "rollback succeeded",
    ];
    assert_eq!(summaries, expected.map(|it| format!("release {it}")));
    let failed = &attributes[1];
    assert_eq!(failed["release"], "2");
    assert_eq!(failed["service"], "shop_web");
    assert_eq!(failed["rolledBack"], "true");
    assert!(text(failed, "/by").starts_with("uid:"), "{failed}");
    assert!(text(failed, "/cause").contains("shop_web"), "{failed}");
    assert_eq!(attributes[3]["to"], "1");
    assert_eq!(attributes[0]["next"], "swarmr stack history shop");
}

#[test]
fn a_failed_job_sends_one_message_and_a_failed_migration_only_its_release() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let receiver = Receiver::start();
    run(node, &format!("webhook create ops {}", receiver.url()));
    let job = json!({"mode": "replicated-job", "restart_policy": {"condition": "none"}});
    assert!(!deploy(
        node,
        &json!({"migrate": {"image": "broken:1", "deploy": job}})
    ));
    messages(&receiver, 1);
    run(
        node,
        "service create -d --name report --mode replicated-job --restart-condition none broken:1",
    );
    eventually("the alert is raised", WAIT_LIMIT, || {
        let alerts = node.api().get("/swarmr/v1/status")?["alerts"].to_string();
        ensure!(alerts.contains("run 0 of report has failed"), "{alerts}");
        Ok(())
    })
    .unwrap();
    // Messages are sent in order, so one for the alert would precede this one.
    run(node, "service update -d --force report");

    let (summaries, attributes) = messages(&receiver, 3);
    assert_eq!(
        summaries,
        [
            "release deploy failed",
            "job fail failed",
            "job fail failed"
        ]
    );
    let failed = &attributes[1];
    assert_eq!(failed["name"], "report");
    assert_eq!(failed["next"], "swarmr service logs report");
    assert!(text(failed, "/by").starts_with("uid:"), "{failed}");
    assert!(!text(failed, "/cause").is_empty(), "{failed}");
}

#[test]
fn extended_each_restore_and_failover_sends_one_message() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    run(manager, &format!("volume bind db {}", id(worker).unwrap()));
    run(
        manager,
        "service create -d --name db --mount src=db,dst=/data db:1",
    );
    converged(manager, "db", 1).unwrap();
    fs::write(row(worker, "db"), "x".repeat(100_000)).unwrap();
    let archive = manager.state_dir().with_file_name("db.tar");
    let restore = format!("volume restore db --stop --force -i {}", archive.display());
    let receiver = Receiver::start();
    run(manager, &format!("webhook create ops {}", receiver.url()));
    run(
        manager,
        &format!("volume backup db --stop -o {}", archive.display()),
    );
    run(manager, &restore);
    messages(&receiver, 1);

    let address = manager.address();
    let (_, port) = address.rsplit_once(':').unwrap();
    run(manager, &format!("update --api-port {port}"));
    // The archive now ends within its file.
    fs::write(&archive, &fs::read(&archive).unwrap()[..50_000]).unwrap();
    let broken = manager.swarmr(&Vec::from_iter(restore.split(' '))).unwrap();
    assert!(!broken.succeeded(), "{broken}");
    converged(manager, "db", 1).unwrap();
    run(
        manager,
        "volume update db --replicate every=1h,max-pause=20s",
    );
    run(manager, "volume sync db");
    run(manager, "volume failover db --yes --force");

    let (summaries, attributes) = messages(&receiver, 3);
    let expected = ["restore succeeded", "restore failed", "failover succeeded"];
    assert_eq!(summaries, expected.map(|it| format!("operation {it}")));
    for message in &attributes {
        assert_eq!(message["volumes"], "db");
        assert!(text(message, "/by").starts_with("uid:"), "{message}");
        assert_eq!(
            text(message, "/cause").is_empty(),
            message["outcome"] == "succeeded",
            "{message}"
        );
    }
    assert_eq!(attributes[0]["next"], "swarmr operation ls");
    for message in &attributes[1..] {
        assert_eq!(
            message["link"],
            format!("https://{address}/page/volumes/db")
        );
    }
    assert!(!text(&attributes[2], "/snapshot").is_empty());
}
