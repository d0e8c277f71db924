//! Snapshots of a node with the fake engine.

use swarmr_runtime::Runtime as _;
use swarmr_spec::Nanos;
use tokio::time::timeout;

use super::*;
use crate::volumes::tests::{Node, container, nodes};

const LONG: Duration = Duration::from_secs(3600);

fn group(volumes: &[&str]) -> SnapshotGroup {
    SnapshotGroup {
        volumes: volumes.iter().map(|name| (*name).to_owned()).collect(),
        max_pause: Nanos::from_secs(60),
        commands: BTreeMap::new(),
        ..SnapshotGroup::default()
    }
}

async fn create_with_file(node: &Node, name: &str) -> PathBuf {
    let root = node.create(&EngineVolume::local(name)).await;
    fs::write(root.join("file"), "first").unwrap();
    root
}

async fn start_container(node: &Node) -> String {
    let id = node.engine.create(&container("writer")).await.unwrap();
    node.engine.start(&id).await.unwrap();
    id
}

async fn take(node: &Node, volumes: &[&str], max_age: Duration) -> Result<Snapshot, SnapshotError> {
    let usage = SnapshotUse::Replication;
    node.volumes.snapshot(&group(volumes), usage, max_age).await
}

fn content(snapshot: &Snapshot) -> String {
    fs::read_to_string(snapshot.root("data").unwrap().join("file")).unwrap()
}

#[tokio::test]
async fn a_snapshot_is_shared_while_it_is_recent_and_unchanged_while_it_is_held() {
    let [node] = nodes();
    let root = create_with_file(&node, "data").await;
    let id = start_container(&node).await;
    let first = take(&node, &["data"], LONG).await.unwrap();
    assert!(!first.pause().is_zero());
    assert!(node.volumes.resumed_at(&id).await.is_some());
    assert_eq!(node.engine.is_paused(&id).await, Ok(false));
    fs::write(root.join("file"), "second").unwrap();
    let shared = take(&node, &["data"], LONG).await.unwrap();
    assert_eq!(shared.taken_at(), first.taken_at());
    let newer = take(&node, &["data"], Duration::ZERO);
    assert!(timeout(Duration::from_millis(50), newer).await.is_err());

    let volumes = group(&["data"]);
    let backup = node.volumes.snapshot(&volumes, SnapshotUse::Backup, LONG);
    assert_eq!(content(&backup.await.unwrap()), "second");
    assert_eq!(content(&first), "first");
    drop([first, shared]);
    let newer = take(&node, &["data"], Duration::ZERO).await.unwrap();
    assert_eq!(content(&newer), "second");
}

#[tokio::test]
async fn a_snapshot_from_before_a_restore_is_not_reused() {
    let [node] = nodes();
    let root = create_with_file(&node, "data").await;
    drop(take(&node, &["data"], LONG).await.unwrap());
    fs::rename(&root, root.with_file_name("replaced")).unwrap();
    fs::create_dir(&root).unwrap();
    fs::write(root.join("file"), "restored").unwrap();
    assert_eq!(
        content(&take(&node, &["data"], LONG).await.unwrap()),
        "restored"
    );
}

#[tokio::test]
async fn a_pause_that_is_too_long_is_abandoned() {
    let [node] = nodes();
    create_with_file(&node, "data").await;
    let id = start_container(&node).await;
    let mut volumes = group(&["data"]);
    volumes.max_pause = Nanos(1);
    let taken = node
        .volumes
        .snapshot(&volumes, SnapshotUse::Backup, LONG)
        .await;
    let error = taken.unwrap_err().to_string();
    assert!(error.contains("Raise max-pause"), "{error}");
    assert_eq!(node.engine.is_paused(&id).await, Ok(false));
}

#[tokio::test]
async fn a_container_that_an_archive_has_paused_stays_paused() {
    let [node] = nodes();
    create_with_file(&node, "data").await;
    let id = start_container(&node).await;
    let running = node.volumes.running_users("data").await.unwrap();
    let mut pause = node.volumes.pauser.begin().unwrap();
    pause.pause(&running).await.unwrap();
    assert_eq!(
        content(&take(&node, &["data"], LONG).await.unwrap()),
        "first"
    );
    assert_eq!(node.engine.is_paused(&id).await, Ok(true));
    pause.end().await;
    assert_eq!(node.engine.is_paused(&id).await, Ok(false));
}

#[tokio::test]
async fn missing_and_emptied_volumes_are_refused() {
    let [node] = nodes();
    let refusal = async |volumes: &[&str]| {
        let taken = take(&node, volumes, Duration::ZERO).await;
        taken.unwrap_err().to_string()
    };
    assert!(refusal(&["data"]).await.contains("data has disappeared"));
    node.create(&EngineVolume::local("spool")).await;
    assert!(refusal(&["spool"]).await.contains("spool is empty"));
    let data = create_with_file(&node, "data").await;
    drop(take(&node, &["data", "spool"], LONG).await.unwrap());
    fs::remove_file(data.join("file")).unwrap();
    assert!(refusal(&["data", "spool"]).await.contains("data is empty"));
}

#[tokio::test]
async fn only_unwanted_snapshots_are_discarded() {
    let [node] = nodes();
    let mut roots = Vec::new();
    for name in ["data", "other"] {
        create_with_file(&node, name).await;
        let snapshot = take(&node, &[name], LONG).await.unwrap();
        roots.push(snapshot.root(name).unwrap().to_owned());
    }
    let keep = BTreeSet::from(["data".to_owned()]);
    for (usage, expected) in [
        (SnapshotUse::Backup, true),
        (SnapshotUse::Replication, false),
    ] {
        node.volumes.discard_snapshots(usage, &keep).await;
        assert_eq!([roots[0].exists(), roots[1].exists()], [true, expected]);
    }
}

#[tokio::test]
async fn cgroups_that_a_killed_daemon_left_frozen_are_thawed() {
    let [node] = nodes();
    let cgroup = tempfile::tempdir().unwrap();
    let control = cgroup.path().join("freezer.state");
    fs::write(&control, "THAWED").unwrap();
    let mut pause = node.volumes.pauser.begin_snapshot().await;
    let freezer = swarmr_os::freezer::Freezer(control.clone());
    pause.register(vec![freezer]).unwrap();
    pause.freeze().await.unwrap();
    drop(pause);
    assert_eq!(fs::read_to_string(&control).unwrap(), "FROZEN");
    node.volumes.pauser.recover().await;
    assert_eq!(fs::read_to_string(&control).unwrap(), "THAWED");
}

#[tokio::test]
async fn a_capture_is_handed_to_each_group_until_its_tree_or_its_volume_changes() {
    let [node] = nodes();
    let root = create_with_file(&node, "data").await;
    create_with_file(&node, "uploads").await;
    let volumes = &node.volumes;
    let (both, data, uploads) = (
        group(&["data", "uploads"]),
        group(&["data"]),
        group(&["uploads"]),
    );
    let captured = volumes.snapshot(&both, SnapshotUse::Backup, Duration::ZERO);
    volumes.hand_over_snapshot("first", &captured.await.unwrap());
    fs::write(root.join("file"), "later").unwrap();
    assert_eq!(
        content(&volumes.handed_over(&data, "first").await.unwrap()),
        "first"
    );
    assert!(volumes.handed_over(&data, "other").await.is_none());

    fs::rename(&root, root.with_file_name("replaced")).unwrap();
    fs::create_dir(&root).unwrap();
    assert!(volumes.handed_over(&data, "first").await.is_none());
    assert!(volumes.handed_over(&uploads, "first").await.is_some());
    let later = volumes.snapshot(&uploads, SnapshotUse::Backup, Duration::ZERO);
    drop(later.await.unwrap());
    assert!(volumes.handed_over(&uploads, "first").await.is_none());
}

#[tokio::test]
async fn the_tree_for_backups_stays_until_its_space_is_needed_or_its_backups_end() {
    let [node] = nodes();
    let root = create_with_file(&node, "data").await;
    let tree = root.with_file_name("snapshot-backup");
    let (volumes, data) = (&node.volumes, group(&["data"]));
    let backed_up = BTreeSet::from_iter(data.volumes.clone());
    let take = || volumes.snapshot(&data, SnapshotUse::Backup, Duration::ZERO);
    let needs_all_space = || crate::volumes::space::make_room(&root, u64::MAX);

    drop(take().await.unwrap());
    volumes
        .release_backup_trees(&backed_up, &data.volumes)
        .await;
    assert!(tree.exists());
    let held = take().await.unwrap();
    needs_all_space();
    volumes.hand_over_snapshot("first", &held);
    drop(held);
    needs_all_space();
    assert!(tree.exists());
    volumes
        .release_backup_trees(&backed_up, &data.volumes)
        .await;
    needs_all_space();
    assert!(!tree.exists());

    drop(take().await.unwrap());
    volumes
        .release_backup_trees(&BTreeSet::new(), &data.volumes)
        .await;
    assert!(!tree.exists());
}
