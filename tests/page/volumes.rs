//! Moving and backing up volumes in the web UI, and their replicas and scheduled backups.

use std::fs;

use hyper::Request;
use serde_json::json;
use swarmr_spec::NodeId;
use swarmr_state::Op;
use swarmr_state::command::NodeObservation;
use swarmr_state::objects::volume::{
    NodeVolume, Pass, TransferReport, TransferStatus, VolumeAction,
};
use testhosts::Local;

use super::ui_client::{UiClient, assert_shows, read_stream_until, text};
use super::upgrade;
use crate::api::harness::{Recorded, Server};
use crate::api::protection::Protected;
use crate::cluster::drills::{backed_up, checked_by};
use crate::cluster::helpers::{cluster, run};

const WORKER: NodeId = NodeId::from_bits(77);
const PAGE: &str = "/page/volumes/data";

/// Starts a manager that has the volume `data`, and a worker.
fn with_volume() -> (Server, NodeId) {
    let server = Server::manager();
    let node = Recorded::load("api-1.41").node;
    server.control.add_worker(WORKER, "eco2");
    upgrade(&server);
    let state = server.control.state();
    let mut description = state.node(node).unwrap().description.clone();
    description.volumes = Some(vec![NodeVolume {
        name: "data".to_owned(),
        driver: "local".to_owned(),
        shared: false,
        host_path: None,
        ..NodeVolume::default()
    }]);
    server.control.apply(Op::ObserveNodes(vec![NodeObservation {
        node,
        state: None,
        description: Some(description),
        addr: None,
    }]));
    server.control.apply(Op::ChangeVolume {
        name: "data".to_owned(),
        action: VolumeAction::Bind { node },
    });
    (server, node)
}

#[tokio::test]
async fn a_move_is_previewed_followed_and_cancelled() {
    let (server, local_node) = with_volume();
    let client = UiClient::with_role(&server, "operator").await;
    let moving = || server.control.state().volume_move("data").cloned();
    let path = format!("{PAGE}/move");
    let page = text(&client.get(&path).await.expect(200));
    assert_shows(&page, &["selected>eco2</option></select>"]);
    assert!(!page.contains("name=\"key\""), "{page}");
    let page = client.get(&format!("{path}?node={local_node}")).await;
    assert_shows(&text(&page.expect(409)), &["already on that node"]);
    let page = client.get(&format!("{path}?node={WORKER}")).await;
    assert_shows(&text(&page.expect(200)), &["copied from eco1 to eco2"]);
    let token = format!("token={}", client.token().await);
    client.post(&path, &token).await.expect(400);
    assert_eq!(moving(), None);

    let form = format!("{token}&node={WORKER}");
    client.post(&path, &form).await.expect(303);
    assert_eq!(moving().unwrap().to, WORKER);
    server.control.apply(Op::ReportTransfer {
        node: WORKER,
        report: Box::new(TransferReport {
            id: moving().unwrap().attempt,
            volume: "data".to_owned(),
            pass: Pass::Live,
            status: TransferStatus::Progress {
                copied: 1 << 20,
                total: 4 << 20,
            },
        }),
    });
    let page = text(&client.get(PAGE).await.expect(200));
    assert_shows(&page, &["From eco1 to eco2", "1MiB of 4MiB", "Cancel move"]);
    let cancel = format!("{PAGE}/cancel-move");
    client.post(&cancel, &token).await.expect(303);
    assert_eq!(moving(), None);
}

#[tokio::test]
async fn viewers_find_volumes_but_cannot_move_or_download_them() {
    let (server, local_node) = with_volume();
    let viewer = UiClient::with_role(&server, "viewer").await;
    let operator = UiClient::with_role(&server, "operator").await;
    let found = viewer.get("/page/find?q=data").await.expect(303);
    assert_eq!(found.headers["location"], PAGE);
    let token = viewer.token().await;
    for (action, node) in [("move", WORKER), ("backup", local_node)] {
        let path = format!("{PAGE}/{action}");
        assert!(text(&operator.get(PAGE).await).contains(&path));
        assert!(!text(&viewer.get(PAGE).await).contains(&path));
        let form = format!("token={token}&node={node}");
        viewer.post(&path, &form).await.expect(403);
        let missing = format!("/page/volumes/other/{action}");
        operator.get(&missing).await.expect(404);
    }
    assert!(server.control.state().volume_move("data").is_none());
}

#[tokio::test]
async fn the_ages_and_errors_of_backups_and_replicas_are_shown() {
    let cluster = Protected::start();
    let viewer = UiClient::with_role(&cluster.server, "viewer").await;
    let overview = text(&viewer.get("/page").await.expect(200));
    assert_shows(&overview, &["exists only on node eco2"]);
    let page = text(&viewer.get(PAGE).await.expect(200));
    assert!(!page.contains("Last backup"), "{page}");

    let settings = json!({"Replicate": "every=1m", "Backup": "to=offsite"});
    cluster.update(settings).await.expect(200);
    cluster.replicate(5 * 60, None);
    cluster.back_up(3 * 3600, None).await;
    let list = text(&viewer.get("/page/volumes").await.expect(200));
    assert_shows(&list, &["5 minutes ago", "3 hours ago"]);
    assert!(!list.contains("failing"), "{list}");

    cluster.replicate(5 * 60, Some("the <disk> is full"));
    cluster.back_up(0, Some("the bucket is gone")).await;
    let list = text(&viewer.get("/page/volumes").await.expect(200));
    // The replica, the backup, and the backup again in the coverage.
    assert_eq!(list.matches(">failing<").count(), 3, "{list}");
    let page = text(&viewer.get(PAGE).await.expect(200));
    let replicas = [
        "every=1m",
        "eco3",
        "5 minutes ago",
        "the &lt;disk&gt; is full",
    ];
    assert_shows(&page, &replicas);
    assert_shows(&page, &["to=offsite", "3 hours ago", "the bucket is gone"]);
}

#[tokio::test]
async fn backups_and_their_failures_are_events() {
    let cluster = Protected::start();
    let viewer = UiClient::with_role(&cluster.server, "viewer").await;
    cluster
        .update(json!({"Backup": "to=offsite"}))
        .await
        .expect(200);
    let feed = Request::get("/page/feed?of=%2Fpage%2Fevents%3Fkind%3Dbackup");
    let mut feed = viewer.open(feed, "").await;
    cluster.back_up(0, None).await;
    read_stream_until(&mut feed, "finish: on eco2").await;
    cluster.back_up(0, Some("the bucket is gone")).await;
    read_stream_until(&mut feed, "the bucket is gone").await;
}

#[tokio::test]
async fn a_backup_is_downloaded_as_an_archive() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    local.form(1).unwrap();
    let run = |words: &str| {
        let words: Vec<&str> = words.split(' ').collect();
        local[0].swarmr(&words).unwrap().ok().unwrap()
    };
    run("service create --name db --mount src=data,dst=/data db:1");
    // Larger than all buffers on the way.
    let content = "0123456789abcdef".repeat(1 << 18);
    let file = local[0].state_dir().join("fake-volumes/data/_data/rows");
    fs::write(file, &content).unwrap();
    let links = run("ui --role operator");
    let link = links.lines().find(|link| link.starts_with("http://"));
    let (mut client, code) = UiClient::with_link(link.unwrap());
    client.sign_in(&code).await.expect(303);
    let path = format!("{PAGE}/backup");
    let token = client.token().await;
    let form = format!("token={token}&tasks=freeze");
    let refused = text(&client.post(&path, &form).await.expect(400));
    assert_shows(&refused, &["expected pause, stop or nothing", "Download"]);

    let form = format!("token={token}&tasks=pause");
    let archive = client.post(&path, &form).await.expect(200);
    assert_eq!(archive.headers["content-type"], "application/x-tar");
    let name = archive.headers["content-disposition"].to_str().unwrap();
    assert!(name.starts_with("attachment; filename=\"data-2"), "{name}");
    assert!(String::from_utf8_lossy(&archive.body).contains(&content));
    assert!(archive.body.ends_with(&[0; 1024]));
}

#[tokio::test]
async fn the_coverage_names_what_has_no_backup() {
    let cluster = Protected::start();
    let viewer = UiClient::with_role(&cluster.server, "viewer").await;
    let list = text(&viewer.get("/page/volumes").await.expect(200));
    assert_shows(
        &list,
        &[
            "Coverage",
            "not covered",
            "swarmr volume update data --backup",
        ],
    );
    cluster
        .update(json!({"Backup": "to=offsite"}))
        .await
        .expect(200);
    cluster.back_up(3600, None).await;
    let list = text(&viewer.get("/page/volumes").await.expect(200));
    assert!(!list.contains("not covered"), "{list}");
}

#[tokio::test]
async fn viewers_neither_list_nor_restore_backups() {
    let cluster = Protected::start();
    let viewer = UiClient::with_role(&cluster.server, "viewer").await;
    let page = text(&viewer.get(&format!("{PAGE}?backups=1")).await.expect(200));
    assert!(!page.contains("Stored backups"), "{page}");
    let form = format!("token={}&id=0a1b2c3d", viewer.token().await);
    viewer
        .post(&format!("{PAGE}/restore"), &form)
        .await
        .expect(403);
}

#[tokio::test]
async fn a_volume_shows_its_drill_and_backups_and_restores_one() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let _offsite = backed_up(&local, checked_by(&["true"])).unwrap();
    let client = UiClient::on(node).await;
    let volume = "/page/volumes/shop_data";
    assert_shows(
        &text(&client.get(volume).await.expect(200)),
        &["swarmr backup test shop", "List the backups"],
    );
    run(node, "backup test -q shop");
    for path in [volume, "/page/stacks/shop/overview"] {
        assert_shows(
            &text(&client.get(path).await.expect(200)),
            &["Last drill", ">passed<", "Recovery time"],
        );
    }

    let row = node.state_dir().join("fake-volumes/shop_data/_data/row");
    fs::write(&row, "second").unwrap();
    let stored = node
        .api()
        .get("/swarmr/v1/volumes/shop_data/backups")
        .unwrap();
    let id = stored[0]["ID"].as_str().unwrap();
    let restore = format!("{volume}/restore?id={id}");
    let page = text(&client.get(&format!("{volume}?backups=1")).await.expect(200));
    assert_shows(&page, &[&restore, stored[0]["Lineage"].as_str().unwrap()]);
    assert_shows(
        &text(&client.get(&restore).await.expect(200)),
        &[
            "The backup of 2",
            "replaces all content",
            "is kept",
            "shop_db",
        ],
    );
    let token = client.token().await;
    let unknown = client
        .post(&restore, &format!("token={token}&id=unknown"))
        .await;
    assert_shows(&text(&unknown.expect(404)), &["no backup with the ID"]);
    assert_eq!(fs::read_to_string(&row).unwrap(), "second");
    let form = format!("token={token}&id={id}&key=once");
    let begun = client.post(&restore, &form).await.expect(303);
    assert_eq!(client.verdict(&begun).await.0, "succeeded");
    assert_eq!(fs::read_to_string(&row).unwrap(), "first");

    // The key is also the API's, so another session does not repeat it either.
    fs::write(&row, "third").unwrap();
    let other = UiClient::on(node).await;
    let form = format!("token={}&id={id}&key=once", other.token().await);
    other.post(&restore, &form).await;
    let operations = node.api().get("/swarmr/v1/volume-operations").unwrap();
    assert_eq!(operations.as_array().unwrap().len(), 1, "{operations}");
    assert_eq!(fs::read_to_string(&row).unwrap(), "third");
}
