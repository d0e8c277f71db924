//! Kept snapshots on nodes with the fake engine. Each test plays the manager.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use swarmr_io::framing;
use swarmr_protocol::volume::{ArchiveMessage, CapturePurpose};
use swarmr_runtime::{EngineVolume, Runtime as _};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::protection::SnapshotGroup;
use tokio::io::DuplexStream;
use tokio::time::{sleep, timeout};

use super::retention::RECORD_WITHIN;
use super::*;
use crate::volumes::tests::{Node, container, nodes};

const LONG: Nanos = Nanos::from_secs(60);

struct Conversation(DuplexStream);

impl Conversation {
    async fn begin(node: &Node, request: ArchiveMessage) -> Self {
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        tokio::spawn(node.volumes.clone().serve_archive(Box::new(theirs)));
        let mut conversation = Self(ours);
        conversation.send(request).await;
        conversation
    }

    async fn send(&mut self, message: ArchiveMessage) {
        framing::send(&mut self.0, &message).await.unwrap();
    }

    async fn receive(&mut self) -> ArchiveMessage {
        loop {
            match framing::receive(&mut self.0).await.unwrap() {
                ArchiveMessage::Progress { .. } => {}
                message => return message,
            }
        }
    }

    async fn ready(&mut self) {
        let message = self.receive().await;
        assert!(
            matches!(message, ArchiveMessage::Ready { .. }),
            "{message:?}"
        );
    }

    /// Has the node take its next step, and returns its reply.
    async fn proceed(&mut self) -> ArchiveMessage {
        self.send(ArchiveMessage::Proceed).await;
        self.receive().await
    }

    async fn step(&mut self) {
        self.send(ArchiveMessage::Proceed).await;
        self.ready().await;
    }
}

/// Returns once the node has copied while its containers run.
async fn begin_capture(node: &Node, volumes: &[&str], max_pause: Nanos) -> Conversation {
    let group = |name: &&str| SnapshotGroup {
        volumes: vec![(*name).to_owned()],
        max_pause,
        ..SnapshotGroup::default()
    };
    let request = ArchiveMessage::Capture {
        id: "first".to_owned(),
        groups: volumes.iter().map(group).collect(),
        purpose: CapturePurpose::Keep,
        walks_all: false,
    };
    let mut capture = Conversation::begin(node, request).await;
    capture.ready().await;
    capture
}

/// Returns a node with the snapshot `first` of the volume `data`, which has changed since.
async fn node_with_snapshot() -> (Node, PathBuf) {
    let [node] = nodes();
    node.volumes.assign_copies(Some(LONG), &[]);
    let root = node.create(&EngineVolume::local("data")).await;
    fs::write(root.join("file"), "first").unwrap();
    let mut capture = begin_capture(&node, &["data"], LONG).await;
    for _ in 0..3 {
        capture.step().await;
    }
    assert_eq!(capture.proceed().await, ArchiveMessage::End);
    fs::write(root.join("file"), "second").unwrap();
    (node, root)
}

async fn start_container(node: &Node) -> String {
    let id = node.engine.create(&container("writer")).await.unwrap();
    node.engine.start(&id).await.unwrap();
    id
}

async fn wait_until_resumed(node: &Node, id: &str) {
    let resumed = async {
        while node.engine.is_paused(id).await.unwrap() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), resumed).await.unwrap();
}

async fn part(node: &Node, snapshot: &str, volume: &str) -> Option<PathBuf> {
    let name = PartName {
        snapshot: snapshot.to_owned(),
        volume: volume.to_owned(),
    };
    let found = node.volumes.find_part(&name).await.unwrap();
    found.map(|entry| entry.data())
}

fn read(root: &Path) -> String {
    fs::read_to_string(root.join("file")).unwrap()
}

fn count(root: &Path) -> usize {
    fs::read_dir(root).unwrap().count()
}

async fn restore(node: &Node, request: ArchiveMessage) {
    let mut restore = Conversation::begin(node, request).await;
    restore.ready().await;
    restore.ready().await;
    assert_eq!(restore.proceed().await, ArchiveMessage::Proceed);
    assert_eq!(restore.receive().await, ArchiveMessage::End);
}

fn from_snapshot(volume: &str, keep_as: &str) -> ArchiveMessage {
    ArchiveMessage::RestoreSnapshot {
        volume: volume.to_owned(),
        snapshot: "first".to_owned(),
        source: "data".to_owned(),
        stop: false,
        force: true,
        keep_as: Some(keep_as.to_owned()),
        stack: None,
    }
}

#[tokio::test]
async fn two_nodes_under_writes_are_captured_at_one_instant() {
    let [uploads, rows] = nodes();
    let mut writers = Vec::new();
    for node in [&uploads, &rows] {
        let root = node.create(&EngineVolume::local("data")).await;
        writers.push((node, start_container(node).await, root));
    }
    rows.create(&EngineVolume::local("empty")).await;
    // The application stores a file, and then its row. It shares the thread that pauses its containers.
    let writing = async {
        for number in 0_u32..=u32::MAX {
            for (node, id, root) in &writers {
                wait_until_resumed(node, id).await;
                fs::write(root.join(number.to_string()), "content").unwrap();
                sleep(Duration::from_millis(2)).await;
            }
        }
    };
    let capturing = async {
        let mut captures = [
            begin_capture(&uploads, &["data"], LONG).await,
            begin_capture(&rows, &["data", "empty"], LONG).await,
        ];
        for _ in 0..3 {
            for capture in &mut captures {
                // One node is always well ahead of the other.
                sleep(Duration::from_millis(30)).await;
                capture.step().await;
            }
        }
        for capture in &mut captures {
            assert_eq!(capture.proceed().await, ArchiveMessage::End);
        }
    };
    tokio::select! {
        () = writing => unreachable!(),
        () = capturing => {}
    }
    let kept_files = count(&part(&uploads, "first", "data").await.unwrap());
    let kept_rows = count(&part(&rows, "first", "data").await.unwrap());
    assert!(kept_rows > 0);
    assert!(
        (kept_rows..=kept_rows + 1).contains(&kept_files),
        "{kept_files} files, {kept_rows} rows"
    );
    assert_eq!(count(&part(&rows, "first", "empty").await.unwrap()), 0);
    for (node, id, root) in &writers {
        assert_eq!(node.engine.is_paused(id).await, Ok(false));
        assert!(!root.with_file_name("snapshot-stack").exists());
    }
    let report = rows.volumes.deleted_volumes().await.unwrap();
    assert_eq!((report.retained.len(), report.snapshot_parts.len()), (0, 2));
}

#[tokio::test]
async fn a_pause_ends_at_its_deadline_or_with_its_manager_and_nothing_is_kept() {
    let [node] = nodes();
    let root = node.create(&EngineVolume::local("data")).await;
    let id = start_container(&node).await;

    let mut abandoned = begin_capture(&node, &["data"], LONG).await;
    abandoned.step().await;
    abandoned.step().await;
    assert_eq!(node.engine.is_paused(&id).await, Ok(true));
    drop(abandoned);
    wait_until_resumed(&node, &id).await;

    let mut late = begin_capture(&node, &["data"], Nanos::from_secs(2)).await;
    late.step().await;
    late.step().await;
    wait_until_resumed(&node, &id).await;
    let reply = format!("{:?}", late.proceed().await);
    assert!(reply.contains("a pause of more than 2s"), "{reply}");
    assert_eq!(part(&node, "first", "data").await, None);
    node.volumes.discard_unfinished_captures().await;
    assert!(!root.with_file_name("snapshot-stack").exists());
}

#[tokio::test]
async fn a_restore_leaves_its_snapshot_and_keeps_what_it_first_replaced() {
    let (node, root) = node_with_snapshot().await;
    for _ in 0..2 {
        restore(&node, from_snapshot("data", "undo")).await;
        assert_eq!(read(&root), "first");
        assert_eq!(read(&part(&node, "undo", "data").await.unwrap()), "second");
        fs::write(root.join("file"), "third").unwrap();
    }
    assert_eq!(read(&part(&node, "first", "data").await.unwrap()), "first");

    restore(&node, from_snapshot("copy", "undo")).await;
    let copy = node.engine.inspect_volume("copy").await.unwrap().unwrap();
    assert_eq!(read(&copy.mountpoint), "first");
    assert_eq!(count(&part(&node, "undo", "copy").await.unwrap()), 0);
    let deleted = node.volumes.deleted_volumes().await.unwrap().retained;
    assert_eq!(
        Vec::from_iter(deleted.iter().map(|it| it.name.as_str())),
        ["data", "data"]
    );
}

#[tokio::test]
async fn deleted_data_comes_back_once() {
    let (node, root) = node_with_snapshot().await;
    restore(&node, from_snapshot("data", "undo")).await;
    let deleted = node.volumes.deleted_volumes().await.unwrap().retained;
    let request = ArchiveMessage::RestoreDeleted {
        volume: "data".to_owned(),
        id: deleted[0].id.clone(),
        stop: false,
        force: true,
        keep_as: Some("redo".to_owned()),
    };
    for _ in 0..2 {
        restore(&node, request.clone()).await;
        assert_eq!(read(&root), "second");
        assert_eq!(read(&part(&node, "redo", "data").await.unwrap()), "first");
    }
}

#[tokio::test]
async fn a_part_is_relayed_into_the_restore_of_another_node() {
    let (source, _) = node_with_snapshot().await;
    let [target] = nodes();
    let request = ArchiveMessage::SendSnapshot {
        snapshot: "first".to_owned(),
        volume: "data".to_owned(),
    };
    let mut sending = Conversation::begin(&source, request).await;
    let request = ArchiveMessage::Restore {
        volume: "staging".to_owned(),
        stop: false,
        force: false,
        keep_as: None,
        stack: None,
    };
    let mut receiving = Conversation::begin(&target, request).await;
    sending.ready().await;
    receiving.ready().await;
    let mut message = sending.proceed().await;
    while let ArchiveMessage::Data(_) = message {
        receiving.send(message).await;
        message = sending.receive().await;
    }
    assert_eq!(message, ArchiveMessage::End);
    receiving.send(message).await;
    receiving.ready().await;
    assert_eq!(receiving.proceed().await, ArchiveMessage::Proceed);
    let copy = target.engine.inspect_volume("staging").await.unwrap();
    assert_eq!(read(&copy.unwrap().mountpoint), "first");
}

#[tokio::test]
async fn a_part_goes_when_the_state_has_no_use_for_it() {
    let (node, _) = node_with_snapshot().await;
    let checked = node.volumes.with_trash(|trash| {
        let recorded = AssignedSnapshot {
            id: "first".to_owned(),
            is_recorded: true,
            ..AssignedSnapshot::default()
        };
        let mut retention = Retention::default();
        let is_due = |retention: &mut Retention, after: Duration| {
            let due = retention.next_due(trash, Instant::now() + after, Some(Timestamp(50)));
            due.is_some()
        };
        let never = RECORD_WITHIN * 100;
        assert!(!is_due(&mut retention, never), "no assignment yet");
        retention.assign(&[]);
        assert!(!is_due(&mut retention, Duration::ZERO), "not recorded yet");
        assert!(is_due(&mut retention, never), "never recorded");
        retention.assign(std::slice::from_ref(&recorded));
        assert!(!is_due(&mut retention, never), "recorded");
        for (removed_at, is_in_use, expected) in
            [(60, false, false), (40, true, false), (40, false, true)]
        {
            retention.assign(&[AssignedSnapshot {
                removed_at: Some(Timestamp(removed_at)),
                is_in_use,
                ..recorded.clone()
            }]);
            assert_eq!(is_due(&mut retention, never), expected, "{removed_at}");
            assert_eq!(retention.spare_parts(trash).is_empty(), is_in_use);
        }
        retention.assign(&[]);
        let reader = trash.part("first", "data").cloned();
        assert!(!is_due(&mut retention, never), "being read");
        drop(reader);
        assert!(is_due(&mut retention, Duration::ZERO), "dropped");
        Ok(())
    });
    checked.await.unwrap();
}
